# shellcheck shell=bash
# Runs named steps, goes on after a failed one, and lists their times at the end. Source it, call `step` for each step,
# and end with `finish_steps`. The steps of scripts that a script starts appear in its list. Checks that
# have not run add a line to the file in QUEEN_NOT_RUN_LIST, and follow that list.
# QUEEN_STEP_LIMIT   the time after which a step is ended, such as 90s or 2h (default: 30m, and 4h with QUEEN_LONG=1)
# QUEEN_BUDGETS      a file such as .ci/budgets.txt, whose times the list shows beside the real ones

failed_steps=0
owns_step_list=no
if [ -z "${QUEEN_STEP_LIST:-}" ]; then
    QUEEN_STEP_LIST=$(mktemp) QUEEN_NOT_RUN_LIST=$(mktemp)
    export QUEEN_STEP_LIST QUEEN_NOT_RUN_LIST
    owns_step_list=yes
fi

minutes_and_seconds() { printf '%3d:%02d' $(($1 / 60)) $(($1 % 60)); }

# Prints a process and its descendants in the same process group. That spares the guards of the tests' clusters, which
# must live to clean up.
process_tree() {
    { cat /proc/[0-9]*/stat 2>/dev/null || true; } | sed -E 's/ \(.*\) . / /' | awk -v root="$1" '
        { parent[$1] = $2; group[$1] = $3 }
        END {
            for (pid in parent) {
                for (ancestor = pid; ancestor != root && ancestor in parent;) ancestor = parent[ancestor]
                if (ancestor == root && group[pid] == group[root]) print pid
            }
        }'
}

# end_at_limit NAME PID
end_at_limit() {
    local limit=30m status=0
    if [ "${QUEEN_LONG:-}" = 1 ]; then limit=4h; fi
    limit=${QUEEN_STEP_LIMIT:-$limit}
    timeout "$limit" tail --pid="$2" --sleep-interval=0.2 --follow /dev/null || status=$?
    # A limit that timeout cannot read ends the step, too.
    if [ $status != 124 ] && [ $status != 125 ]; then return; fi
    echo "FAILED: the step \"$1\" was ended by its time limit, QUEEN_STEP_LIMIT=$limit"
    # shellcheck disable=SC2046 # a word for each process
    kill -KILL $(process_tree "$2") 2>/dev/null
}

# with_time_limit NAME COMMAND...
with_time_limit() (
    runner=$BASHPID
    # The extra subshell keeps the watcher out of the tree that it ends.
    (end_at_limit "$1" "$runner" &)
    "${@:2}"
)

# step NAME COMMAND...
# The command runs in a subshell. `set -e` has no effect inside of a function that is the command.
step() { record_step "$1" with_time_limit "$@"; }

# As `step`, in this shell and without a time limit.
record_step() {
    local name=$1 begun=$SECONDS result=ok
    shift
    echo "=== $name"
    "$@" || { result=FAILED failed_steps=$((failed_steps + 1)); }
    printf '%s  %-6s  %s\n' "$(minutes_and_seconds $((SECONDS - begun)))" $result "$name" |
        tee -a "$QUEEN_STEP_LIST" | sed 's/^/=== /'
}

# A step without which the others make no sense.
required_step() {
    local failed_before=$failed_steps
    step "$@"
    if [ $failed_steps != "$failed_before" ]; then finish_steps; fi
}

# skipped_step NAME REASON
skipped_step() {
    echo "SKIPPED: $1: $2"
    printf '%6s  %-6s  %s: %s\n' - skip "$1" "$2" >>"$QUEEN_STEP_LIST"
}

# Runs a command that has steps of its own.
nested_steps() { "$@" || failed_steps=$((failed_steps + 1)); }

print_steps() {
    if [ -z "${QUEEN_BUDGETS:-}" ]; then
        printf '\nmin:ss  result  step\n'
        cat "$QUEEN_STEP_LIST"
        return
    fi
    printf '\nmin:ss  budget  result  step\n'
    awk '
        function seconds(time, parts) { split(time, parts, ":"); return 60 * parts[1] + parts[2] }
        function take_word(word) { word = $1; sub(/^ *[^ ]+ +/, ""); return word }
        FILENAME == ARGV[1] { if (/^ *[0-9]/) { time = take_word(); budgets[$0] = time }; next }
        {
            time = take_word(); result = take_word(); budget = ($0 in budgets) ? budgets[$0] : "none"
            is_over = budget != "none" && seconds(time) > seconds(budget)
            printf "%6s  %6s  %-6s  %s%s\n", time, budget, result, $0, is_over ? "  (over budget)" : ""
        }' "$QUEEN_BUDGETS" "$QUEEN_STEP_LIST"
}

print_checks_not_run() {
    if [ ! -s "$QUEEN_NOT_RUN_LIST" ]; then return; fi
    printf '\nThese checks have not run, although their steps and tests count as passed:\n'
    sort -u "$QUEEN_NOT_RUN_LIST"
}

# Exits, with status 1 if a step has failed. Then it also prints the variable `hint_after_failure`.
finish_steps() {
    local result=ok
    if [ $failed_steps != 0 ]; then result=FAILED; fi
    if [ $owns_step_list = yes ]; then
        printf '%s  %-6s  in all\n' "$(minutes_and_seconds $SECONDS)" $result >>"$QUEEN_STEP_LIST"
        print_steps
        print_checks_not_run
        rm "$QUEEN_STEP_LIST" "$QUEEN_NOT_RUN_LIST"
    fi
    if [ $failed_steps != 0 ] && [ -n "${hint_after_failure:-}" ]; then echo "$hint_after_failure"; fi
    exit $((failed_steps != 0))
}
