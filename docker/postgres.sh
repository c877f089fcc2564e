#!/bin/sh
# Entry point of the PostgreSQL image. A new volume gets a cluster with the database `queen`, the extension, and the login
# queen_http of the HTTP server. Both passwords are required then: POSTGRES_PASSWORD(_FILE), QUEEN_HTTP_PASSWORD(_FILE).
# Options go to the server, with or without `postgres` before them: `-c max_connections=200`. Any other command is run.
set -eu

case ${1:--} in
postgres) shift ;;
-*) ;;
*) exec "$@" ;;
esac
# A mounted folder often has a mode that PostgreSQL refuses. Only its owner can change that.
mkdir -p "$PGDATA"
if [ -O "$PGDATA" ] && [ -n "$(find "$PGDATA/" -maxdepth 0 -perm /027)" ]; then chmod 00700 "$PGDATA"; fi

secret() { # secret NAME: its value, or that of the file which NAME_FILE names
    eval "value=\${$1:-} file=\${$1_FILE:-}"
    # shellcheck disable=SC2154 # set by eval
    if [ -n "$file" ]; then value=$(cat "$file"); fi
    if [ -z "$value" ]; then
        echo "a new volume needs $1 or $1_FILE" >&2
        exit 1
    fi
    printf '%s' "$value"
}

if [ ! -s "$PGDATA/PG_VERSION" ]; then
    superuser=$(secret POSTGRES_PASSWORD)
    http=$(secret QUEEN_HTTP_PASSWORD)
    # Made beside and renamed: an interrupted start leaves no half cluster that the next one would take.
    new=$PGDATA/new
    rm -rf "$new"
    printf '%s\n' "$superuser" >/tmp/password
    initdb -D "$new" -U postgres --pwfile=/tmp/password --auth-local=trust --auth-host=scram-sha-256 -E UTF8 --locale=C.UTF-8
    rm /tmp/password
    cat >>"$new/postgresql.conf" <<CONF
listen_addresses = '*'
shared_preload_libraries = 'queen'
tcp_keepalives_idle = 30
tcp_keepalives_interval = 10
tcp_keepalives_count = 3
CONF
    echo 'host all all all scram-sha-256' >>"$new/pg_hba.conf"
    pg_ctl -D "$new" -w -o "-c listen_addresses='' -c unix_socket_directories=/tmp" start
    psql -X -h /tmp -U postgres -v ON_ERROR_STOP=1 -v password="$http" <<'SQL'
CREATE DATABASE queen;
\connect queen
CREATE EXTENSION queen;
CREATE ROLE queen_http LOGIN PASSWORD :'password';
GRANT queen_sidecar TO queen_http;
SQL
    pg_ctl -D "$new" -w stop
    for part in "$new"/*; do
        if [ "${part##*/}" != PG_VERSION ]; then mv "$part" "$PGDATA/"; fi
    done
    mv "$new/PG_VERSION" "$PGDATA/"
    rmdir "$new"
fi

# Update the databases of a volume that another version has used, before any client can connect. A standby gets the
# update from its primary.
version=$(sed -n "s/^default_version = '\(.*\)'/\1/p" "$(pg_config --sharedir)/extension/queen.control")
if [ "$(cat "$PGDATA/queen-version" 2>/dev/null)" != "$version" ] && [ ! -e "$PGDATA/standby.signal" ] &&
    [ ! -e "$PGDATA/recovery.signal" ]; then
    # Without a network, no standby can confirm a commit.
    postgres -D "$PGDATA" "$@" -c listen_addresses= -c unix_socket_directories=/tmp -c port=5432 -c synchronous_commit=local &
    server=$!
    until pg_isready -q -h /tmp -p 5432; do
        kill -0 "$server"
        sleep 0.2
    done
    if queen-update-databases -h /tmp -p 5432 -U postgres; then echo "$version" >"$PGDATA/queen-version"; fi
    kill -INT "$server"
    wait "$server"
fi
exec postgres -D "$PGDATA" "$@"
