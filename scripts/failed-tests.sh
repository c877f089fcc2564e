#!/bin/bash
# Usage: failed-tests.sh LOG
# Prints where and why tests have failed, from the output of `make test`: those of Rust, pytest and Node.js.
set -euo pipefail

awk '
    function show() { if (!seen[$0]++ && ++shown <= 30) print substr($0, 1, 250) }
    reason_lines > 0 { reason_lines--; if (NF) show(); next }
    /^thread .* panicked at / { reason_lines = 1; show() }
    /^test .* FAILED$|^(FAILED|ERROR) .*::|^FAILED: |^E  |^ *✖ / { show() }
' "$1"
