#!/bin/bash
# Installs each part outside the checkout, from its package and from a git URL of the last commit, and runs a first job
# with it. The libraries run the first program of their README. Needs the files of `make package package-libraries`.
# shellcheck disable=SC2317 # `check` calls the functions
set -euo pipefail
pg_config=${PG_CONFIG:-$("$(dirname "$0")/../../scripts/pg-config.sh")}
# shellcheck source=scripts/cluster.sh
source "$(dirname "$0")/../../scripts/cluster.sh"
# shellcheck source=scripts/steps.sh
source "$root/scripts/steps.sh"

packages=$(realpath "${CARGO_TARGET_DIR:-$root/target}/package")
# Keeps the compiled dependencies for the next run. In the checkout's folder, cargo would take the clone's build for its own.
export CARGO_TARGET_DIR=$root/target/install
version=$("$root/scripts/version.sh")
major=$("$pg_config" --version | sed 's/[^0-9]*\([0-9]*\).*/\1/')
archive=queen-$version-pg$major-$(uname -m)
git_url=file://$root
PATH=$root/target/node/bin:$PATH

work=$(mktemp -d)
chmod 755 "$work"
cluster=$(server mktemp -d)
clean_up() {
    if is_up "$cluster"; then stop_cluster "$cluster" immediate; fi
    server rm -rf "$cluster"
    rm -rf "$work"
}
trap clean_up EXIT
cd "$work"
tar -xzf "$packages/$archive.tar.gz"
git clone --quiet "$git_url" clone

# A copy of PostgreSQL without queen, below the same paths.
for kind in bindir pkglibdir sharedir; do
    folder=$("$pg_config" "--$kind")
    mkdir -p "postgres$folder"
    cp -dR "$folder/." "postgres$folder"
done
bin=$work/postgres$bin
new_cluster "$cluster" unused
export DATABASE_URL="postgresql://postgres@/postgres?host=$cluster&port=6432"
sql() { "$bin/psql" -XqAt "$DATABASE_URL" -v ON_ERROR_STOP=1 "$@"; }

# check NAME FUNCTION ARGUMENT...: runs a step in a new folder, and ends it at its first failure.
check() {
    # In the background, because `set -e` has no effect in the command of a step.
    (
        cd "$(mktemp -d -p "$work")"
        with_time_limit "$@"
    ) &
    record_step "$1" wait $!
}

# await TEXT COMMAND...: runs a program in the background until it has printed TEXT. It is stopped when the step ends.
await() {
    local text=$1
    shift
    touch output
    "$@" >output 2>&1 </dev/null &
    trap 'kill "$!" 2>/dev/null && wait "$!" || true' EXIT
    for _ in $(seq 600); do
        if grep -q "$text" output; then return; fi
        kill -0 "$!" 2>/dev/null || break
        sleep 0.1
    done
    cat output
    return 1
}

# first_block FILE LANGUAGE: prints the first block of code in this language.
first_block() {
    awk -v start="^\`\`\`$2" '/^```/ && inside { exit } inside { print } $0 ~ start { inside = 1 }' "$root/$1"
}

extension() {
    if is_up "$cluster"; then
        sql -c 'DROP EXTENSION queen'
        stop_cluster "$cluster"
    fi
    find "$work/postgres" -name 'queen*' -delete
    DESTDIR=$work/postgres "$@"
    start_cluster "$cluster" listen_addresses= port=6432 queen.background_worker=off
    sql -c 'CREATE EXTENSION queen' -c "SELECT FROM queen.push('first', '7')"
    test "$(sql -c "SELECT payload, queen.ack_lease(lease_id) FROM queen.pop('first')")" = '7|1'
}

sidecar() {
    local address
    await '"listening"' env QUEEN_BIND_ADDR=127.0.0.1 PORT=0 FILE_BUFFER_DIR="$PWD" QUEEN_LOG_FORMAT=json "$1" serve
    address=$(sed -n 's/.*"message":"listening","address":"\([^"]*\)".*/\1/p' output)
    request() { curl -fsS --noproxy '*' --max-time 30 "http://$address/api/v1/$1" "${@:2}"; }
    request push -H 'content-type: application/json' -d '{"items": [{"queue": "http", "payload": "first job"}]}' >/dev/null
    request 'pop/queue/http?autoAck=true&wait=true&timeout=20000' | grep -q '"first job"'
}

