#!/bin/bash
# Freezes the libraries for jobs of this checkout, and the programs in tests/libraries/programs, for the layer libraries.
#   freeze-libraries.sh FOLDER    writes libraries.tar.gz and library-programs.tar.gz into the folder of a release
set -euo pipefail
if [ $# != 1 ]; then
    echo "usage: $0 FOLDER, such as tests/releases/1.2.3" >&2
    exit 2
fi
mkdir -p "$1"
folder=$(realpath "$1")
cd "$(dirname "$0")/../.."

# The same files give the same archive.
pack() {
    tar --create --sort=name --mtime=@0 --owner=0 --group=0 --numeric-owner --mode=u=rwX,go=rX --exclude=__pycache__ "$@" |
        gzip -9 --no-name
}

pack Cargo.toml crates/queen-connect/{Cargo.toml,src} crates/queen-jobs/{Cargo.toml,README.md,src} \
    clients/python/{pyproject.toml,README.md,src} clients/typescript/{package.json,tsconfig.json,src} \
    >"$folder/libraries.tar.gz"
pack --directory=tests/libraries/programs python rust typescript >"$folder/library-programs.tar.gz"
