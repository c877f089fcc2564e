#!/bin/bash
# Keeps compiled dependencies and PostgreSQL with assertions between runs of CI. None of queen's own code is kept.
#   cache.sh restore|save
# QUEEN_CI_CACHE   the cache's folder (default: ~/.cache/queen-ci); if it is empty, the run has no cache
set -euo pipefail
cd "$(dirname "$0")/.."

cache=${QUEEN_CI_CACHE-${XDG_CACHE_HOME:-$HOME/.cache}/queen-ci}
if [ -z "$cache" ]; then exit; fi
key=$({
    cat Cargo.lock Cargo.toml .ci/run scripts/test-assert.sh
    rustc -vV
    "${PG_CONFIG:-/usr/lib/postgresql/15/bin/pg_config}" --version
} | sha256sum | cut -c 1-16)
entry=$cache/target-$key

case ${1:-} in
restore)
    if [ -d "$entry" ] && [ ! -e target/debug ]; then cp -a "$entry/." target; fi
    ;;
save)
    if [ -d "$entry" ]; then exit; fi
    rm -rf "$cache"/target-*
    mkdir -p "$entry.new"
    trap 'rm -rf "$entry.new"' EXIT
    cp -a target/{debug,quick,postgresql-*-assert} "$entry.new"
    for profile in dev quick; do cargo clean --quiet --workspace --profile $profile --target-dir "$entry.new"; done
    mv "$entry.new" "$entry"
    ;;
*)
    echo "usage: $0 restore|save" >&2
    exit 2
    ;;
esac
