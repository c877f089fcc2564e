#!/bin/sh
# Measures the time from the end of a small flow's member to its last job, beside 20,000 flows that wait: half for tomorrow, and half in a backlog.
# Usage: DATABASE_URL=… benches/waiting-flows.sh [FLOWS]. It needs psql, and uses queues of its own.
set -eu
: "${DATABASE_URL:?set it to a database with queen; make up prints one}"
queue=bench.flows.$$
sql() { psql -XqAt -v ON_ERROR_STOP=1 -d "$DATABASE_URL" "$@"; }
finish() { sql -c "SELECT FROM unnest('{.last,.waiting,\"\"}'::text[]) s, queen.drop_queue('$queue' || s)"; }
trap finish EXIT
trap 'exit 1' INT TERM

measure() {
    for _ in 1 2 3 4 5 6 7 8 9 10 11; do
        sql <<END
SELECT queen.push_to_flow(f, '$queue', '1'), queen.seal_flow(f) FROM queen.open_flow('$queue', '1') f \\gset
SELECT pg_sleep(0.5) \\gset
SELECT clock_timestamp() AS ended FROM queen.pop('$queue', auto_ack => true) \\gset
CALL queen.wait('$queue', NULL, 120000) \\gset
SELECT round(extract(epoch FROM clock_timestamp() - :'ended'), 3) FROM queen.pop('$queue', auto_ack => true);
END
    done | sort -n | awk -v name="$1" '{ t[NR] = $1 } END { print name ": median " t[6] " s, longest " t[NR] " s of " NR }'
}

measure alone
sql -c "SET synchronous_commit = off" -c "SELECT FROM queen.pop('$queue.waiting')" -c "DO \$\$ BEGIN FOR n IN 1..${1:-20000} LOOP
    PERFORM queen.push_to_flow(f, '$queue.waiting', '1', delay => CASE n % 2 WHEN 0 THEN interval '1 day' END), queen.seal_flow(f)
       FROM queen.open_flow('$queue.last', '1') f;
    COMMIT;
END LOOP; END \$\$"
measure "right after the others were opened"
sleep 60
measure "a minute later"
