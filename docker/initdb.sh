#!/bin/sh
# The entry point of the official image runs this once for a new volume. It creates the extension in POSTGRES_DB, and in
# template1 for the databases that are created later, such as those of tests.
# QUEEN_CREATE_EXTENSION=no    leaves that to you, or to a dump
# QUEEN_HTTP_PASSWORD(_FILE)   if set, creates the sidecar's login queen_http
set -eu

sql() { PGHOST='' PGHOSTADDR='' psql -XqAt -v ON_ERROR_STOP=1 --no-password --username "$POSTGRES_USER"; }

case ${QUEEN_CREATE_EXTENSION:-yes} in
yes | true | on | 1) ;;
no | false | off | 0) exit 0 ;;
*)
    echo "QUEEN_CREATE_EXTENSION is \"$QUEEN_CREATE_EXTENSION\", but must be yes or no" >&2
    exit 1
    ;;
esac
# A failure would keep the user's own scripts from running.
encoding=$(echo 'SHOW server_encoding' | PGDATABASE=template1 sql)
if [ "$encoding" != UTF8 ]; then
    echo "WARNING: the extension queen is not created, because it needs the encoding UTF8, not $encoding" >&2
    exit 0
fi

# The names are in PGDATABASE, because psql reads an argument such as `a=b` as a connection string.
for PGDATABASE in template1 "$POSTGRES_DB"; do
    export PGDATABASE
    echo 'CREATE EXTENSION IF NOT EXISTS queen' | sql
done

if [ -n "${QUEEN_HTTP_PASSWORD_FILE:-}" ]; then
    QUEEN_HTTP_PASSWORD=$(cat "$QUEEN_HTTP_PASSWORD_FILE")
    export QUEEN_HTTP_PASSWORD
fi
if [ -n "${QUEEN_HTTP_PASSWORD:-}" ]; then
    sql <<'SQL'
\getenv password QUEEN_HTTP_PASSWORD
CREATE ROLE queen_http LOGIN PASSWORD :'password' IN ROLE queen_sidecar;
SQL
fi
