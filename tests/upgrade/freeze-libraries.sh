#!/bin/bash
# Freezes the libraries for jobs of this checkout, and programs that use them, for the layers libraries and workers.
#   freeze-libraries.sh FOLDER    writes libraries.tar.gz, library-programs.tar.gz and worker-programs.tar.gz there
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

pack Cargo.toml crates/queen-{connect,cron}/{Cargo.toml,src} crates/queen-jobs/{Cargo.toml,README.md,src} \
    clients/python/{pyproject.toml,README.md,src} clients/typescript/{package.json,tsconfig.json,src} \
    >"$folder/libraries.tar.gz"
pack --directory=tests/libraries/programs python rust typescript >"$folder/library-programs.tar.gz"
pack --transform='s|.*/||' tests/workers/programs/{subscriber,ledger}.{py,rs} tests/workers/programs/with_processes.py \
    clients/typescript/test/suite-{subscriber,ledger}.ts tests/workers/programs/deploy/{package,tsconfig}.json \
    >"$folder/worker-programs.tar.gz"