sidecar_from_git() {
    # Cargo takes any earlier build of these crates for that of its own checkout.
    cargo clean --quiet --release --manifest-path "$work/clone/Cargo.toml" \
        -p queen-sidecar -p queen-core -p queen-connect -p queen-cron -p queen-openapi
    cargo install --quiet --locked --root . --git "$git_url" queen-sidecar
    sidecar bin/queen
}

# crate ARGUMENTS OF CARGO ADD
crate() {
    cargo init --quiet --vcs none --name hello
    cargo add --quiet queen-jobs "$@"
    cargo add --quiet serde --features derive
    cargo add --quiet tokio --features full
    first_rust_job
}

crate_from_clone() {
    QUEEN=$work/clone PATH=$bin:$PATH sh -ec "$(first_block crates/queen-jobs/README.md sh)"
    cd hello
    first_rust_job
}

first_rust_job() {
    first_block crates/queen-jobs/README.md rust >src/main.rs
    cargo build --quiet
    await 'Hello, Grace!' "$CARGO_TARGET_DIR/debug/hello"
}

crate_from_package() {
    mkdir .cargo
    for name in queen-jobs queen-connect queen-cron; do tar -xzf "$packages/$name-$version.crate" -C "$work"; done
    for name in queen-connect queen-cron; do echo "patch.crates-io.$name.path = '$work/$name-$version'"; done >.cargo/config.toml
    crate --path "$work/queen-jobs-$version"
}

python_package() {
    python3 -m venv venv
    venv/bin/pip install --quiet --disable-pip-version-check "$1" 'psycopg[binary]'
    first_block clients/python/README.md python >hello.py
    await 'Hello, Grace!' venv/bin/python -u hello.py
}

npm_package() {
    echo '{"type": "module"}' >package.json
    npm install --silent --no-audit --no-fund "$1" zod
    first_typescript_job
}

pnpm_package_from_git() {
    local commands
    echo '{"type": "module"}' >package.json
    npm install --silent --no-audit --no-fund --prefix "$work/pnpm" pnpm@12.31.0
    commands=$(first_block clients/typescript/README.md sh)
    PATH=$work/pnpm/node_modules/.bin:$PATH sh -ec "${commands/URL#COMMIT/$git_url#$(git -C "$root" rev-parse HEAD)}"
    first_typescript_job
}

first_typescript_job() {
    first_block clients/typescript/README.md ts >hello.mts
    await 'welcome, ada@example.com' node hello.mts
}

# npm cannot install a subfolder of a repository.
npm_package_from_clone() {
    local here=$PWD
    (cd "$work/clone/clients/typescript" && npm ci --silent && npm pack --silent --pack-destination "$here" >/dev/null)
    npm_package "./queen-jobs-$version.tgz"
}

# Otherwise a step would also find the jobs that an earlier one has left.
in_new_database() {
    local name=step_$BASHPID
    sql -c "CREATE DATABASE $name"
    DATABASE_URL=${DATABASE_URL/postgres\?/$name?}
    sql -c 'CREATE EXTENSION queen'
    "$@"
}

check "extension from git" extension make --silent -C "$work/clone" install
check "extension from its archive" extension "$work/$archive/install.sh" "$pg_config"
check "sidecar from its archive" in_new_database sidecar "$work/$archive/bin/queen"
check "Python from its wheel" in_new_database python_package "$packages/queen_jobs-$version-py3-none-any.whl"
check "Python from its source package" in_new_database python_package "$packages/queen_jobs-$version.tar.gz"
check "Python from git" in_new_database python_package "git+$git_url#subdirectory=clients/python"
check "TypeScript from its package" in_new_database npm_package "$packages/queen-jobs-$version.tgz"
check "TypeScript from git" in_new_database pnpm_package_from_git
check "TypeScript from a clone" in_new_database npm_package_from_clone
check "crate from its package" in_new_database crate_from_package
check "crate from a clone" in_new_database crate_from_clone
check "crate from git" in_new_database crate --git "$git_url"
check "sidecar from git" in_new_database sidecar_from_git
finish_steps
