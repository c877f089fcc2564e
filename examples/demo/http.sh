# run.sh sources this file. It shows the same steps over HTTP, with curl.

# request METHOD PATH [BODY]: sends a request, shows it and its response, and sets $status and $response.
request() {
    local shown="curl -X $1 \$QUEEN_URL'$2'" arguments=(-sS --noproxy '*' --max-time 20 -X "$1" -w '\n%{http_code} %{time_total}')
    if [ $# -gt 2 ]; then
        shown+=" -d '$3'"
        arguments+=(-d "$3")
    fi
    printf '%s   %s%s\n' "$dim" "$shown" "$plain"
    response=$(curl "${arguments[@]}" "$url$2" 2>&1) || failed "$response"
    status=${response##*$'\n'}
    took=$(awk -v s="${status#* }" 'BEGIN { printf "%.1f", s * 1000 }')
    status=${status%% *} response=${response%$'\n'*}
    if [ ${#response} -gt 250 ]; then printf '     %s %s…\n' "$status" "${response:0:250}"; else printf '     %s %s\n' "$status" "$response"; fi
}

# field PATH: prints a value of the JSON response. PATH is an array such as {messages,0,data}.
field() { sql -At -v body="$response" -v path="$1" <<<"SELECT :'body'::jsonb #>> :'path'"; }

# expect TEXT EXPECTED ACTUAL: a check with the name TEXT.
expect() {
    [ "$3" = "$2" ] || failed "$1: expected '$2', got '$3'"
    passed "$1"
}

# acknowledge STATUS [ERROR]: acknowledges the message of the last pop.
acknowledge() {
    local key body='{'
    for key in transactionId partitionId leaseId consumerGroup; do
        body+="\"$key\":\"$(field "{messages,0,$key}")\","
    done
    request POST /api/v1/ack "$body\"status\":\"$1\"${2:+,\"error\":\"$2\"}}"
}

url=$(start_sidecar "$folder" 6432 postgres 0)
say ""
say "The sidecar is queen's HTTP server, a separate program. Its login may only call queen's functions."
say "QUEEN_URL=$url"

heading "Over HTTP: push"
request POST /api/v1/configure '{"queue":"mails","options":{"retryLimit":0}}' >/dev/null
request POST /api/v1/push '{"items":[{"queue":"mails","partition":"ada","transactionId":"mail-1","payload":{"subject":"Hello"}}]}'
expect "201: it is committed" "201 queued" "$status $(field '{0,status}')"
check "SQL sees the message" mail-1 "SELECT transaction_id FROM queen.messages('mails')"
request POST /api/v1/push '{"items":[{"queue":"mails","partition":"ada","transactionId":"mail-1","payload":{"subject":"Hello"}}]}'
expect "the same push again stores no second message" "201 duplicate" "$status $(field '{0,status}')"

heading "Over HTTP: pop and acknowledge"
request GET '/api/v1/pop/queue/mails?consumerGroup=smtp&subscriptionMode=all'
expect "one message" "mail-1 1" "$(field '{messages,0,transactionId}') $(field '{messages,0,deliveryAttempt}')"
acknowledge completed
expect "acknowledged, and the lease is released" "true true" "$(field '{0,success}') $(field '{0,leaseReleased}')"
request GET '/api/v1/pop/queue/mails?consumerGroup=smtp'
expect "204: no more messages" 204 "$status"

heading "Over HTTP: a message that fails becomes a dead letter"
request POST /api/v1/push '{"items":[{"queue":"mails","partition":"bob","transactionId":"mail-2","payload":{"subject":"?"}}]}'
request GET '/api/v1/pop/queue/mails?consumerGroup=smtp'
acknowledge failed 'no such mailbox'
expect "a dead letter at once, because its queue has no retries" "true" "$(field '{0,dlq}')"
request GET '/api/v1/dlq?queue=mails'
expect "the dead letter has the error" "mail-2 no such mailbox" \
    "$(field '{messages,0,transactionId}') $(field '{messages,0,errorMessage}')"
request POST "/api/v1/messages/$(field '{messages,0,partitionId}')/mail-2/retry"
expect "the message is back in its queue" "200 moved" "$status $(field '{result}')"
request GET '/api/v1/pop/queue/mails?consumerGroup=smtp'
acknowledge completed
expect "delivered this time" true "$(field '{0,success}')"

heading "Over HTTP: a push in SQL wakes a waiting pop"
waited=$(mktemp)
say "curl \$QUEEN_URL'/api/v1/pop/queue/mails?consumerGroup=smtp&wait=true&timeout=15000' &"
curl -sS --noproxy '*' --max-time 20 -o "$waited" -w '%{time_total}' \
    "$url/api/v1/pop/queue/mails?consumerGroup=smtp&wait=true&timeout=15000" >"$waited.time" &
waiting=$!
sleep 0.5
kill -0 "$waiting" 2>/dev/null || failed "the pop did not wait: $(cat "$waited")"
check "the pop waits, and uses no database connection meanwhile" 0 \
    "SELECT count(*) FROM pg_stat_activity WHERE usename = 'queen_http' AND state = 'active' AND query LIKE '%pop%'"
run quiet <<'SQL'
BEGIN;
INSERT INTO shop_order VALUES (8, 'ada', 100);
SELECT queen.push('mails', '{"subject": "Your order 8"}', 'ada', 'mail-3');
COMMIT;
SQL
wait "$waiting"
response=$(cat "$waited") took=''
printf '     after %s s: %s…\n' "$(cat "$waited.time")" "${response:0:250}"
rm -f "$waited" "$waited.time"
expect "the pop returned after the commit" mail-3 "$(field '{messages,0,transactionId}')"
acknowledge completed
