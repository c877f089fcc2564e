# shellcheck shell=bash
# Follows the plan of .ci/run, which leaves out the parts of .ci/inputs.toml that have passed. Without a plan, everything runs.
# Source it in the workspace's folder. `part_step` needs steps.sh.
# QUEEN_PLAN   the folder that `.ci/passed.py plan` has filled

# is_due PART
is_due() { [ -z "${QUEEN_PLAN:-}" ] || [ ! -e "$QUEEN_PLAN/skip/${1/\//.}" ]; }

# cases_of LAYER: prints the names of the layer's cases that are parts of their own.
cases_of() { sed -nE "s|^\"$1/(.*)\" = .*|\1|p" .ci/inputs.toml; }

# passed_cases_of LAYER
passed_cases_of() {
    local name
    for name in $(cases_of "$1"); do is_due "$1/$name" || echo "$name"; done
}

# is_due_with_cases PART
is_due_with_cases() { is_due "$1" || [ "$(cases_of "$1")" != "$(passed_cases_of "$1")" ]; }

# Prints a value that changes whenever a checkout installs the extension into the PostgreSQL of PG_CONFIG.
installation() { stat --format='%i %z' "$("${PG_CONFIG:-$(scripts/pg-config.sh)}" --pkglibdir)/queen.so"; }

# run_and_record PART COMMAND...
# QUEEN_INSTALLATION   what `installation` has printed, if the command depends on that
run_and_record() {
    local part
    "${@:2}" || return
    if [ -z "${QUEEN_PLAN:-}" ]; then return; fi
    if [ -n "${QUEEN_INSTALLATION:-}" ] && [ "$QUEEN_INSTALLATION" != "$(installation)" ]; then
        echo "the part \"$1\" will run again, because another run has installed its own extension meanwhile"
        return
    fi
    while read -r part; do
        if is_due "$part"; then python3 .ci/passed.py record "$QUEEN_PLAN" "$part" || return; fi
    done < <(echo "$1" && cases_of "$1" | sed "s|^|$1/|")
}

# For a failure that shows only after the parts have passed.
forget_this_run() { if [ -n "${QUEEN_PLAN:-}" ]; then python3 .ci/passed.py forget "$QUEEN_PLAN"; fi; }

# say_why_skipped PART NAME
say_why_skipped() { skipped_step "$2" "$(<"$QUEEN_PLAN/skip/${1/\//.}")"; }

# part_step PART NAME COMMAND...: as `step`, unless the part has passed.
part_step() {
    local name
    if ! is_due_with_cases "$1"; then
        say_why_skipped "$1" "$2"
        return
    fi
    for name in $(passed_cases_of "$1"); do say_why_skipped "$1/$name" "$2, cases of $name"; done
    step "$2" run_and_record "$1" "${@:3}"
}
