#!/bin/bash
# The real cargo-pgrx must refuse to install or package queen, because its extension would be empty.
set -euo pipefail
cd "$(dirname "$0")/../.."

pg_config=$(scripts/pg-config.sh "${PG_CONFIG:-}")
major=$("$pg_config" --version | sed 's/[^0-9]*\([0-9]*\).*/\1/')
# cargo-pgrx builds with other flags, so it gets a folder of its own.
export PGRX_HOME=$PWD/target/cargo-pgrx CARGO_TARGET_DIR=$PWD/target/cargo-pgrx/build
# cargo-pgrx accepts each pgrx of its series, and their last releases can differ.
series=$(sed -nE 's/^pgrx = "=([0-9]+\.[0-9]+).*/\1/p' Cargo.toml)
cargo install --quiet --debug --locked --root "$PGRX_HOME" "cargo-pgrx@~$series"
printf '[configs]\npg%s = "%s"\n' "$major" "$pg_config" >"$PGRX_HOME/config.toml"

files() { find "$("$pg_config" --pkglibdir)" "$("$pg_config" --sharedir)" -name 'queen*' -printf '%p %T@\n' | sort; }
before=$(files)
for command in install package; do
    if output=$(PATH=$PGRX_HOME/bin:$PATH cargo pgrx $command --package queen --pg-config "$pg_config" 2>&1); then
        echo "FAILED: cargo pgrx $command has succeeded" >&2
        exit 1
    fi
    grep 'make install' <<<"$output" || { echo "$output" && exit 1; }
done
test "$(files)" = "$before"
