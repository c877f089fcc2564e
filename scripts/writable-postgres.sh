#!/bin/bash
# Prints the pg_config of a PostgreSQL into which this user can install: PG_CONFIG, or else that of a private copy in
# target/postgres, which it creates or refreshes.
set -euo pipefail

pg_config=${PG_CONFIG:-$("$(dirname "$0")/pg-config.sh")}
if [ -w "$("$pg_config" --pkglibdir)" ] && [ -w "$("$pg_config" --sharedir)/extension" ]; then
    echo "$pg_config"
    exit
fi

# PostgreSQL finds its files relative to its programs, so the copy has the same paths below another root.
copy=$(cd "$(dirname "$0")/.." && pwd)/target/postgres
for kind in bindir pkglibdir sharedir; do
    folder=$("$pg_config" "--$kind")
    mkdir -p "$copy$folder"
    # A running server keeps a file that is removed, but not one that is overwritten.
    cp -dR --preserve=timestamps --update --remove-destination "$folder/." "$copy$folder"
done
headers=$("$pg_config" --includedir-server)
mkdir -p "$copy$(dirname "$headers")"
ln -sfn "$headers" "$copy$headers"

copied=$copy$("$pg_config" --bindir)/pg_config
if [[ $("$copied" --pkglibdir) != "$(realpath "$copy")"/* ]]; then
    echo "a copy of the PostgreSQL of $pg_config does not find its own files: run this as root" >&2
    exit 1
fi
echo "$copied"
