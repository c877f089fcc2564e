#!/bin/bash
# Runs the layers sql, semantics and upgrade on other major versions of PostgreSQL, which micromamba installs from
# conda-forge. With 18, also runs the whole layer interrupts, and moves a filled database there
# from 15 with pg_upgrade.
#   test-versions.sh [MAJOR...]                   default: 16 17 18, and test-library-versions.sh
#   test-versions.sh --compile-only [MAJOR...]
# test-layers.sh lists the variables.
set -euo pipefail
cd "$(dirname "$0")/.."
source scripts/test-layers.sh

compile_only=no
if [ "${1:-}" = --compile-only ]; then
    compile_only=yes
    shift
fi
majors=("$@")
tests_libraries=no
if [ $# = 0 ]; then majors=(16 17 18) tests_libraries=yes; fi
for major in "${majors[@]}"; do
    if [[ $major != 1[5-8] ]]; then
        echo "\"$major\" is not a major version of PostgreSQL that queen supports: choose from 15, 16, 17 and 18" >&2
        exit 2
    fi
done
# The extension is built with the headers in $builds-MAJOR. With another path in each checkout, cargo would compile pgrx again.
builds=$(.ci/cache.sh folder)/postgresql

# conda-forge's PostgreSQL names no clang. pgrx would search PATH for one, and be compiled again after each change there.
name_clang() {
    local clang
    clang=$("$pg_config" --configure | sed -nE "s/.*'CLANG=([^']*)'.*/\1/p")
    if [ -x "$clang" ]; then export CLANG_PATH=${CLANG_PATH:-$clang}; fi
}

if [ $compile_only = yes ]; then
    name_clang
    for major in "${majors[@]}"; do
        scripts/conda.sh "$builds-$major" "postgresql=$major"
        PGRX_PG_CONFIG_PATH=$builds-$major/bin/pg_config \
            "$cargo" check --lib -p queen --no-default-features --features "pg$major" --profile "$profile"
    done
    exit
fi

# The servers lie outside of the checkout, because PostgreSQL's user may not be allowed to read it.
servers=$(mktemp -d /tmp/queen-versions-XXXXXX)
trap 'rm -rf "$servers"' EXIT
chmod 755 "$servers"

# shellcheck disable=SC2317 # `step` calls it
install_server() {
    local build_config=$pg_config
    if [[ $("$pg_config" --version) != "PostgreSQL $1."* ]]; then
        scripts/conda.sh "$builds-$1" "postgresql=$1" || return
        build_config=$builds-$1/bin/pg_config
        name_clang
    fi
    scripts/conda.sh "$servers/$1" "postgresql=$1" &&
        "$servers/$1/bin/postgres" --version &&
        install_into "$servers/$1/bin/pg_config" "$build_config"
}

source scripts/steps.sh
layers=(sql semantics upgrade)
step "build the sidecar and the tests" build_layers "${layers[@]}"
for major in "${majors[@]}"; do
    failed_before=$failed_steps
    step "PostgreSQL $major: install it and the extension" install_server "$major"
    if [ $failed_steps != "$failed_before" ]; then continue; fi
    for layer in "${layers[@]}"; do
        step "PostgreSQL $major: layer $layer" run_layer "$servers/$major/bin/pg_config" "$layer"
    done
    if [ "$major" = 18 ]; then
        QUEEN_LONG=1 step "PostgreSQL 18: layer interrupts" run_layer "$servers/18/bin/pg_config" interrupts
        # Debian's 15 will not do: see "Tested versions" in docs/reference/platforms.md.
        step "PostgreSQL 15: install it and the extension" install_server 15
        step "pg_upgrade from 15 to 18" scripts/test-pg-upgrade.sh "$servers/15/bin" "$servers/18/bin"
    fi
done
if [ "$tests_libraries" = yes ]; then nested_steps scripts/test-library-versions.sh; fi
finish_steps
