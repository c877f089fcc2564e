# shellcheck shell=bash disable=SC2154 # cluster.sh and sidecar.sh set the variables
# Builds the extension, and the sidecar on the cores that this leaves idle. Source it after cluster.sh and sidecar.sh, and call
# `install_extension` and later `finish_sidecar`. It has the trap EXIT in between.

# shellcheck source=scripts/progress.sh
source "$root/scripts/progress.sh"

sidecar_job='' sidecar_log=''

begin_sidecar() {
    sidecar_log=$(mktemp)
    # The job gets a process group, so that all of it can be ended.
    set -m
    (
        renice -n 15 -p $BASHPID >/dev/null 2>&1 || true
        build_sidecar
    ) </dev/null >"$sidecar_log" 2>&1 &
    sidecar_job=$!
    set +m
    trap 'kill -- -$sidecar_job 2>/dev/null || true; rm -f "$sidecar_log"' EXIT
}

install_extension() {
    # `cargo xtask` would wait for the sidecar's build, which locks the same folder.
    show_step "build the installer" "${CARGO:-cargo}" build --package xtask
    if [ "$sidecar_profile" != "$profile" ]; then begin_sidecar; fi
    show_step "build and install the extension ($profile)" \
        "${CARGO_TARGET_DIR:-$root/target}/debug/xtask" install "$PG_CONFIG" "$profile"
}

# Only its parent can get the job's status. The repeated build takes no time, unless it has an error to show.
follow_sidecar() {
    if [ -n "$sidecar_job" ]; then tail -n +1 --pid="$sidecar_job" --sleep-interval=0.2 --follow "$sidecar_log"; fi
    build_sidecar
}

finish_sidecar() {
    show_step "build the sidecar" follow_sidecar
    rm -f "$sidecar_log"
    trap - EXIT
}
