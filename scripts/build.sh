# shellcheck shell=bash disable=SC2154 # cluster.sh and sidecar.sh set the variables
# Builds the extension, and the sidecar on the cores that this leaves idle. Source it after cluster.sh and sidecar.sh, and call
# `install_extension` and later `finish_sidecar`. It has the trap EXIT in between.

# shellcheck source=scripts/progress.sh
source "$root/scripts/progress.sh"

sidecar_job=''

begin_sidecar() {
    # The job gets a process group, so that all of it can be ended. With `nice`, it would still delay the extension.
    set -m
    (chrt --idle --pid 0 $BASHPID && build_sidecar) </dev/null >/dev/null 2>&1 &
    sidecar_job=$!
    set +m
    trap end_sidecar_job EXIT
}

end_sidecar_job() {
    if [ -n "$sidecar_job" ]; then { kill -- "-$sidecar_job" && wait "$sidecar_job"; } 2>/dev/null || true; fi
    trap - EXIT
}

install_extension() {
    # `cargo xtask` would wait for the sidecar's build, which locks the same folder.
    show_step "build the installer" "${CARGO:-cargo}" build --package xtask
    if [ "$sidecar_profile" != "$profile" ]; then begin_sidecar; fi
    show_step "build and install the extension ($profile)" \
        "${CARGO_TARGET_DIR:-$root/target}/debug/xtask" install "$PG_CONFIG" "$profile"
}

# Continues with the normal priority, which a process cannot get back.
finish_sidecar() {
    end_sidecar_job
    show_step "build the sidecar" build_sidecar
}
