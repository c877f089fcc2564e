#!/bin/bash
# Runs each test that compares its output with a file, and writes that file instead. `make expected` calls it.
set -euo pipefail
cd "$(dirname "$0")/.."
source scripts/test-layers.sh
source scripts/steps.sh
export UPDATE_EXPECT=1

required_step "build and install the extension ($profile)" "$cargo" xtask install "$pg_config" "$profile"
step "tests/sql/*.out" run_layer "$pg_config" sql
step "tests/security/surface.txt" run_layer "$pg_config" security surface_txt
step "tests/races/pairs.out" run_layer "$pg_config" races pairs::pairs_of_calls_lose_no_message_if_the_first_one_commits
# This file is the only independent record of rights.
git --no-pager diff -- tests/security/surface.txt || true
echo "Read 'git diff' before you commit: a changed file can also show a fault."
finish_steps
