# Source this file after cluster.sh. Its functions start and stop the sidecar, queen's HTTP server, for such a cluster.
# It connects through the cluster's socket, with a login that has only the role queen_sidecar.

profile=${QUEEN_PROFILE:-release}

# Beside an extension with the profile `quick`, the sidecar is that of the tests, which then need not compile it again.
sidecar_profile=${profile/#quick/dev}

build_sidecar() (
    cd "$root"
    if [ "$sidecar_profile" != dev ]; then exec "${CARGO:-cargo}" build --profile "$sidecar_profile" -p queen-sidecar; fi
    source scripts/test-layers.sh
    # Dependencies get the features that they have in the tests only if a test program is built. This is the smallest.
    build_layers fuzz_smoke
)

# sidecar_program: prints the path of the program that build_sidecar makes.
sidecar_program() { printf '%s\n' "${CARGO_TARGET_DIR:-$root/target}/${sidecar_profile/#dev/debug}/queen"; }

# sidecar_pid FOLDER: prints the process id of the running sidecar, or nothing.
sidecar_pid() {
    local pid
    pid=$(server cat "$1/queen.pid" 2>/dev/null) || return 0
    # The process id may belong to another process by now, so check its program.
    case $(tr '\0' ' ' 2>/dev/null <"/proc/$pid/cmdline" || true) in
    "$1/queen serve"*) printf '%s\n' "$pid" ;;
    esac
}

# start_sidecar FOLDER PGPORT DATABASE PORT: prints the URL. PORT 0 selects a free port.
start_sidecar() {
    local folder=$1 pgport=$2 database=$3 port=$4 began=$SECONDS address
    # Run a copy, because the owner of the cluster may not be allowed to read the checkout.
    server sh -c 'cat > "$1/queen.new" && chmod 755 "$1/queen.new" && mv "$1/queen.new" "$1/queen"' sh "$folder" \
        <"$(sidecar_program)"
    "$bin/psql" -Xq -h "$folder" -p "$pgport" -U postgres -d "$database" -v ON_ERROR_STOP=1 >/dev/null <<'SQL'
SELECT 'CREATE ROLE queen_http LOGIN' WHERE to_regrole('queen_http') IS NULL \gexec
SET client_min_messages = warning;
GRANT queen_sidecar TO queen_http;
SQL
    server sh -c 'cd "$1" && { [ ! -e queen.log ] || mv queen.log queen.log.1; }; mkdir -p buffer; : > queen.log' \
        sh "$folder"
    server env DATABASE_URL="host='$folder' port=$pgport user=queen_http dbname=$database" \
        QUEEN_BIND_ADDR=127.0.0.1 PORT="$port" FILE_BUFFER_DIR="$folder/buffer" QUEEN_LOG_FORMAT=json \
        setsid -f sh -c 'echo $$ > "$1/queen.pid"; exec "$1/queen" serve </dev/null >/dev/null 2>>"$1/queen.log"' \
        sh "$folder" </dev/null >/dev/null 2>&1
    until address=$(server sed -n 's/.*"message":"listening","address":"\([^"]*\)".*/\1/p' "$folder/queen.log") &&
        [ -n "$address" ] && curl -fsS --noproxy '*' -o /dev/null "http://$address/health" 2>/dev/null; do
        if [ $((SECONDS - began)) -ge 2 ] && [ -z "$(sidecar_pid "$folder")" ] || [ $((SECONDS - began)) -ge 30 ]; then
            echo "the sidecar does not start:" >&2
            server tail -n 20 "$folder/queen.log" >&2
            return 1
        fi
        sleep 0.1
    done
    printf 'http://%s\n' "$address"
}

# stop_sidecar FOLDER: the sidecar finishes requests in progress first.
stop_sidecar() {
    local pid began=$SECONDS
    pid=$(sidecar_pid "$1")
    [ -n "$pid" ] || return 0
    server kill -TERM "$pid"
    while [ -n "$(sidecar_pid "$1")" ]; do
        if [ $((SECONDS - began)) -ge 40 ]; then
            echo "the sidecar (process $pid) does not end" >&2
            return 1
        fi
        sleep 0.1
    done
    server rm -f "$1/queen.pid"
}
