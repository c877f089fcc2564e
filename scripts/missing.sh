# shellcheck shell=bash
# skip_check REASON
# Ends a script whose check cannot run. That is a failure in CI, where nobody would read the message.
skip_check() {
    if [ "${CI:-}" = true ]; then
        echo "FAILED: $1" >&2
        exit 1
    fi
    echo "SKIPPED: $1" >&2
    exit 0
}
