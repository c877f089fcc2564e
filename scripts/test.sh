#!/bin/bash
# Installs the extension, runs tests, and ends with their counts. Its output stays in target/test-PART.log.
#   test.sh short    the unit tests, the extension's main layers and the sidecar's main routes
#   test.sh rest     all others, which need `make test-prerequisites`
#   test.sh all      both
#   test.sh job JOB  one of CI's parallel jobs, which together run what `all` does: see ci_job in test-layers.sh
# QUEEN_ASSERTIONS=instead   runs the layers of test-assert.sh only on PostgreSQL with assertions
# QUEEN_ASSERTIONS=also      runs them on both servers
# test-layers.sh, plan.sh and progress.sh list more variables.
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

# `make test` runs each test of this layer on one engine, and the rest on the other.
split_by_engine=semantics
if [ "${QUEEN_LONG:-}" = 1 ] || [ -n "${QUEEN_TEST_FILTER:-}" ]; then split_by_engine=''; fi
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

# is_asserted LAYER: whether it runs on the server with assertions.
is_asserted() { [ "$assertions" != no ] && [ "$(layer_property "$1" assertions)" = yes ] && is_due "$1"; }

run_layers() {
    local layer asserted=()
    for layer in "$@"; do if is_asserted "$layer"; then asserted+=("$layer"); fi; done
    if [ ${#asserted[@]} != 0 ]; then nested_steps scripts/test-assert.sh "${asserted[@]}"; fi
    for layer in "$@"; do
        if [ "$assertions" = instead ] && is_among "$layer" "${asserted[@]}"; then continue; fi
        if is_among "$layer" "${short_layers[@]}"; then
            step "layer $layer" run_whole_layer "$pg_config" "$layer"
        else
            part_step "$layer" "layer $layer" run_whole_layer "$pg_config" "$layer"
        fi
    done
}

# shellcheck disable=SC2317 # `step` calls it
run_pytest() { target/python/bin/pytest -q -p no:cacheprovider -p no:asyncio "$@"; }

# shellcheck disable=SC2317 # `step` calls it
run_tests_of_crates() {
    local status=0
    run_unit_tests_of_jobs || status=1
    "$cargo" test --no-fail-fast "${packages[@]}" "${crate_tests[@]}" || status=1
    "$cargo" test --no-fail-fast "${packages[@]}" --doc && return "$status"
}

run_tests_outside_of_layers() {
    local folder
    part_step console_units "unit tests of the console" npm --prefix sidecar/console test
    for folder in monitoring packages scripts databases; do
        part_step $folder "tests of $folder" run_pytest tests/$folder
    done
    part_step debian "Debian's package" run_test_of_debian_package
    part_step crates "tests of the crates and their documentation" run_tests_of_crates
}

# repeat_with_unusual_defaults LAYER...: repeats those of the layers that have such a variant.
repeat_with_unusual_defaults() {
    if [ -n "${QUEEN_TEST_FILTER:-}" ]; then return; fi
    if is_among dead_letters "$@"; then
        part_step dead_letters "layer dead_letters, unusual defaults" run_with_unusual_defaults "$pg_config" dead_letters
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
    QUEEN_ONE_ENGINE=$split_by_engine run_layers "${short_layers[@]}"
    # Rust's harness would unite two filters.
    if [ -n "${QUEEN_TEST_FILTER:-}" ] && [ "$part" = all ]; then return; fi
    QUEEN_TEST_FILTER='' step "layer http, main routes" run_layer "$pg_config" http "${main_routes[@]}"
}

# shellcheck disable=SC2317 # `step` calls it
build_due_tests() {
    local layer targets=()
    for layer in "${all_layers[@]}"; do if is_due_with_cases "$layer"; then targets+=("--test=$layer"); fi; done
    if is_due second_engine; then targets+=(--test=semantics); fi
    if is_due crates; then targets=(--tests); fi
    # Without any test, the dependencies would get other features.
    "$cargo" build "${packages[@]}" --bins "${targets[@]:---test=sql}" --keep-going
}

run_rest() {
    local side_job
    required_step "build the other tests" build_due_tests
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
    if [ -n "$split_by_engine" ]; then
        part_step second_engine "layer semantics, second engine" run_second_engine "$pg_config" "$split_by_engine"
    fi
    run_layers "${other_layers[@]}"
    if [ -n "${QUEEN_TEST_FILTER:-}" ]; then
        run_layers http
    else
        part_step http "layer http, other routes" run_whole_layer "$pg_config" http "${main_routes[@]/#/--skip=}"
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
    QUEEN_INSTALLATION=$(installation)
    export QUEEN_INSTALLATION
    if is_among "$part" short all; then run_short; fi
    if is_among "$part" rest all; then run_rest; fi
    if [ "$part" = job ]; then run_job; fi
    fill_cache
    finish_steps
}

mkdir -p target
log=target/test-$part.log
export QUEEN_TEST_TIMES=$PWD/target/test-$part.times
: >"$QUEEN_TEST_TIMES"
# Before an `||`, the function would ignore `set -e`.
set +e
(
    set -e
    run
) 2>&1 | show_progress "$log"
status=$?
printf '\nThe slowest tests, of those in target/test-%s.times:\n' "$part"
sort -rn "$QUEEN_TEST_TIMES" | sed -n 1,5p
if [ $status != 0 ]; then scripts/failed-tests.sh "$log"; fi
awk '
    /^=== / { step = substr($0, 5) }
    /^ +Compiling / && step ~ /layer / { print "FAILED: the step \"" step "\" has compiled " $2 " again"; again = 1 }
    /^test result: / { passed += $4; failed += $6; ignored += $8 }
    END { printf "\n%d tests passed, %d failed, %d ignored.\n", passed, failed, ignored; exit again }
' <<<"$(<"$log")" | tee -a "$log" || { status=1 && forget_this_run; }
if [ "$part" = short ]; then
    echo "Left out: the layers ${other_layers[*]} ${side_layers[*]} ${lone_layers[*]};"
    echo "the second engine, the other routes, unusual defaults, queen-jobs, the crates' test programs, monitoring and packages. 'make test-all' runs them, too."
fi
exit $status
