# shellcheck shell=bash disable=SC2034 # the scripts that source this file use its variables
# How the tests are built and run, for the scripts test*.sh. Source it in the workspace's folder.
# PG_CONFIG            selects the PostgreSQL
# QUEEN_TEST_PROFILE   build profile of the extension (default: quick)
# QUEEN_LONG=1         includes the long and random tests
# QUEEN_TEST_SEED      seed of the random tests (default: a fixed one, and a fresh one with QUEEN_LONG=1)

pg_config=${PG_CONFIG:-$(scripts/pg-config.sh)}
profile=${QUEEN_TEST_PROFILE:-quick}
cargo=${CARGO:-cargo}
# scripts/node.sh fills this folder.
PATH=$PWD/target/node/bin:$PATH
source scripts/plan.sh

# The result of a short run must depend only on the commit. Long runs look for new faults.
if [ "${QUEEN_LONG:-}" = 1 ]; then default_seed=$((RANDOM << 15 | RANDOM)); else default_seed=24; fi
export QUEEN_TEST_SEED=${QUEEN_TEST_SEED:-$default_seed}
export PROPTEST_RNG_SEED=${PROPTEST_RNG_SEED:-$QUEEN_TEST_SEED}
export QUEEN_WORKER_SEED=${QUEEN_WORKER_SEED:-$QUEEN_TEST_SEED}
export QUEEN_ADMINISTRATION_SEED=${QUEEN_ADMINISTRATION_SEED:-$QUEEN_TEST_SEED}
hint_after_failure="To repeat the random choices, set QUEEN_TEST_SEED=$QUEEN_TEST_SEED for make, or PROPTEST_RNG_SEED=$PROPTEST_RNG_SEED for cargo test."

# The inputs of each layer are in .ci/inputs.toml.
# runs        short      in `make test`
#             split      its main routes in `make test`, and the others in the rest of `make test-all`
#             rest       in that rest, one after the other, in cargo's order
#             side       beside those, because it mostly waits, or uses one core
#             side/rest  as `side`, but in a long run as `rest`
#             alone      last, with nothing beside it, because it starts many processes that have deadlines
# threads     cores+1    one more thread fills the time in which a test waits for its server
#             4+, 12+    one for each core, but at least so many, because most tests wait for a process or a timeout
# shm_gb      the free space that /dev/shm must have for its clusters, if that is more than usual
# programs    it needs more than PostgreSQL, so `make t` installs the test prerequisites
# assertions  it exercises the extension's use of PostgreSQL's C functions, so test-assert.sh runs it
# ci_job      the job of .github/workflows/check.yml that runs it; `other` also has the tests that belong to no layer
layer_table='
layer         runs       threads  shm_gb  programs  assertions  ci_job
sql           short      cores    -       no        yes         broker
semantics     short      cores+1  -       no        yes         broker
races         rest       cores    -       no        yes         broker
model         rest       cores    -       no        yes         broker
durability    rest       4+       -       yes       yes         broker
twin          short      4+       -       no        yes         broker
interrupts    rest       cores    -       no        yes         broker
security      short      cores+1  -       no        no          broker
dead_letters  short      cores+1  -       no        no          sidecar
http          split      4+       -       yes       no          sidecar
docs          rest       cores    -       yes       no          sidecar
upgrade       rest       cores    -       yes       no          sidecar
console       side       cores    -       yes       no          sidecar
performance   side       1        16      no        no          other
failover      side/rest  4+       -       yes       no          sidecar
jobs          side/rest  cores    -       yes       no          libraries
workers       alone      12+      -       yes       no          libraries
libraries     alone      4+       -       yes       no          libraries
'

# layer_column COLUMN: prints a line for each layer, with its name and its value.
layer_column() {
    awk -v name="$1" '
        column && NF { print $1, $column }
        $1 == "layer" { for (n = 2; n <= NF; n++) if ($n == name) column = n }' <<<"$layer_table"
}

# layer_property LAYER COLUMN
layer_property() { layer_column "$2" | awk -v layer="$1" '$1 == layer { print $2 }'; }

# layers_with COLUMN VALUE...: prints the layers that have one of the values, in the order of the table.
layers_with() { layer_column "$1" | awk -v values=" ${*:2} " 'index(values, " " $2 " ") { print $1 }'; }

ci_jobs() { layer_column ci_job | awk '!seen[$2]++ { print $2 }'; }

