#!/bin/bash
# Installs the extension, runs tests, and ends with their counts. Its output stays in target/test-PART.log.
#   test.sh short    the unit tests, the extension's main layers and the sidecar's main routes
#   test.sh rest     all others, which need `make test-prerequisites`
#   test.sh all      both
#   test.sh job JOB  one of CI's parallel jobs, which together run what `all` does: see ci_job in test-layers.sh
# QUEEN_ASSERTIONS=instead   runs the layers of test-assert.sh only on PostgreSQL with assertions
# QUEEN_ASSERTIONS=also      runs them on both servers
# test-layers.sh and progress.sh list more variables.
set -euo pipefail
cd "$(dirname "$0")/.."
source scripts/test-layers.sh
source scripts/progress.sh

part=${1:-} job=${2:-} assertions=${QUEEN_ASSERTIONS:-no}
mapfile -t job_layers < <(layers_with ci_job "$job")
if ! is_among "$part" short rest all && [[ $part != job || ${#job_layers[@]} = 0 ]]; then
    echo "usage: $0 short|rest|all, or $0 job $(ci_jobs | paste -sd '|')" >&2
    exit 2
fi
if ! is_among "$assertions" no instead also; then
    echo "QUEEN_ASSERTIONS is \"$assertions\", but must be no, instead or also" >&2
    exit 2
fi

main_routes=(push:: pop:: ack:: dead_letters::)
side=(side side/rest)
if [ "${QUEEN_LONG:-}" = 1 ]; then side=(side); fi
mapfile -t short_layers < <(layers_with runs short)
mapfile -t side_layers < <(layers_with runs "${side[@]}")
mapfile -t lone_layers < <(layers_with runs alone)
other_layers=()
for layer in "${all_layers[@]}"; do
    if is_among "$(layer_property "$layer" runs)" short split "${side[@]}" alone; then continue; fi
    other_layers+=("$layer")
done

run_layers() {
    local layer asserted=()
    for layer in "$@"; do
        if [ "$assertions" != no ] && [ "$(layer_property "$layer" assertions)" = yes ]; then asserted+=("$layer"); fi
    done
    if [ ${#asserted[@]} != 0 ]; then nested_steps scripts/test-assert.sh "${asserted[@]}"; fi
    for layer in "$@"; do
        if [ "$assertions" = instead ] && is_among "$layer" "${asserted[@]}"; then continue; fi
        step "layer $layer" run_layer "$pg_config" "$layer"
    done
}

run_tests_outside_of_layers() {
    # Each of these tests sets up two servers, so a short run has only the main one.
    local databases=tests/databases
    if [ "${QUEEN_LONG:-}" != 1 ]; then databases+=/test_resize.py::test_a_split_and_a_removal_keep_the_order_and_repeat_nothing; fi
    step "names in the lists of tests" check_listed_tests tests/{long,check}.txt
    step "unit tests of the console" npm --prefix sidecar/console test
    step "monitoring, packages and scripts" target/python/bin/pytest -q -p no:cacheprovider -p no:asyncio \
        tests/{monitoring,packages,scripts} "$databases"
    step "Debian's package" run_test_of_debian_package
    step "unit tests of queen-jobs" run_unit_tests_of_jobs
    step "tests of the crates" "$cargo" test --no-fail-fast "${packages[@]}" "${crate_tests[@]}"
    step "examples in Rust's documentation" "$cargo" test --no-fail-fast "${packages[@]}" --doc
}

# repeat_with_unusual_defaults LAYER...: repeats those of the layers that have such a variant.
repeat_with_unusual_defaults() {
    if [ -n "${QUEEN_TEST_FILTER:-}" ]; then return; fi
    if is_among dead_letters "$@"; then
        step "layer dead_letters, unusual defaults" run_with_unusual_defaults "$pg_config" dead_letters
    fi
    if [ "${QUEEN_LONG:-}" != 1 ]; then return; fi
    if is_among semantics "$@"; then
        step "layer semantics, unusual defaults" run_with_unusual_defaults "$pg_config" semantics \
            dead_letters::failures:: help:: history:: sidecar_queries:: status:: timers:: --skip ::ordered
    fi
    if is_among http "$@"; then
        step "layer http, unusual defaults" run_with_unusual_defaults "$pg_config" http \
            dead_letters:: messages:: timers::
    fi
}

run_short() {
    required_step "build the sidecar and the main tests" build_with_unit_tests "${short_layers[@]}" http
    step "unit tests" run_unit_tests
    run_layers "${short_layers[@]}"
    # Rust's harness would unite two filters.
    if [ -n "${QUEEN_TEST_FILTER:-}" ] && [ "$part" = all ]; then return; fi
    QUEEN_TEST_FILTER='' step "layer http, main routes" run_layer "$pg_config" http "${main_routes[@]}"
}

run_rest() {
    local side_job
    step "build the other tests" "$cargo" build "${packages[@]}" --bins --tests --keep-going
    # The job gets a process group, so that all of it ends after Ctrl+C.
    set -m
    (
        # shellcheck disable=SC2030 # the job counts its own failures
        failed_steps=0
        run_layers "${side_layers[@]}"
        exit $failed_steps
    ) </dev/null >target/test-side.log 2>&1 &
    side_job=$!
    set +m
    trap 'kill -- -$side_job 2>/dev/null; exit 130' INT TERM
    run_tests_outside_of_layers
    run_layers "${other_layers[@]}"
    if [ -n "${QUEEN_TEST_FILTER:-}" ]; then
        run_layers http
    else
        step "layer http, other routes" run_layer "$pg_config" http "${main_routes[@]/#/--skip=}"
    fi
    repeat_with_unusual_defaults "${all_layers[@]}"
    nested_steps wait $side_job
    trap - INT TERM
    cat target/test-side.log
    run_layers "${lone_layers[@]}"
}

run_job() {
    # Each job builds everything, so that the cache of one serves all.
    required_step "build the sidecar and all tests" "$cargo" build "${packages[@]}" --bins --tests
    if [ "$job" = other ]; then
        step "unit tests" run_unit_tests
        run_tests_outside_of_layers
    fi
    run_layers "${job_layers[@]}"
    repeat_with_unusual_defaults "${job_layers[@]}"
}

run() {
    source scripts/steps.sh
    required_step "build and install the extension ($profile)" "$cargo" xtask install "$pg_config" "$profile"
    if is_among "$part" short all; then run_short; fi
    if is_among "$part" rest all; then run_rest; fi
    if [ "$part" = job ]; then run_job; fi
    fill_cache
    finish_steps
}

mkdir -p target
log=target/test-$part.log
# Before an `||`, the function would ignore `set -e`.
set +e
(
    set -e
    run
) 2>&1 | show_progress "$log"
status=$?
if [ $status != 0 ]; then scripts/failed-tests.sh "$log"; fi
awk '
    /^=== / { step = substr($0, 5) }
    /^ +Compiling / && step ~ /layer / { print "FAILED: the step \"" step "\" has compiled " $2 " again"; again = 1 }
    /^test result: / { passed += $4; failed += $6; ignored += $8 }
    END { printf "\n%d tests passed, %d failed, %d ignored.\n", passed, failed, ignored; exit again }
' <<<"$(<"$log")" | tee -a "$log" || status=1
if [ "$part" = short ]; then
    echo "Left out: the layers ${other_layers[*]} ${side_layers[*]} ${lone_layers[*]};"
    echo "the other routes, unusual defaults, queen-jobs, the crates' test programs, monitoring and packages. 'make test-all' runs them, too."
fi
exit $status
