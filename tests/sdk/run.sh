#!/bin/bash
# Runs the tests of the published Queen MQ SDKs, unmodified, against the sidecar.
#
#   tests/sdk/run.sh [SUITE...]        SUITE: python-1.3.0 python-2.6.0 rust-1.3.0; default: all of them
#
# expected/SUITE.txt lists the tests of features that queen does not have. This script fails if any other test fails, or if
# a listed test passes.
#
# Needs network (PyPI, crates.io), python3 with venv, curl, and the installed extension. PG_CONFIG selects PostgreSQL, and
# QUEEN_PROGRAM the sidecar (default: target/release/queen). Downloads, builds and results are below target/sdk. The tests
# use their own PostgreSQL cluster, which is removed at the end.
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
source "$here/../../scripts/cluster.sh"
source "$here/fetch.sh"

program=${QUEEN_PROGRAM:-$root/target/release/queen}
work=$root/target/sdk
suites=("$@")
if [ ${#suites[@]} = 0 ]; then suites=(python-1.3.0 python-2.6.0 rust-1.3.0); fi
for suite in "${suites[@]}"; do
    if [ ! -e "$here/expected/$suite.txt" ]; then
        echo "unknown suite $suite; choose from: $(cd "$here/expected" && echo *.txt | sed 's/\.txt//g')" >&2
        exit 2
    fi
done
if [ ! -x "$program" ]; then
    echo "$program does not exist; build it with: cargo build --release -p queen-sidecar" >&2
    exit 2
fi
mkdir -p "$work/results"

# The suites run at the same time, because they mostly wait. Each has its own sidecar and its own process group, so that
# `clean_up` can end it.
set -m
runs=()
folder=$(server mktemp -d /tmp/queen-sdk-XXXXXX)
clean_up() {
    local run
    # The Python SDK does not end on SIGTERM.
    for run in "${runs[@]}"; do kill -KILL -- "-$run" 2>/dev/null || true; done
    if is_up "$folder"; then stop_cluster "$folder" immediate; fi
    server rm -rf "$folder"
}
trap clean_up EXIT
trap 'exit 130' INT TERM

# The suites push to an encrypted queue, so the cluster needs an encryption key.
new_cluster "$folder" "$(od -An -N16 -tx1 /dev/urandom | tr -d ' \n')"
server sh -c 'umask 077 && printf "sdk:%s\n" "$2" > "$1/keys"' sh "$folder" "$(od -An -N32 -tx1 /dev/urandom | tr -d ' \n')"
start_cluster "$folder" listen_addresses= port=6432 "queen.encryption_key_file=$folder/keys"
sql() { "$bin/psql" -Xq -h "$folder" -p 6432 -U postgres -v ON_ERROR_STOP=1 "$@"; }
sql -d postgres -c "CREATE ROLE suites_login LOGIN"

# serve NAME DATABASE [SETTING=VALUE...]: starts a sidecar, and sets $url and $pid.
serve() {
    local name=$1 database=$2 log=$work/results/$1.server.log address=
    shift 2
    # Create the log now, because sed may read it before the sidecar starts.
    : >"$log"
    env -i "DATABASE_URL=host=$folder port=6432 user=suites_login dbname=$database" \
        QUEEN_BIND_ADDR=127.0.0.1 PORT=0 QUEEN_LOG=debug \
        "FILE_BUFFER_DIR=$work/results/$name.buffer" "$@" "$program" serve 2>"$log" &
    pid=$!
    for _ in $(seq 300); do
        address=$(sed -n 's/.*"listening","address":"\([^"]*\)".*/\1/p' "$log")
        if [ -n "$address" ]; then break; fi
        if ! kill -0 "$pid" 2>/dev/null; then break; fi
        sleep 0.1
    done
    if [ -z "$address" ]; then
        echo "the sidecar does not start:" >&2
        cat "$log" >&2
        return 1
    fi
    url=http://$address
}

# with_sidecar NAME DATABASE [SETTING=VALUE...] -- COMMAND...: starts a sidecar, and runs COMMAND, which can use $url.
with_sidecar() {
    local name=$1 database=$2 settings=()
    shift 2
    while [ "$1" != -- ]; do settings+=("$1"); shift; done
    shift
    serve "$name" "$database" "${settings[@]}"
    # Ignore the exit status. check_results.py finds failed tests in the results.
    "$@" || true
    kill "$pid"
    wait "$pid" || true
}

# Creates the queue for our own tests of the SDKs' consumers.
create_parallel_queue() {
    curl -fsS "$url/api/v1/configure" -d '{"queue": "parallel", "options": {"parallel": "all"}}' >/dev/null
}

# run_pytest VERSION NAME [ARGUMENT...]: runs the tests of a Python SDK.
run_pytest() {
    local version=$1 name=$2
    shift 2
    create_parallel_queue
    (cd "$work/python-$version" && env QUEEN_SERVER_URL="$url" QUEEN_URL="$url" SDK_RESULTS="$work/results/$name.txt" \
        PYTHONPATH="$here/python" PYTHONDONTWRITEBYTECODE=1 timeout --foreground 1500 venv/bin/pytest \
        -c "$here/python/pytest.ini" --rootdir . -q --tb=short "$@") >"$work/results/$name.log" 2>&1
}

# run_cargo_tests NAME: runs the tests of the Rust SDK one after the other, because some change the whole sidecar, for
# example its maintenance mode. One test needs an existing queue, so this creates one.
run_cargo_tests() {
    create_parallel_queue
    curl -fsS "$url/api/v1/configure" -d '{"queue": "not-a-tests-own"}' >/dev/null
    (cd "$work/rust" && QUEEN_TEST_URL=$url QUEEN_TEST_STRICT=1 timeout --foreground 2400 \
        "${CARGO:-cargo}" test --locked --no-fail-fast -p queen-mq "${rust_tests[@]}" -- --test-threads=1) \
        >"$work/results/$1.log" 2>&1
}

# convert_cargo_results NAME: writes a line `passed|failed|skipped TEST` per test, as check_results.py expects.
convert_cargo_results() {
    awk '
        $1 == "Running" { binary = $2; sub(/^tests\//, "", binary); sub(/\.rs$/, "", binary) }
        /^test .* \.\.\. / { name = $2; open = 1 }
        # The output of a test can be between its name and its outcome.
        open && match($0, /(ok|FAILED|ignored)( *,.*)?$/) {
            outcome = substr($0, RSTART)
            print (outcome ~ /^ok/ ? "passed" : outcome ~ /^FAILED/ ? "failed" : "skipped"), binary "::" name
            open = 0
        }
        /^error: could not compile/ { print "failed build" }
        END { if (open) print "failed", binary "::" name }
    ' "$work/results/$1.log" >"$work/results/$1.txt"
}

# create_database NAME: creates a database with the extension.
create_database() {
    sql -d postgres -c "CREATE DATABASE $1"
    sql -d "$1" -c "SET client_min_messages = warning; CREATE EXTENSION queen; GRANT queen_sidecar TO suites_login"
}

run_suite() {
    local suite=$1 database=${1//[-.]/_} version=${1#*-} secret=only-for-this-run-0123456789abcdef
    rm -rf "$work/results/$suite".*
    case $suite in
    python-*)
        with_sidecar "$suite" "$database" -- run_pytest "$version" "$suite" tests "$here"/python/test_{parallel,gather}.py
        # Run the tests of authentication again with it switched on. Without it, they are skipped.
        rm -rf "$work/results/$suite-tokens".*
        with_sidecar "$suite-tokens" "$database" JWT_ENABLED=true "JWT_SECRET=$secret" -- \
            with_variable "JWT_SECRET=$secret" run_pytest "$version" "$suite-tokens" tests/test_auth.py
        cat "$work/results/$suite-tokens.txt" >>"$work/results/$suite.txt"
        ;;
    rust-*)
        with_sidecar "$suite" "$database" -- run_cargo_tests "$suite"
        convert_cargo_results "$suite"
        ;;
    esac
}

# with_variable NAME=VALUE COMMAND...: like env(1), but COMMAND can be a shell function.
with_variable() {
    local "${1?}"
    export "${1%%=*}"
    shift
    "$@"
}

for suite in "${suites[@]}"; do "fetch_${suite%%-*}" "${suite#*-}"; done
for suite in "${suites[@]}"; do create_database "${suite//[-.]/_}"; done
for suite in "${suites[@]}"; do
    echo "running $suite: $work/results/$suite.log"
    run_suite "$suite" &
    runs+=($!)
done
for run in "${runs[@]}"; do wait "$run" || echo "a suite was aborted" >&2; done
runs=()
python3 "$here/check_results.py" "$here/expected" "$work/results" "${suites[@]}"
