#!/bin/bash
# Builds and installs the extension, starts a PostgreSQL cluster with it in the background, and then does the same for the
# sidecar. If they are running, restarts them only if their port or program has changed. Updates databases with an older
# extension.
# QUEEN_PGPORT      PostgreSQL's port on 127.0.0.1 (default: 6542)
# QUEEN_HTTP_PORT   the sidecar's port on 127.0.0.1 (default: 6632)
# QUEEN_DATA        folder of the cluster (default: below /var/tmp)
set -euo pipefail
source "$(dirname "$0")/cluster.sh"
source "$(dirname "$0")/sidecar.sh"
source "$(dirname "$0")/build.sh"
source "$(dirname "$0")/up-folder.sh"

port=${QUEEN_PGPORT:-6542}
http_port=${QUEEN_HTTP_PORT:-6632}

install_extension
build=$(sha256sum <"$("$PG_CONFIG" --pkglibdir)/queen.so")

private_folder "$folder"
if ! server test -e "$folder/data/PG_VERSION"; then
    new_cluster "$folder" "$(od -An -N16 -tx1 /dev/urandom | tr -d ' \n')"
fi
{ mkdir -p "$root/target" && ln -sfn "$folder" "$root/target/cluster"; } 2>/dev/null || true

# require_free_port PORT VARIABLE: call this before anything is stopped.
require_free_port() {
    (exec 3<>"/dev/tcp/127.0.0.1/$1") 2>/dev/null || return 0
    echo "port $1 is in use; choose another one with $2=PORT. Nothing was started or stopped." >&2
    exit 1
}
running_port=$(is_up "$folder" && server cut -d ' ' -f 1 "$folder/started" || true)
if [ "$running_port" != "$port" ]; then require_free_port "$port" QUEEN_PGPORT; fi
running_http_port=$([ -z "$(sidecar_pid "$folder")" ] || server cut -d ' ' -f 1 "$folder/started-http" 2>/dev/null || true)
if [ "$running_http_port" != "$http_port" ]; then require_free_port "$http_port" QUEEN_HTTP_PORT; fi

if is_up "$folder" && [ "$(server cat "$folder/started")" != "$port $build" ]; then
    echo "restarting PostgreSQL, because its port or the extension has changed"
    stop_sidecar "$folder"
    stop_cluster "$folder"
fi
# Create an encryption key, so that the option `encryptionEnabled` works.
server sh -c 'umask 077; [ -e "$1/keys" ] || echo "first:$(od -An -N32 -tx1 /dev/urandom | tr -d " \n")" > "$1/keys"' sh "$folder"
if ! is_up "$folder"; then
    start_cluster "$folder" "port=$port" "listen_addresses=127.0.0.1" "queen.encryption_key_file=$folder/keys"
    server sh -c 'printf %s "$2" > "$1/started"' sh "$folder" "$port $build"
fi

psql=("$bin/psql" -XqAt -h "$folder" -p "$port" -U postgres -v ON_ERROR_STOP=1)
if [ -z "$("${psql[@]}" -d postgres -c "SELECT 1 FROM pg_database WHERE datname = 'queen'")" ]; then
    "${psql[@]}" -d postgres -c "CREATE DATABASE queen"
fi
"${psql[@]}" -d queen -c "SET client_min_messages = warning; CREATE EXTENSION IF NOT EXISTS queen"
PSQL=$bin/psql "$root/scripts/update-databases.sh" -h "$folder" -p "$port" -U postgres

url="postgresql://postgres:$(server cat "$folder/password")@127.0.0.1:$port/queen"
printf '\nPostgreSQL runs with queen. Connect in another terminal:\n\n    psql "%s"\n\n' "$url"
echo "Now building the sidecar, which serves HTTP and the web console. SQL does not need it; Ctrl+C skips it."
finish_sidecar

wanted="$http_port $port $(sha256sum <"$(sidecar_program)")"
if [ -n "$(sidecar_pid "$folder")" ] && [ "$(server cat "$folder/started-http" 2>/dev/null)" != "$wanted" ]; then
    echo "restarting the sidecar, because a port or its program has changed"
    stop_sidecar "$folder"
fi
if [ -z "$(sidecar_pid "$folder")" ]; then
    start_sidecar "$folder" "$port" queen "$http_port" >/dev/null
    server sh -c 'printf %s "$2" > "$1/started-http"' sh "$folder" "$wanted"
fi

echo
echo "PostgreSQL and the sidecar are running; 'make down' stops them. Their data and logs are in $folder"
if [ "$profile" != release ]; then echo "This build is not the one to measure: for that, run 'make up PROFILE=release'."; fi
echo "The web console is at http://127.0.0.1:$http_port/"
echo "QUEEN_URL=http://127.0.0.1:$http_port"
echo "DATABASE_URL=$url"
printf '\nNext, connect, and follow docs/tutorial.md:\n\npsql "%s"\n' "$url"
