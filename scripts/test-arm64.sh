#!/bin/bash
# Cross-compiles the extension for arm64 on Debian 12 for x86-64, and runs layers of tests against Debian's PostgreSQL 15
# for arm64 under qemu-user. Only the server is emulated. Emulation cannot show faults of memory ordering.
#   test-arm64.sh [LAYER...]    default: sql semantics
# shellcheck disable=SC2317 # `step` calls the functions
set -euo pipefail
cd "$(dirname "$0")/.."
source scripts/test-layers.sh
source scripts/steps.sh
# On two cores, the emulated layer semantics can exceed the usual limit.
export QUEEN_STEP_LIMIT=${QUEEN_STEP_LIMIT:-2h}

layers=("$@")
if [ $# = 0 ]; then layers=(sql semantics); fi
triple=aarch64-unknown-linux-gnu
work=$(realpath -m "${CARGO_TARGET_DIR:-target}")/arm64
native_bin=$("$pg_config" --bindir)
# Outside of the checkout, because PostgreSQL's user may not be allowed to read that.
server=$(mktemp -d /tmp/queen-arm64-XXXXXX)
trap 'rm -rf "$server"' EXIT

# unpack ARCHITECTURE DPKG_STATUS PACKAGE...: unpacks packages, and those dependencies that the status file lacks, into
# $work/ARCHITECTURE. Installs nothing on this machine.
unpack() {
    local folder=$work/apt-$1 package
    if [ -e "$work/$1/.complete" ]; then return; fi
    mkdir -p "$folder"/{lists,archives}/partial
    local apt=(apt-get -qq -y -o "APT::Architecture=$1" -o "APT::Architectures=$1" -o "Dir::State::status=$2"
        -o "Dir::State::lists=$folder/lists" -o "Dir::Cache=$folder" -o Debug::NoLocking=1 -o APT::Sandbox::User=root)
    "${apt[@]}" update || true # another source may lack the architecture
    "${apt[@]}" install --download-only --no-install-recommends "${@:3}" || return
    for package in "$folder"/archives/*.deb; do dpkg-deb --extract "$package" "$work/$1" || return; done
    rm -rf "$folder"
    touch "$work/$1/.complete"
}

# Debian's compiler fits Debian's standard library for arm64, so rustup need not download a target.
fetch() {
    scripts/prerequisites.sh arm64 &&
        unpack arm64 /dev/null postgresql-15 libstd-rust-web-dev &&
        unpack amd64 /var/lib/dpkg/status --reinstall rustc-web libstd-rust-web-dev &&
        ln -sfn "$work/arm64/usr/lib/rustlib/$triple" "$work/amd64/usr/lib/rustlib/"
}

# PostgreSQL's headers differ between the architectures in pg_config.h.
fetch_headers() {
    local folder=$work/apt-headers
    if [ -e "$work/headers" ]; then return; fi
    mkdir -p "$folder/partial"
    local apt=(apt-get -qq -o APT::Architecture=arm64 -o APT::Architectures=arm64 -o Dir::State::status=/dev/null
        -o "Dir::State::lists=$folder" -o "Dir::Cache=$folder" -o APT::Sandbox::User=root)
    "${apt[@]}" update || true
    (cd "$folder" && "${apt[@]}" download postgresql-server-dev-15) && dpkg-deb --extract "$folder"/*.deb "$work/headers"
}

build() {
    cat >"$work/rustc.new" <<SCRIPT
#!/bin/sh
LD_LIBRARY_PATH="$work/amd64/usr/lib/x86_64-linux-gnu" exec "$work/amd64/usr/bin/rustc" --sysroot "$work/amd64/usr" "\$@"
SCRIPT
    install -C "$work/rustc.new" "$work/rustc"
    RUSTC=$work/rustc CARGO_TARGET_DIR=$work/build CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_LINKER=aarch64-linux-gnu-gcc \
        PGRX_INCLUDEDIR_SERVER=$work/headers/usr/include/postgresql/15/server \
        "$cargo" build --locked --lib -p queen --profile "$profile" --target "$triple"
}

# The server's other programs stay native. So does initdb, whose files are the same on both architectures.
install_server() {
    local bin=$server$native_bin
    cp -a "$work/arm64/." "$server" && chmod 755 "$server" && mv "$bin/postgres" "$bin/postgres-arm64" &&
        cp --remove-destination "$native_bin"/* "$bin" && ln -sf "$native_bin/initdb" "$bin" &&
        DESTDIR=$server "$cargo" xtask install "$pg_config" "$profile" &&
        cp "$work/build/$triple/$profile/libqueen.so" "$server$("$pg_config" --pkglibdir)/queen.so" &&
        aarch64-linux-gnu-gcc -shared -fPIC -O tests/common/clock.c -ldl -o "$server/clock.so" || return
    cat >"$bin/postgres" <<SCRIPT
#!/bin/sh
clock=\${LD_PRELOAD:+$server/clock.so}
unset LD_PRELOAD
exec qemu-aarch64 -cpu neoverse-n1 -L "$server" -E "LD_PRELOAD=\$clock" "$bin/postgres-arm64" "\$@"
SCRIPT
    "$bin/postgres" --version
}

required_step "fetch PostgreSQL and Rust for arm64" fetch
required_step "fetch PostgreSQL's headers for arm64" fetch_headers
required_step "build the extension for arm64" build
required_step "install the emulated server" install_server
required_step "build the tests" build_layers "${layers[@]}"
for layer in "${layers[@]}"; do step "arm64: layer $layer" run_layer "$server$native_bin/pg_config" "$layer"; done
finish_steps
