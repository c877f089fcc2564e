#!/bin/bash
# Runs the tests of the libraries with the lowest versions that their packages allow, and those of Python also with the newest.
#   test-library-versions.sh [python] [asyncpg] [typescript] [rust] [newest]
# DATABASE_URL   a superuser's URL, with ?host=…&port=…, of a server with the extension. By default, the script installs it
#                and starts a temporary cluster; test-layers.sh lists the variables for that.
# shellcheck disable=SC2317 # `step` calls the functions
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
    DATABASE_URL="postgresql://postgres@/postgres?host=$folder&port=5432"
fi

# Prints the address of a new database with the extension.
new_database() {
    local name=libraries_$RANDOM$RANDOM psql=("$("$pg_config" --bindir)/psql" -Xq -v ON_ERROR_STOP=1)
    "${psql[@]}" "$DATABASE_URL" -c "CREATE DATABASE $name" -c "\connect $name" -c 'CREATE EXTENSION queen' &&
        sed -E "s|(://[^/]*/)[^?]*|\1$name|" <<<"$DATABASE_URL"
}

# Goes into a copy of the checkout, whose locked versions may change.
enter_copy() {
    mkdir -p target/lowest && git ls-files -zco --exclude-standard | xargs -0 cp -p --parents -t target/lowest && cd target/lowest
}

# test_python VERSION REQUIREMENT...
test_python() {
    local python=$PWD/target/python-$1/bin/python pairs
    local install=("$python" -m pip install -q --root-user-action=ignore)
    scripts/conda.sh "target/python-$1" "python=$1" &&
        "${install[@]}" --editable 'clients/python[test]' && "${install[@]}" --no-warn-conflicts "${@:2}" &&
        pairs=$("$python" -c 'import sys, psycopg; print(psycopg.conninfo.make_conninfo(sys.argv[1], options=None))' "$(new_database)") &&
        (cd clients/python && DATABASE_URL=$pairs "$python" -m pytest -q)
}

test_typescript() (
    local lowest file status=0
    scripts/node.sh && enter_copy && cd clients/typescript || exit
    mapfile -t lowest < <(sed -nE 's/ *"(.*)": "\^(.*)",?/\1@\2/p' package.json)
    # The SDKs of the tests are compiled with their own version of OpenTelemetry's API.
    npm ci --silent --ignore-scripts && (cd test/prisma && npm run --silent setup) && npm run --silent build:tests &&
        npm install --silent --ignore-scripts --no-save --legacy-peer-deps "${lowest[@]}" || exit
    # These install the package into other projects.
    rm build/{builds,examples,orders}.test.js
    # Each file gets its own database, because some change its settings.
    for file in build/*.test.js; do
        DATABASE_URL=$(new_database) node --test --test-reporter=dot "$file" || status=1
    done
    exit "$status"
)

test_rust() (
    enter_copy && rm Cargo.lock &&
        sed -i '/^\[package\]/,$d; /^default-members/d; s|^members = .*|members = ["crates/queen-jobs"]|' Cargo.toml &&
        RUSTC_BOOTSTRAP=1 "$cargo" generate-lockfile -Z direct-minimal-versions &&
        "$cargo" test -q --config profile.dev.debug=false -p queen-jobs --all-features --tests
)

mapfile -t lowest < <(sed -n '/^dependencies/,/^test/p' clients/python/pyproject.toml | grep -o '[^"]*>=[0-9.]*' | sed 's/>=/==/')
# What belongs to these versions, and the lowest asgiref that Django allows.
lowest+=(psycopg-binary==3.2.1 opentelemetry-sdk asgiref==3.8.1)
if [ $# = 0 ]; then set -- python asyncpg typescript rust newest; fi
for part; do
    case $part in
    python)
        # The first release of that version, because distributions keep early ones, whose asyncio differs. OpenTelemetry's
        # current packages for psycopg and Django do not work with its lowest API. The example needs SQLAlchemy 2.0.22,
        # and SQLModel needs SQLAlchemy 2.0.14.
        PYTEST_ADDOPTS='-k "not a_tracer_sees and not a_request_to_its_task and not fastapi_project and not sqlmodel"' \
            step "Python ${versions[0]}.0 with the lowest versions" test_python "${versions[0]}.0" "${lowest[@]}"
        ;;
    asyncpg)
        # The last version that needs OldAsyncpg in _drivers/asyncpg.py. Unlike the lowest SQLAlchemy, a current one waits in its `close`.
        QUEEN_LONG=1 PYTEST_ADDOPTS='-k asyncpg' \
            step "Python ${versions[1]} with asyncpg 0.31" test_python "${versions[1]}" 'asyncpg==0.31.*'
        ;;
    newest) step "Python ${versions[-1]} with Django 6" test_python "${versions[-1]}" 'django==6.*' ;;
    *) step "$part with the lowest versions" "test_$part" ;;
    esac
done
finish_steps
