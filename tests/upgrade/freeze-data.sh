#!/bin/bash
# Writes what this version stores into a release's folder: a dump with its expected content, the SQL surface, and a push
# buffer of the sidecar. Uses the installed extension. `cargo xtask release` calls it.
#   freeze-data.sh FOLDER
set -euo pipefail
frozen=$(realpath "${1:?usage: freeze-data.sh FOLDER}")
cd "$(dirname "$0")/../.."
source scripts/cluster.sh
QUEEN_PROFILE=dev source scripts/sidecar.sh

make --silent python-packages
build_sidecar

folder=$(server mktemp -d /tmp/queen-freeze-XXXXXX)
clean_up() {
    stop_sidecar "$folder"
    if is_up "$folder"; then stop_cluster "$folder"; fi
    rm -rf "$folder"
}
trap clean_up EXIT
new_cluster "$folder" unused
start_cluster "$folder" listen_addresses= port=6432 fsync=off queen.background_worker=off
connection=(-h "$folder" -p 6432 -U postgres)
"$bin/psql" -Xq "${connection[@]}" -c 'CREATE DATABASE shop' -c 'CREATE EXTENSION queen'

# data_set DATABASE COMMAND ARGUMENT...
data_set() { target/python/bin/python -B tests/upgrade/check.py "${@:2}" --dsn "host=$folder port=6432 user=postgres dbname=$1"; }

data_set postgres surface >"$frozen/surface.json"
data_set shop fill --freeze --expect "$frozen/expect.json"
"$bin/pg_dump" "${connection[@]}" shop | gzip -9n >"$frozen/dump.sql.gz"
data_set shop check --expect "$frozen/expect.json"

# Without this right, the sidecar cannot know whether another tenant's queue is encrypted, and refuses to buffer its pushes.
"$bin/psql" -Xq "${connection[@]}" -c 'CREATE ROLE queen_http LOGIN' -c 'GRANT SET ON PARAMETER queen.tenant TO queen_http'
# tests/http/released_buffers.rs expects these pushes.
url=$(QUEEN_TENANCY_HEADER=1 QUEEN_KV_TRUSTED_PROXY=1 start_sidecar "$folder" 6432 postgres 0)
# post PATH BODY [OPTION_OF_CURL...]
post() { curl -fsS --noproxy '*' -o /dev/null -H 'content-type: application/json' "$url/api/v1/$1" -d "${@:2}"; }
post system/maintenance '{"enabled": true}'
post push '{"items": [{"queue": "q", "payload": 1}, {"queue": "q", "payload": 2}]}'
post push '{"items": [{"queue": "q", "payload": 3}]}' -H 'x-queen-tenant: bbbbbbbb-0000-4000-8000-00000000000b'
post push '{"items": [{"queue": "q", "payload": 4}]}'
post push '{"items": [{"queue": "q", "partition": "eu", "transactionId": "order-5", "payload": {"text": "größe \"🐝\""}}]}'
server kill -KILL "$(sidecar_pid "$folder")"
server tar -cz --owner=0 --group=0 --numeric-owner -C "$folder/buffer" . >"$frozen/push-buffer.tar.gz"
