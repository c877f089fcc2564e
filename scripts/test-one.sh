#!/bin/bash
# Builds what has changed, and runs some tests of one layer. `make t` calls it.
#   test-one.sh LAYER [FILTER [TIMES]]
# test-layers.sh lists the variables.
set -euo pipefail
cd "$(dirname "$0")/.."
source scripts/test-layers.sh

layer=${1:-} filter=${2:-} times=${3:-1}
if ! is_among "$layer" unit crates "${all_layers[@]}" || [[ ! $times =~ ^[1-9][0-9]*$ ]]; then
    echo "usage: make t L=LAYER [F=PART_OF_A_NAME] [N=TIMES]" >&2
    echo "The layers are: unit crates ${all_layers[*]}" >&2
    exit 2
fi

case $layer in
unit) command=("$cargo" test "${packages[@]}" --lib --bins --) ;;
crates) command=("$cargo" test "${packages[@]}" "${crate_tests[@]}" --) ;;
*)
    if [ "$(layer_property "$layer" programs)" != no ]; then make --silent test-prerequisites; fi
    "$cargo" xtask install "$pg_config" "$profile"
    build_layers "$layer"
    command=(run_layer "$pg_config" "$layer")
    ;;
esac

output=$(mktemp)
trap 'rm "$output"' EXIT
for ((round = 1; round <= times; round++)); do
    if [ "$times" != 1 ]; then echo "=== round $round of $times"; fi
    "${command[@]}" ${filter:+"$filter"} | tee "$output"
    if ! grep -q '^test result: ok\. [1-9]' "$output"; then
        echo "no test of the layer $layer has run: none has \"$filter\" in its name, or it needs QUEEN_LONG=1" >&2
        exit 1
    fi
done
