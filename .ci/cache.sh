#!/bin/bash
# Keeps compiled dependencies for the next run of CI. None of queen's own code is kept.
#   cache.sh save [TARGET]      takes them from a target folder, unless it lacks one that the cache has
#   cache.sh restore [TARGET]   copies them into a target folder in which nothing is built yet
#   cache.sh folder             prints where scripts keep the PostgreSQL servers that they build or download
# QUEEN_CI_CACHE      the cache's folder (default: ~/.cache/queen-ci); if it is empty, there is no cache
# QUEEN_CI_CACHE_MB   the most that is kept for one of cargo's profiles (default: 4000)
set -euo pipefail
export LC_ALL=C

root=$(dirname "$0")/..
target=$(realpath -m "${2:-${CARGO_TARGET_DIR:-$root/target}}")
cd "$root"
if [[ ! ${1:-} =~ ^(save|restore|folder)$ ]]; then
    echo "usage: $0 save [TARGET] | restore [TARGET] | folder" >&2
    exit 2
fi
cache=${QUEEN_CI_CACHE-${XDG_CACHE_HOME:-$HOME/.cache}/queen-ci}
if [ -z "$cache" ] || ! mkdir -p "$cache"; then
    if [ "$1" = folder ]; then echo "$target"; fi
    exit
fi
# Cargo notices other versions, features and profiles by itself.
key=$({ rustc -vV && "${PG_CONFIG:-/usr/lib/postgresql/15/bin/pg_config}" --version; } | sha256sum | cut -c 1-16)
entry=$(realpath "$cache")/target-$key

# Prints a line `CRATE/HASH TIME` for each finished build of a crate that Cargo.lock takes from a registry.
builds_in() {
    if [ ! -d "$1/build" ]; then return; fi
    find "$1/build" -mindepth 4 -maxdepth 4 -path '*/fingerprint/*.json' -printf '%P/%T@\n' | awk -F '["/]' '
        NR == FNR { if (/^name = /) name = $2; if (/^source = "registry/) foreign[name]; next }
        $1 in foreign { print $1 "/" $2, $5 }' Cargo.lock - | sort
}
folders_in() { builds_in "$1" | sed -E 's|(.*) .*|build/\1|' | sort -u; }

# A profile is replaced as a whole, because rustc refuses to link crates that were built in different folders.
save() (
    built=$target/$1 kept=$entry/$1
    if [ "$(builds_in "$built")" = "$(builds_in "$kept")" ]; then exit; fi
    if [ -n "$(comm -13 <(folders_in "$built") <(folders_in "$kept"))" ]; then exit; fi
    exec 8<"$built/.cargo-lock"
    if ! flock --nonblock 8; then
        echo "cargo is at work in $built, so that folder is not cached"
        exit
    fi
    mapfile -t files < <(folders_in "$built")
    cd "$built"
    if [ "$(du -smc "${files[@]}" | awk 'END { print $1 }')" -gt "${QUEEN_CI_CACHE_MB:-4000}" ]; then
        echo "the dependencies in $built exceed QUEEN_CI_CACHE_MB, so they are not cached"
        # Outdated builds pass from each run of CI to the next, until one begins without them.
        if [ -e .restored ]; then rm -rf "$kept"; fi
        exit
    fi
    rm -rf "$kept".{new,old}
    mkdir -p "$kept.new" "$kept"
    cp -a --parents "${files[@]}" "$kept.new"
    mv "$kept" "$kept.old"
    mv "$kept.new" "$kept"
    rm -rf "$kept.old"
)

restore() {
    if [ ! -d "$entry/$1" ] || [ -e "$target/$1" ]; then return; fi
    rm -rf "$target/$1.new"
    mkdir -p "$target"
    cp -a "$entry/$1" "$target/$1.new"
    touch "$target/$1.new/.restored"
    mv "$target/$1.new" "$target/$1"
}

exec 9>"$cache/lock"
flock 9
mkdir -p "$entry"
touch "$entry"
# Keep the three toolchains that were used last.
find "$cache/" -mindepth 1 -maxdepth 1 -name 'target-????????????????' -printf '%T@ %p\n' | sort -rn | tail -n +4 |
    cut -d ' ' -f 2- | xargs -r -d '\n' rm -rf

case $1 in
folder) echo "$entry" ;;
save) for profile in debug quick; do save $profile; done ;;
restore) for profile in debug quick; do restore $profile; done ;;
esac
