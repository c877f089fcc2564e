#!/bin/bash
# Runs tests/citus/ with the PostgreSQL of PG_CONFIG, into which Citus must be installed. `make test-citus` calls it.
set -euo pipefail
cd "$(dirname "$0")/.."
source scripts/test-layers.sh

if [ ! -e "$("$pg_config" --sharedir)/extension/citus.control" ]; then
    echo "FAILED: the PostgreSQL of $pg_config has no Citus. Install it, or set PG_CONFIG" >&2
    exit 1
fi
"$cargo" xtask install "$pg_config" "$profile"
build_layers jobs
target/python/bin/pytest -v -s -p no:cacheprovider -p no:asyncio tests/citus "$@"