# Every cargo command names the same packages. Another selection has other features, and compiles dependencies again.
packages=(--workspace --exclude queen --exclude queen-benches --exclude queen-test-macros --features queen-jobs/opentelemetry)
# Leaves out the unit tests of queen-jobs, which need sqlx and much else. A test checks that the features stay the same.
main_packages=("${packages[@]}" --exclude queen-jobs)

# The layers, and cargo's options for the test programs of the other packages.
all_layers=() crate_tests=()
while read -r name file; do
    if [[ $file == "$(pwd -P)"/tests/* ]]; then all_layers+=("$name"); else crate_tests+=("--test=$name"); fi
done < <("$cargo" metadata --no-deps --format-version 1 | tr '{' '\n' |
    sed -nE 's/^"kind":\["test"].*"name":"([^"]*)","src_path":"([^"]*)".*/\1 \2/p')
: "${all_layers[0]:?cargo metadata names no layer}"

# is_among WORD WORD...
is_among() {
    local word
    for word in "${@:2}"; do if [ "$word" = "$1" ]; then return; fi; done
    return 1
}

# build_layers TEST_PROGRAM...: also builds the sidecar.
build_layers() { "$cargo" build "${packages[@]}" --bin queen "${@/#/--test=}"; }

# build_with_unit_tests LAYER...: in one command, so that one large crate does not leave the other cores idle.
build_with_unit_tests() {
    "$cargo" test --no-run "${main_packages[@]}" --lib --bins "${@/#/--test=}" && build_layers "$@"
}

# run_unit_tests [FILTER...]
run_unit_tests() { "$cargo" test --no-fail-fast "${main_packages[@]}" --lib --bins -- "$@"; }

# Runs the one unit test that needs a further program.
run_test_of_debian_package() (
    source scripts/missing.sh
    command -v dpkg-deb >/dev/null || skip_check "without dpkg-deb, nothing checks Debian's package"
    "$cargo" test "${packages[@]}" --bins -- --ignored a_debian_package_has_its_licences
)

# Cargo can select these only by their package, which would change the features. So this starts their program itself.
run_unit_tests_of_jobs() {
    local program
    program=$("$cargo" test "${packages[@]}" --lib --no-run --message-format=json-render-diagnostics |
        sed -nE 's|.*"executable":"([^"]*/queen_jobs-[0-9a-f]+)".*|\1|p') && (cd crates/queen-jobs && "$program")
}

# Leaves the compiled dependencies for CI, if they add to what it has.
fill_cache() { .ci/cache.sh save || echo "the cache was not saved"; }

expand_braces() { sed -E 's/(.*)\{(.*),(.*)\}(.*)/\1\2\4\n\1\3\4/'; }

# listed_tests FILE LAYER: prints the parts of names that a file such as tests/check.txt has for this layer.
listed_tests() { sed -nE "s/^$2 +//p" "$1" | expand_braces; }

# long_tests LAYER: prints the parts of the names of its tests that run only with QUEEN_LONG=1.
long_tests() { if [ -e "tests/$1/long.txt" ]; then sed -E '/^(#|$)/d' "tests/$1/long.txt" | expand_braces; fi; }

# listed_layers FILE
listed_layers() { awk '/^[a-z]/ && !seen[$1]++ { print $1 }' "$1"; }

# names_of_tests LAYER
names_of_tests() {
    if [ "$1" = libraries ]; then
        grep -oE 'def test_\w+' clients/python/tests/test_*.py | sed -E 's|.*/(.*)\.py:def |python_package::\1::|'
    fi
    "$cargo" test --quiet "${packages[@]}" --test "$1" -- --list
}

# check_names LAYER FILE: fails if a line of the input, which is from that file, matches no test of the layer.
check_names() {
    local names part parts status=0
    mapfile -t parts
    if [ ${#parts[@]} = 0 ]; then return; fi
    names=$(names_of_tests "$1") || return
    for part in "${parts[@]}"; do
        if [[ $names == *"$part"* ]]; then continue; fi
        echo "FAILED: the layer $1 has no test \"$part\": correct its line in $2"
        status=1
    done
    return $status
}

# run_whole_layer SERVER_PG_CONFIG LAYER [ARGUMENT_OF_THE_TEST_PROGRAM...]
# As `run_layer`, without the cases that have passed. Also checks the layer's lines in the lists of tests.
run_whole_layer() {
    local status=0
    long_tests "$2" | check_names "$2" "tests/$2/long.txt" || status=1
    listed_tests tests/check.txt "$2" | check_names "$2" tests/check.txt || status=1
    QUEEN_PASSED_CASES=$(passed_cases_of "$2") run_layer "$@" && return $status
}

# second_runs LAYER: prints the name of the run on parallel partitions of each test that runs on both engines.
second_runs() { names_of_tests "$1" | sed -nE 's/::(ordered|parallel): test$/::parallel/p' | sort | uniq --repeated; }

# run_second_engine SERVER_PG_CONFIG LAYER: runs what QUEEN_ONE_ENGINE leaves out.
run_second_engine() {
    local names
    mapfile -t names < <(second_runs "$2" | grep -vFf <(long_tests "$2"))
    run_layer "$1" "$2" --exact "${names[@]:?the layer $2 has no test for both engines}"
}

# run_layer SERVER_PG_CONFIG LAYER [ARGUMENT_OF_THE_TEST_PROGRAM...]
# QUEEN_TEST_FILTER selects tests by a part of their name.
# QUEEN_ONE_ENGINE names a layer in which the tests for both engines run only on ordered partitions.
run_layer() {
    local name threads gigabytes options=("${@:3}") environment=("PGRX_PG_CONFIG_PATH=$1" "QUEEN_TEST_LAYER=$2")
    threads=$(layer_property "$2" threads)
    case $threads in
    1) options+=(--test-threads=1) ;;
    cores+1) options+=("--test-threads=${RUST_TEST_THREADS:-$(($(nproc) + 1))}") ;;
    *+) options+=("--test-threads=${RUST_TEST_THREADS:-$(($(nproc) > ${threads%+} ? $(nproc) : ${threads%+}))}") ;;
    esac
    gigabytes=$(layer_property "$2" shm_gb)
    if [[ $gigabytes == [0-9]* ]]; then environment+=("QUEEN_CLUSTER_GB=$gigabytes"); fi
    if [ "${QUEEN_ONE_ENGINE:-}" = "$2" ]; then
        while read -r name; do options+=(--skip "$name"); done < <(second_runs "$2")
    fi
    if [ "${QUEEN_LONG:-}" != 1 ]; then
        while read -r name; do options+=(--skip "$name"); done < <(long_tests "$2")
    elif [ "$2" = model ]; then
        environment+=("QUEEN_MODEL_SECONDS=${QUEEN_MODEL_SECONDS:-600}")
    elif [ "$2" = workers ]; then
        # The cases with random faults fill two cores, so a case beside them would miss its deadlines.
        if [ $# = 2 ] && [ -z "${QUEEN_TEST_FILTER:-}" ]; then
            local status=0
            run_layer "$@" --skip random_faults:: || status=$?
            run_layer "$@" random_faults:: || status=$?
            return $status
        fi
        environment+=("QUEEN_WORKER_SECONDS=${QUEEN_WORKER_SECONDS:-600}")
    fi
    env "${environment[@]}" "$cargo" test "${packages[@]}" --test "$2" -- "${options[@]}" ${QUEEN_TEST_FILTER:+"$QUEEN_TEST_FILTER"}
}

# run_with_unusual_defaults SERVER_PG_CONFIG LAYER [FILTER...]
# Runs the tests of a layer that match a filter in databases with unusual formats: UNUSUAL_DEFAULTS in tests/common/mod.rs.
run_with_unusual_defaults() {
    env "PGRX_PG_CONFIG_PATH=$1" "QUEEN_TEST_LAYER=$2" QUEEN_TEST_UNUSUAL=1 "$cargo" test "${packages[@]}" --test "$2" -- "${@:3}"
}

# install_into SERVER_PG_CONFIG BUILD_PG_CONFIG
# Builds the extension for one PostgreSQL, and installs it into another of the same major version. Cargo builds pgrx
# again whenever the path of pg_config changes, so the build cannot use a server in a temporary folder.
install_into() {
    local files status=0
    files=$(mktemp -d)
    DESTDIR=$files "$cargo" xtask install "$2" "$profile" &&
        cp "$files$("$2" --pkglibdir)"/* "$("$1" --pkglibdir)" &&
        cp "$files$("$2" --sharedir)"/extension/* "$("$1" --sharedir)/extension" || status=$?
    rm -rf "$files"
    return $status
}
