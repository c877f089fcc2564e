# run.sh sources this file. Its functions show the steps of the demo. They need the function `sql`, which runs psql.

if [ -t 1 ] && [ -z "${NO_COLOR:-}" ]; then
    bold=$'\e[1m' dim=$'\e[2m' green=$'\e[32m' red=$'\e[31m' plain=$'\e[0m'
else
    bold='' dim='' green='' red='' plain=''
fi
steps=0 checks=0 took=''

heading() {
    steps=$((steps + 1))
    printf '\n%s%d. %s%s\n' "$bold" "$steps" "$1" "$plain"
}

say() { printf '   %s\n' "$1"; }

# run [quiet]: runs the SQL on stdin, and shows it and its result. With `quiet`, hides the result. The next check shows
# the time of all SQL since the last check.
run() {
    local text output
    text=$(cat)
    printf '%s%s%s\n' "$dim" "$(sed 's/^/   /' <<<"$text")" "$plain"
    output=$(sql -P footer=off -P null=- <<<"\\timing on
$text" 2>&1) || failed "$output"
    took=$(awk -v ms="${took:-0}" '/^Time: / { ms += $2 } END { printf "%.1f", ms }' <<<"$output")
    [ "${1:-}" = quiet ] || rows <<<"$(grep -v '^Time: ' <<<"$output" || true)"
}

# repeat SQL: runs SQL that was shown before, and shows only its rows.
repeat() {
    local output
    output=$(sql -t -P null=- -c "$1" 2>&1) || failed "$output"
    rows <<<"$output"
}

# rows: shows psql's tables without their lines.
rows() { sed -E '/^[-+]*$/d; s/^/     /' | sed 's/ *$//'; }

# check TEXT EXPECTED SQL: fails unless SQL returns EXPECTED.
check() {
    local got
    got=$(sql -At -c "$3" 2>&1) || failed "$got"
    [ "$got" = "$2" ] || failed "$1: expected '$2', got '$got'"
    passed "$1"
}

# await TEXT EXPECTED SQL: like check, but repeats SQL for up to ten seconds.
await() {
    local got='' began=$SECONDS
    until got=$(sql -At -c "$3" 2>&1) && [ "$got" = "$2" ]; do
        [ $((SECONDS - began)) -lt 10 ] || failed "$1: expected '$2', got '$got'"
        sleep 0.2
    done
    passed "$1"
}

passed() {
    checks=$((checks + 1))
    printf '   %s✓ %s%s' "$green" "$1" "$plain"
    if [ -n "$took" ]; then printf '%s (%s ms)%s' "$dim" "$took" "$plain"; fi
    printf '\n'
    took=''
}

failed() {
    printf '   %s✗ %s%s\n' "$red" "$1" "$plain" >&2
    exit 1
}

summary() { printf '\n%s%d checks passed.%s\n' "$bold" "$checks" "$plain"; }
