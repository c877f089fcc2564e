#!/bin/bash
# Lets the programs of this folder fail, and rewrites seen.jsonl and unseen.jsonl. Installs what they need.
#   collect.sh [LANGUAGE...]    only python, typescript, rust, java or go
# QUEEN_TEST_PORT   the first of six ports on 127.0.0.1 (default: 26140)
set -euo pipefail
cd "$(dirname "$0")/../.."
source scripts/cluster.sh

here=$root/tests/causes build=$root/target/causes port=${QUEEN_TEST_PORT:-26140}
if [ $# = 0 ]; then set -- python typescript rust java go; fi
mkdir -p "$build"

# Each of these runs in the shop's folder, and prints its failures.
run_python() {
    "$root/scripts/prerequisites.sh" python >&2
    [ -d "$build/python" ] || python3 -m venv "$build/python"
    "$build/python/bin/pip" install --quiet --disable-pip-version-check -r "$here/python/requirements.txt" >&2
    PYTHONPATH=$root/clients/python/src "$build/python/bin/python" "$here/python/fail.py"
}

run_typescript() {
    "$root/scripts/node.sh" >&2
    local PATH=$root/target/node/bin:$build/typescript/node_modules/.bin:$PATH
    mkdir -p "$build/typescript"
    cp "$here"/typescript/{package.json,package-lock.json,schema.prisma} "$build/typescript"
    (
        cd "$build/typescript"
        if cmp -s package-lock.json installed.json; then exit; fi
        npm ci --loglevel=error --ignore-scripts --no-audit --no-fund
        cp package-lock.json installed.json
    ) >&2
    # Generating the client needs no schema engine, so this names a stand-in instead of downloading one.
    (cd "$build/typescript" && CHECKPOINT_DISABLE=1 PRISMA_SCHEMA_ENGINE_BINARY=/bin/true prisma generate --no-hints) >&2
    # Prisma quotes the path of the program, so the program must not run in the checkout.
    ln -s "$build/typescript/node_modules" node_modules
    esbuild "$here/typescript/fail.ts" --bundle --packages=external --platform=node --format=esm --log-level=warning --outfile=worker.mjs
    node worker.mjs
}

run_rust() {
    (cd "$here/rust" && CARGO_TARGET_DIR=$build/rust CARGO_PROFILE_DEV_DEBUG=false "${CARGO:-cargo}" build --quiet) >&2
    env -u RUST_BACKTRACE "$build/rust/debug/failing-shop"
}

run_java() {
    "$root/scripts/prerequisites.sh" java >&2
    javac -Xlint:all,-path -Werror -encoding UTF-8 -d "$build/java" "$here/java/Fail.java" "$root/examples/java-and-go/Billing.java"
    java -cp "$build/java:/usr/share/java/postgresql.jar" Fail
}

run_go() {
    "$root/scripts/prerequisites.sh" go >&2
    GO111MODULE=off GOPATH=/usr/share/gocode go build -o "$build/fail-in-go" "$here/go/fail.go"
    "$build/fail-in-go"
}

cluster=$(mktemp -u /tmp/queen-causes-XXXXXX) shop=$(mktemp -d /tmp/shop-XXXXXX)
private_folder "$cluster"
trap 'jobs -pr | xargs -r kill || true; stop_cluster "$cluster" immediate; rm -rf "$cluster" "$shop"' EXIT
new_cluster "$cluster" secret
start_cluster "$cluster" listen_addresses=127.0.0.1 "port=$port" fsync=off shared_preload_libraries=

cd "$shop"
python3 "$here/values.py" >values.tsv
"$bin/psql" -Xq -v ON_ERROR_STOP=1 -h "$cluster" -p "$port" -U postgres -c 'CREATE DATABASE shop' -c '\c shop' -f "$here/schema.sql"

export DATABASE_PORT=$port HTTP_PORT=$((port + 1)) TLS_PORT=$((port + 2)) REFUSING_PORT=$((port + 3)) no_proxy=127.0.0.1 NO_PROXY=127.0.0.1
openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=127.0.0.1 -addext subjectAltName=IP:127.0.0.1 -keyout key.pem -out certificate.pem 2>/dev/null
python3 "$here/services.py" "$HTTP_PORT" "$TLS_PORT" "$REFUSING_PORT" $((port + 4)) $((port + 5)) &
until [ -e ready ]; do
    kill -0 $!
    sleep 0.1
done

for language in "$@"; do "run_$language" >>failures.jsonl; done
if grep -qF "$root" failures.jsonl; then
    echo "an error quotes the path of the checkout" >&2
    exit 1
fi
python3 "$here/split.py" <failures.jsonl
