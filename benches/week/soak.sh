#!/bin/bash
# Runs single jobs at a high rate with a minute of retention (see README.md), in a cluster that is removed at the end.
# SOAK_MINUTES (default: 30) is a multiple of 3. SOAK_RATE is the number of jobs a second (default: 3000).
set -euo pipefail
# shellcheck source=scripts/cluster.sh
source "$(dirname "$0")/../../scripts/cluster.sh"

minutes=${SOAK_MINUTES:-30}
folder=$(server mktemp -d /var/tmp/queen-soak-XXXXXX)
finish() {
    if is_up "$folder"; then stop_cluster "$folder" immediate; fi
    wait
    rm -rf "$folder"
}
trap finish EXIT
new_cluster "$folder" "$(od -An -N16 -tx1 /dev/urandom | tr -d ' \n')"
start_cluster "$folder" listen_addresses= port=6432 shared_buffers=512MB
export PGHOST=$folder PGPORT=6432 PGUSER=postgres
sql() { "$bin/psql" -Xq -v ON_ERROR_STOP=1 "$@"; }
load() { "$bin/pgbench" -n -M prepared -T $((minutes * 60 + 2)) -f - "$@" | grep '^tps'; }
sql -o /dev/null <"$root/benches/week/soak/setup.sql"

SECONDS=0
load -c 16 -R "${SOAK_RATE:-3000}" <<<'CALL produce();' &
producers=$!
load -c 4 <<<"SELECT consume() AS taken \\gset
\\if :taken < 50
\\sleep 50 ms
CALL queen.wait('jobs', NULL, 1000);
\\endif" >/dev/null &
consumers=$!
for minute in $(seq "$minutes"); do
    sleep $((minute * 60 - SECONDS))
    sql -c 'CALL operate()'
    if [ $((minute * 3 % minutes)) = 0 ]; then sql -c "CALL take_sample($((minute * 3 / minutes)))"; fi
done
wait $producers
wait $consumers

left='SELECT (SELECT count(*) FROM queen.timers) + pending + processing FROM queen.consumer_groups'
for _ in $(seq 600); do
    if [ "$(sql -At -c "$left")" = 0 ]; then break; fi
    sql -o /dev/null -c 'SELECT consume() FROM generate_series(1, 100)' -c 'SELECT pg_sleep(0.1)'
done
sql -c 'CALL operate()' -f - <"$root/benches/week/soak/report.sql"
