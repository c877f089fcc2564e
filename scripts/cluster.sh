# Source this file. Its functions create, start and stop a PostgreSQL cluster in a folder. PG_CONFIG selects the
# PostgreSQL. PostgreSQL refuses to run as root, so root runs its programs as user postgres.

root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
: "${PG_CONFIG:=$("$root/scripts/pg-config.sh")}"
bin=$("$PG_CONFIG" --bindir)

# server PROGRAM ARGUMENT...: runs a program as the owner of the cluster.
server() {
    # Without RUST_BACKTRACE, because backtraces would become part of error details.
    local run=(env -u RUST_BACKTRACE LC_ALL=C.UTF-8 "$@")
    if [ "$(id -u)" = 0 ]; then run=(runuser -u postgres -- "${run[@]}"); fi
    (cd / && "${run[@]}")
}

server_user() {
    if [ "$(id -u)" = 0 ]; then echo postgres; else id -un; fi
}

# private_folder FOLDER: creates a folder that only the owner of the cluster and root can enter, so that its socket
# needs no password. Fails if the folder belongs to another user, who could have created it in a public place such as
# /var/tmp.
private_folder() {
    server mkdir -p -m 700 "$1" 2>/dev/null || true
    if [ ! -d "$1" ] || [ -L "$1" ] || [ "$(stat -c %U "$1")" != "$(server_user)" ]; then
        echo "$1 is not a folder that belongs to user $(server_user); set QUEEN_DATA to another one" >&2
        return 1
    fi
}

# new_cluster FOLDER PASSWORD: connections over TCP need the password, those through the socket do not.
new_cluster() {
    server sh -c 'umask 077 && printf "%s\n" "$2" > "$1/password"' sh "$1" "$2"
    server "$bin/initdb" -D "$1/data" -U postgres --pwfile="$1/password" \
        --auth-local=trust --auth-host=scram-sha-256 \
        -E UTF8 --locale=C.UTF-8 --no-instructions >/dev/null
}

is_up() {
    server "$bin/pg_ctl" -D "$1/data" status >/dev/null 2>&1
}

# start_cluster FOLDER [NAME=VALUE...]: starts PostgreSQL with these settings.
start_cluster() {
    local folder=$1 options="-c unix_socket_directories='$1' -c shared_preload_libraries=queen" option
    options+=" -c tcp_keepalives_idle=30 -c tcp_keepalives_interval=10 -c tcp_keepalives_count=3"
    shift
    for option in "$@"; do options+=" -c '$option'"; done
    # PostgreSQL inherits stdout. If it were a pipe, reading it would last until PostgreSQL stops.
    server "$bin/pg_ctl" -D "$folder/data" -l "$folder/log" -w -t 60 -o "$options" start >/dev/null 2>&1 || {
        echo "PostgreSQL does not start:" >&2
        server tail -n 20 "$folder/log" >&2
        return 1
    }
}

# stop_cluster FOLDER [MODE]: stops PostgreSQL. The default MODE is `fast`.
stop_cluster() {
    server "$bin/pg_ctl" -D "$1/data" -w -t 60 -m "${2:-fast}" stop >/dev/null
}
