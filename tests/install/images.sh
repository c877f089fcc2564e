#!/bin/bash
# Runs the scripts of the container images without Docker, in a Debian 12 that debootstrap makes in target/debian. The
# official image is not available there, so this script takes the steps of its entry point itself.
# Needs root, and the files of `make package package-libraries` for Debian's PostgreSQL 15.
# shellcheck disable=SC2317 # `step` calls the functions
set -euo pipefail
cd "$(dirname "$0")/../.."
source scripts/missing.sh

if [ "$(id -u)" != 0 ]; then skip_check "the test of the images needs root"; fi
# Mounts, processes and the network of this namespace end with the script.
if [ "${1:-}" != --isolated ]; then
    base=target/debian
    if [ ! -e $base/.complete ]; then
        scripts/prerequisites.sh debootstrap
        rm -rf $base
        debootstrap --variant=minbase --include=postgresql-common,python3 bookworm $base >target/debootstrap.log
        echo 'create_main_cluster = false' >$base/etc/postgresql-common/createcluster.conf
        chroot $base env DEBIAN_FRONTEND=noninteractive sh -c \
            'apt-get update && apt-get install -y --no-install-recommends postgresql-15' >>target/debootstrap.log 2>&1
        touch $base/.complete
    fi
    rm -rf target/image
    cp -a $base target/image
    trap 'rm -rf target/image' EXIT
    packages=${CARGO_TARGET_DIR:-target}/package
    version=$(scripts/version.sh)
    mkdir target/image/src
    cp -R docker examples/django "$packages/postgresql-15-queen_$version"_*.deb \
        "$packages/queen-$version"-pg15-*.tar.gz target/image/src
    target/python/bin/pip install --quiet --disable-pip-version-check --target target/image/src/python \
        --python-version 3.11 --only-binary :all: "$packages/queen_jobs-$version-py3-none-any.whl[django]" 'psycopg[binary]'
    unshare --mount-proc --pid --net --fork --kill-child tests/install/images.sh --isolated
    exit
fi

source scripts/steps.sh
image=target/image
mount --bind "$image" "$image"
mount -t proc proc "$image/proc"
mount -t tmpfs -o mode=1777 tmpfs "$image/dev/shm"
ip link set lo up

variables=(DEBIAN_FRONTEND=noninteractive PG_MAJOR=15 PATH=/usr/lib/postgresql/15/bin:/usr/sbin:/usr/bin:/sbin:/bin LC_ALL=C.UTF-8)
as_root() { chroot "$image" env -i "${variables[@]}" "$@"; }
as_postgres() { chroot --userspec=postgres:postgres "$image" env -i "${variables[@]}" "$@"; }
# over_tcp USER PASSWORD DATABASE SQL
over_tcp() { as_postgres PGPASSWORD="$2" PGDATABASE="$3" psql -XqAt -h 127.0.0.1 -U "$1" -v ON_ERROR_STOP=1 -c "$4"; }
stop() { as_postgres pg_ctl -D "$1" -s -w stop; }

files_stage() {
    as_root sh -c '/src/docker/unpack-files.sh /src/queen-*.tar.gz /files' &&
        test -s "$image/files/lib/queen.so" -a -s "$image/files/share/extension/queen.control" -a -s "$image/files/licenses/LICENSE" &&
        test "$(cd "$image/files" && echo *)" = 'lib licenses share'
}

# start_official FOLDER USER DATABASE [VARIABLE=VALUE...]: does what the official entry point does with a new volume.
start_official() {
    # shellcheck disable=SC2016 # the variables are those of the container
    as_postgres PGDATA="$1" POSTGRES_USER="$2" POSTGRES_DB="$3" "${@:4}" bash -ec '
        initdb $POSTGRES_INITDB_ARGS --username="$POSTGRES_USER" --pwfile=<(echo secret) --auth-host=scram-sha-256 --auth-local=trust >/dev/null
        pg_ctl -s -w -l "$PGDATA/log" -o "-c listen_addresses=" start
        [ "$POSTGRES_DB" = postgres ] || createdb -U "$POSTGRES_USER" --maintenance-db=postgres "$POSTGRES_DB"
        for script in /docker-entrypoint-initdb.d/*; do "$script"; done
        pg_ctl -s -w stop
        pg_ctl -s -w -l "$PGDATA/log" start'
}

official_with_only_a_password() {
    start_official /tmp/plain postgres postgres &&
        test "$(over_tcp postgres secret postgres 'SHOW shared_preload_libraries')" = queen &&
        test "$(over_tcp postgres secret postgres "SELECT status FROM queen.push('q', '1')")" = queued &&
        over_tcp postgres secret postgres "CREATE ROLE shop LOGIN CREATEDB PASSWORD 'shop' IN ROLE queen_admin" &&
        as_postgres PYTHONPATH=/src/python DATABASE_URL=postgresql://shop:shop@127.0.0.1/postgres \
            sh -c 'cd /src/django && python3 manage.py test' &&
        stop /tmp/plain
}

official_with_other_names() {
    echo "it's secret" >"$image/tmp/http-secret"
    start_official /tmp/named 'The Owner' 'my=shop' QUEEN_HTTP_PASSWORD_FILE=/tmp/http-secret &&
        test "$(over_tcp queen_http "it's secret" 'my=shop' "SELECT queen.push_batch_json('[]')")" = '[]' &&
        stop /tmp/named
}

# official_without_the_extension FOLDER VARIABLE=VALUE
official_without_the_extension() {
    start_official "$1" postgres shop "$2" &&
        test "$(over_tcp postgres secret shop "SELECT count(*) FROM pg_extension WHERE extname = 'queen'")" = 0 &&
        stop "$1"
}

# start_own ARGUMENT...: starts the entry point of docker/Dockerfile.
start_own() {
    as_postgres PGDATA=/tmp/own POSTGRES_PASSWORD=secret QUEEN_HTTP_PASSWORD=http /src/docker/postgres.sh "$@" \
        >"$image/own.log" 2>&1 &
    for _ in $(seq 600); do
        if as_postgres pg_isready -q -h 127.0.0.1; then return; fi
        kill -0 $! 2>/dev/null || break
        sleep 0.1
    done
    cat "$image/own.log"
    return 1
}

own_image() {
    as_postgres mkdir -m 755 /tmp/own &&
        start_own postgres -c max_connections=57 &&
        test "$(over_tcp postgres secret queen 'SHOW max_connections')" = 57 &&
        over_tcp postgres secret queen "SELECT FROM queen.push('q', '7')" &&
        stop /tmp/own &&
        as_postgres chmod 2775 /tmp/own &&
        start_own -c max_connections=58 &&
        test "$(over_tcp postgres secret queen "SELECT payload FROM queen.pop('q')")" = 7 &&
        test "$(over_tcp queen_http http queen "SELECT queen.push_batch_json('[]')")" = '[]' &&
        stop /tmp/own &&
        test "$(as_postgres PGDATA=/tmp/none /src/docker/postgres.sh echo other program)" = 'other program'
}

step "the stage with only the files" files_stage
required_step "add queen to the official image" as_root sh -c '/src/docker/add-to-official.sh /src/postgresql-15-queen_*.deb'
step "the official image with only a password, and Django's tests" official_with_only_a_password
step "the official image with another user and database" official_with_other_names
step "the official image for a dump" official_without_the_extension /tmp/empty QUEEN_CREATE_EXTENSION=no
step "the official image without UTF8" official_without_the_extension /tmp/ascii POSTGRES_INITDB_ARGS=--locale=C
step "the image of docker/Dockerfile" own_image
finish_steps
