#!/bin/bash
# Finds the usual mistakes early: runs the linters, the unit tests, two small layers, and each test of a list that must
# name every function, table, option or route. `make check` calls it.
set -euo pipefail
cd "$(dirname "$0")/.."
source scripts/test-layers.sh
source scripts/steps.sh
hint_after_failure="If only generated or expected files are out of date, 'make expected' rewrites them."

# shellcheck disable=SC2317 # `step` calls it
run_list_tests() {
    local filters
    mapfile -t filters < <(listed_tests tests/check.txt "$1")
    listed_tests tests/check.txt "$1" | check_names "$1" tests/check.txt && run_layer "$pg_config" "$1" "${filters[@]}"
}

mapfile -t list_layers < <(listed_layers tests/check.txt)

step "lint: formatting, scripts, dependencies, console" make --silent --keep-going lint-quick
step "lint: generated files, layers" make --silent --keep-going lint-schema lint-layers
# The builds can take minutes.
if [ $failed_steps != 0 ]; then finish_steps; fi
required_step "build and install the extension ($profile)" "$cargo" xtask install "$pg_config" "$profile"
required_step "build the sidecar and the tests to check" build_layers sql security "${list_layers[@]}"
step "lint: clippy" make --silent lint-clippy PG_CONFIG="$pg_config"
step "unit tests" run_unit_tests
step "unit tests of queen-jobs" run_unit_tests_of_jobs
for layer in sql security; do step "layer $layer" run_layer "$pg_config" "$layer"; done
for layer in "${list_layers[@]}"; do step "lists of the layer $layer" run_list_tests "$layer"; done
fill_cache
finish_steps
