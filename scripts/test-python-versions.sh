#!/bin/bash
# Runs the tests of the Python package on the oldest and the newest Python that its pyproject.toml names, which
# micromamba installs from conda-forge. The oldest gets Django 5.2, and the newest Django 6.
# DATABASE_URL   a superuser's connection to a server with the extension. By default, the script installs the extension
#                and starts a temporary cluster; test-layers.sh lists the variables for that.
set -euo pipefail
cd "$(dirname "$0")/.."
source scripts/test-layers.sh
source scripts/steps.sh
mapfile -t versions < <(sed -n 's/.*"Programming Language :: Python :: \(3\.[0-9]*\)".*/\1/p' clients/python/pyproject.toml)

if [ -z "${DATABASE_URL:-}" ]; then
    source scripts/cluster.sh
    required_step "build and install the extension" "$cargo" xtask install "$pg_config" "$profile"
    folder=$(server mktemp -d /tmp/queen-python-XXXXXX)
    trap 'stop_cluster "$folder" immediate || true; rm -rf "$folder"' EXIT
    new_cluster "$folder" unused
    start_cluster "$folder" listen_addresses= port=5432 fsync=off
    DATABASE_URL="host=$folder port=5432 user=postgres dbname=postgres"
fi

# test_on PYTHON DJANGO
# shellcheck disable=SC2317 # `step` calls it
test_on() {
    local prefix=$PWD/target/python-$1 database=python_${1//./_}_$$ url
    local python=$prefix/bin/python psql=("$("$pg_config" --bindir)/psql" -Xq -v ON_ERROR_STOP=1)
    scripts/conda.sh "$prefix" "python=$1" &&
        "$python" -m pip install -q --root-user-action=ignore --editable 'clients/python[test]' "django==$2.*" &&
        url=$("$python" -c 'import sys, psycopg; print(psycopg.conninfo.make_conninfo(sys.argv[1], dbname=sys.argv[2]))' \
            "$DATABASE_URL" "$database") &&
        "${psql[@]}" "$DATABASE_URL" -c "CREATE DATABASE $database" &&
        "${psql[@]}" "$url" -c 'CREATE EXTENSION queen' &&
        (cd clients/python && DATABASE_URL=$url "$python" -m pytest -q)
}

# The first release of that version, because distributions keep early ones, whose asyncio differs.
step "Python ${versions[0]}.0 with Django 5.2" test_on "${versions[0]}.0" 5.2
step "Python ${versions[-1]} with Django 6" test_on "${versions[-1]}" 6
finish_steps
