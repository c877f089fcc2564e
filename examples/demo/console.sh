# run.sh sources this file. It fills the shop with messages, and shows the web console of the sidecar that http.sh has
# started. In a terminal, the console stays open until Ctrl+C.

heading "The web console shows current problems"
sql -f "$root/examples/demo/shop.sql" >/dev/null
request GET /api/v1/dlq/failures
expect "dead letters of two kinds" 2 "$(field '{total}')"
request GET /api/v1/jobs/counts
expect "scheduled, running and retrying jobs" "8 1 3" "$(field '{scheduled}') $(field '{running}') $(field '{retrying}')"
page=$(curl -sS --noproxy '*' --max-time 20 "$url/console/")
expect "the page answers" "<title>queen</title>" "$(grep -o '<title>.*</title>' <<<"$page")"
summary

if [ -t 0 ] && [ -t 1 ]; then
    plan=$(sql -At -c "SELECT plan_id FROM queen.replay_plan")
    cat <<TEXT

${bold}Open the web console: $url/$plain
   The shop goes on working until you press Ctrl+C here. Some things to try:
   - Orders without an address fail. Open their failure, and plan a replay.
   - Under Jobs, see why sync_customer is retrying, run it now, and look at what runs tonight.
   - Under Jobs and Flows, watch the statements being sent. The last job of the other flow has a result.
   - Enter customer-7@example.com into the search field, to see where that statement is.
   - bob wants to replay refunds, which needs the approval of another person. Give it in a second terminal:
     $bin/psql -h $folder -p 6432 -U postgres -c "SELECT queen.dlq_approve('$plan')->'state'"
TEXT
    sql <<<'SELECT shop_traffic() \watch 1' >/dev/null
fi
