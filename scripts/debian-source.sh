# shellcheck shell=bash
# download_source FOLDER PACKAGE
# Downloads the newest available source package. Does not change the package lists of this machine.
download_source() {
    local folder=$1/apt file version
    mkdir -p "$folder"/{lists,archives}/partial "$folder/sources"
    : >"$folder/status"
    for file in /etc/apt/sources.list /etc/apt/sources.list.d/*.{list,sources}; do
        if [ -e "$file" ]; then
            sed 's/^deb /deb-src /; s/^Types:.*/Types: deb-src/' "$file" >"$folder/sources/$(basename "$file")"
        fi
    done
    local apt=(-o Dir::Etc::sourcelist=/dev/null -o Dir::Etc::sourceparts="$folder/sources"
        -o Dir::Etc::preferencesparts=- -o Dir::State::lists="$folder/lists" -o Dir::State::status="$folder/status"
        -o Dir::Cache::archives="$folder/archives" -o Dir::Cache::pkgcache= -o Dir::Cache::srcpkgcache=
        -o APT::Sandbox::User=root -o Acquire::Retries=3)
    apt-get "${apt[@]}" -qq update || true # one list may be missing, and another have the package
    for version in $(apt-cache "${apt[@]}" showsrc "$2" | sed -n 's/^Version: //p' | sort -rVu); do
        (cd "$1" && apt-get "${apt[@]}" -qq source --download-only --tar-only "$2=$version") && return
        echo "the mirror does not have the source of $2 $version" >&2
    done
    return 1
}
