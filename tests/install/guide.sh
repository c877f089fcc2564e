#!/bin/bash
# Follows docs/guides/install.md from its first command to its last, as a user with sudo, in a minimal Debian 12 with systemd.
# It also runs the README's SQL and the sidecar's package, and leaves out the containers. Needs root.
# The first run builds queen from scratch, and keeps the build in target/guide/.
# QUEEN_TEST_PORT   PostgreSQL's port on 127.0.0.1 (default: 25434). The sidecar takes the next one.
# shellcheck disable=SC2317 # `step` calls the functions
set -euo pipefail
cd "$(dirname "$0")/../.."
source scripts/missing.sh
if [ "$(id -u)" != 0 ]; then skip_check "the test of the install guide needs root"; fi
source scripts/steps.sh
scripts/prerequisites.sh debootstrap nspawn

folder=$PWD/target/guide port=${QUEEN_TEST_PORT:-25434}
machine=$folder/machine guide=docs/guides/install.md
if [ ! -e "$folder/base/.complete" ]; then
    rm -rf "$folder/base"
    mkdir -p "$folder/build"
    debootstrap --variant=minbase --include=sudo,systemd-sysv,dbus bookworm "$folder/base" >"$folder/debootstrap.log"
    touch "$folder/base/.complete"
fi
rm -rf "$machine"
cp -a "$folder/base" "$machine"

# As rustup would, this puts Rust into the user's home folder, where sudo does not find it.
chroot "$machine" useradd --create-home --shell /bin/bash ada
echo 'ada ALL=(ALL) NOPASSWD: ALL' >"$machine/etc/sudoers.d/ada"
echo 'APT::Get::Assume-Yes "true"; APT::Install-Recommends "false";' >"$machine/etc/apt/apt.conf.d/90test"
echo "127.0.0.1 localhost machine" >"$machine/etc/hosts"
echo machine >"$machine/etc/hostname"
home=$machine/home/ada
mkdir -p "$home"/{queen/target,.cargo,.rust}
echo "export PATH=~/.rust/bin:\$PATH CARGO_NET_OFFLINE=true PORT=$((port + 1))" >>"$home/.profile"
cargo fetch --quiet --locked
cp -a "${CARGO_HOME:-$HOME/.cargo}/registry" "$home/.cargo"
git ls-files -z --cached --others --exclude-standard | tar --null -T - -c | tar -x -C "$home/queen"
chroot "$machine" chown -R ada: /home/ada
chown --reference="$home" "$folder/build"
rm -rf "$folder"/build/{package,queen-*}

systemd-nspawn --quiet --directory "$machine" --boot --register=no --keep-unit --console=passive --link-journal=no \
    --bind-ro "$(rustc --print sysroot):/home/ada/.rust" --bind "$folder/build:/home/ada/queen/target" \
    >"$folder/console.log" 2>&1 &
container=$!
trap 'kill $container && wait $container; rm -rf "$machine"' EXIT

# as_user SCRIPT
as_user() {
    nsenter --all --target "$(pgrep -P "$container")" runuser --login ada -c "set -euo pipefail; cd queen; $1" </dev/null
}
as_postgres() { as_user "cd /; sudo -u postgres psql -XqAt -v ON_ERROR_STOP=1 <<'END'"$'\n'"$1"$'\nEND'; }

# block FILE TEXT: prints the first block of code that has this text.
block() {
    awk -v text="$2" '
        /^ *```/ { if (inside && index(code, text)) { printf "%s", code; exit found = 1 }; inside = !inside; code = ""; next }
        { code = code $0 "\n" }
        END { if (!found) print "no block has " text; exit !found }' "$1"
}

# prints TEXT COMMAND...
prints() {
    local output
    output=$("${@:2}" 2>&1) || true
    echo "$output"
    grep -qF "$1" <<<"$output"
}

settings=/etc/postgresql/15/main/postgresql.conf
restart() { as_user 'sudo systemctl restart postgresql' && test "$(as_postgres 'SHOW shared_preload_libraries')" = "$1"; }
has_no_file() { test -z "$(find "$machine"/usr/{lib,share}/postgresql -name 'queen*' | tee /dev/stderr)"; }

# The administrator's PostgreSQL runs, and has no headers.
prepare() {
    for _ in $(seq 100); do
        if as_user 'systemctl is-system-running --wait | grep -E "running|degraded"' 2>/dev/null; then break; fi
        sleep 0.2
    done
    as_user "sudo apt-get -qq update
        sudo apt-get -qq install gcc libc6-dev make postgresql-common >/dev/null
        echo 'create_main_cluster = false' | sudo tee -a /etc/postgresql-common/createcluster.conf
        sudo apt-get -qq install postgresql >/dev/null
        sudo pg_createcluster --locale C.UTF-8 --port $port --start 15 main >/dev/null"
}

use() {
    as_postgres "$(block "$guide" 'CREATE EXTENSION IF NOT EXISTS queen')" &&
        as_user "echo \"$(sed -n 's/^    \(shared_preload_libraries = \)/\1/p' "$guide")\" | sudo tee -a $settings" &&
        restart queen &&
        prints 'card declined' as_postgres "$(block README.md 'queen.push')"
}

start_sidecar() {
    local url=postgresql://queen_http:choose%20one@localhost:$port/postgres commands
    commands=$(block docs/reference/sidecar.md 'systemctl enable')
    as_postgres "$(block docs/reference/sidecar.md 'CREATE ROLE queen_http')" &&
        prints 'it works' as_user "${commands/editor/"sed -i 's|^DATABASE_URL=.*|DATABASE_URL=$url\\nPORT=$((port + 1))|'"}"
}

# leave COMMAND...: takes the steps before the removal of the files. The command restarts PostgreSQL.
leave() {
    prints "$settings" as_postgres "$(block "$guide" sourcefile)" &&
        as_user "sudo sed -i '/^shared_preload_libraries/d' $settings" &&
        "$@" &&
        as_postgres "$(block "$guide" 'DROP EXTENSION')" &&
        as_postgres "$(block "$guide" 'DROP ROLE')"
}

remove_packages() {
    leave prints 'The push buffer in /var/lib/private/queen stays' as_user "$(block "$guide" 'purge queen-sidecar')" &&
        test "$(as_user 'systemctl is-active queen || true')" = inactive &&
        test -z "$(find "$machine/etc" -name 'queen*' | tee /dev/stderr)" &&
        prints shared_preload_libraries as_user "$(block "$guide" 'purge postgresql')" &&
        has_no_file && restart ''
}

remove_files() { leave restart '' && as_user "$(block "$guide" 'sudo rm')" && has_no_file && restart ''; }

required_step "a minimal Debian with PostgreSQL" prepare
step "sudo make says how to install" prints 'run "make package"' as_user 'sudo make install'
required_step "build and install the package" as_user "$(block "$guide" 'make package')"
step "the README's SQL, with preloading" use
step "the guide's logins and checks" as_postgres "$(block "$guide" 'CREATE ROLE')$(block "$guide" puballtables)"
step "the sidecar's package" start_sidecar
step "uninstall the packages, and restart" remove_packages
step "install the archive" as_user "$(block "$guide" 'tar -xzf')"
step "the README's SQL again" use
step "uninstall the archive's files, and restart" remove_files
finish_steps
