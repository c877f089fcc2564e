#!/bin/bash
# Packs the libraries for jobs into target/package/: a wheel, an npm package, and the crates queen-jobs and queen-connect.
set -euo pipefail
cd "$(dirname "$0")/.."
target=$(realpath -m "${CARGO_TARGET_DIR:-target}")
out=$target/package
mkdir -p "$out"

make --silent python-packages clients/typescript/node_modules/.package-lock.json
scripts/node.sh
target/python/bin/pip wheel --quiet --disable-pip-version-check --no-deps --no-build-isolation --wheel-dir "$out" \
    clients/python
PATH=$PWD/target/node/bin:$PATH
(cd clients/typescript && npm pack --silent --pack-destination "$out" >/dev/null)
# `make test-install` builds a program from these files.
"${CARGO:-cargo}" package --quiet --locked --allow-dirty --no-verify -p queen-connect -p queen-jobs
ls "$out"/*.whl "$out"/*.tgz "$out"/*.crate
