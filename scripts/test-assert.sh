#!/bin/bash
# Runs tests on a PostgreSQL with assertions. These check that the extension holds the locks, pins and snapshots that
# PostgreSQL's functions expect, and that it releases them.
#   test-assert.sh [LAYER...]
#   test-assert.sh --build-only
# PostgreSQL is built once from Debian's source package, into the folder that `.ci/cache.sh folder` prints.
# test-layers.sh lists the variables.
set -euo pipefail
cd "$(dirname "$0")/.."
source scripts/debian-source.sh
source scripts/missing.sh
source scripts/test-layers.sh

major=$("$pg_config" --version | sed 's/[^0-9]*\([0-9]*\).*/\1/')
layers=("$@")
if [ ${#layers[@]} = 0 ]; then mapfile -t layers < <(layers_with assertions yes); fi

say() { echo "test-assert: $*" >&2; }

# Builds and installs only the parts that the tests use. The programs find libpq by a relative path, because their
# folder is copied later.
# The server looks for overruns whenever memory is freed or reset. After each transaction it would also walk through all
# other memory, which takes a third of the time of the tests. That walk is left to the runs with QUEEN_LONG.
build() {
    local part
    mkdir "$1/source" && tar -xjf "$1"/*.orig.tar.bz2 -C "$1/source" --strip-components 1 && cd "$1/source" &&
        sed -i 's/MemoryContextCheck(TopMemoryContext);/if (getenv("QUEEN_LONG")) &/' src/backend/tcop/postgres.c &&
        ./configure -q --prefix=/postgresql --enable-cassert --without-readline --without-zlib CFLAGS=-O1 &&
        make -s -C src/backend generated-headers || return
    for part in src/{backend,backend/snowball,backend/utils/mb/conversion_procs,timezone,interfaces/libpq,pl/plpgsql/src} \
        src/backend/replication/{libpqwalreceiver,pgoutput} \
        src/bin/{initdb,pg_basebackup,pg_config,pg_ctl,pg_dump,psql} contrib/{amcheck,pageinspect,test_decoding}; do
        make -s -j"$(nproc)" -C "$part" install DESTDIR="$1" rpath="-Wl,-rpath,'\$\$ORIGIN/../lib'" || return
    done
}

folder=$(.ci/cache.sh folder)
built=$folder/postgresql-$major-assert-$(declare -f build | sha256sum | cut -c 1-8)

# Wait for a build that another process has begun.
mkdir -p "$folder"
exec 8>"$built.lock"
flock 8
if [ ! -e "$built" ]; then
    scripts/prerequisites.sh bzip2
    work=$built.new
    rm -rf "$work"
    mkdir -p "$work"
    if ! download_source "$work" "postgresql-$major" >"$work/log" 2>&1; then
        cat "$work/log" >&2
        skip_check "cannot download the source package of PostgreSQL $major (see above), so no assertion was checked"
    fi
    say "building $(basename "$work"/*.orig.tar.bz2 .orig.tar.bz2) with assertions"
    (build "$work") >>"$work/log" 2>&1 || {
        tail -n 40 "$work/log" >&2
        say "the build of PostgreSQL failed; $work/log has its output"
        exit 1
    }
    mv "$work/postgresql" "$built"
    rm -rf "$work"
fi
exec 8>&-
if [ "${1:-}" = --build-only ]; then exit; fi

# Run a copy outside of the checkout, because PostgreSQL's user may not be allowed to read the checkout.
copy=$(mktemp -d /tmp/queen-assert-XXXXXX)
trap 'rm -rf "$copy"' EXIT
chmod 755 "$copy"
cp -a "$built" "$copy/postgresql"
server=$copy/postgresql/bin/pg_config
# The layer interrupts compiles a library. Like the extension, it gets the headers of the server without assertions.
headers=$("$server" --includedir-server)
rm -rf "$headers"
ln -sT "$("$pg_config" --includedir-server)" "$headers"
if [ -e "$("$pg_config" --bindir)/pg_repack" ]; then
    cp "$("$pg_config" --bindir)/pg_repack" "$("$server" --bindir)"
    cp "$("$pg_config" --pkglibdir)/pg_repack.so" "$("$server" --pkglibdir)"
    cp "$("$pg_config" --sharedir)"/extension/pg_repack* "$("$server" --sharedir)/extension"
fi

source scripts/steps.sh
required_step "with assertions: install the extension" install_into "$server" "$pg_config"
required_step "with assertions: build the sidecar" build_layers "${layers[@]}"
for layer in "${layers[@]}"; do
    part_step "$layer" "with assertions: layer $layer" run_whole_layer "$server" "$layer"
done
finish_steps
