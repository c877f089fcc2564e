#!/bin/bash
# Checks the workflows of GitHub Actions, and with shellcheck the scripts in them.
set -euo pipefail
cd "$(dirname "$0")/.."
source scripts/missing.sh

command -v actionlint >/dev/null || skip_check "without actionlint, nothing checks .github/workflows"
actionlint .github/workflows/*.yml
