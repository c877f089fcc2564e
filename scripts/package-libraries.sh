#!/bin/bash
# Packs the libraries for jobs: a wheel and its source package, an npm package, and the crate queen-jobs with the two that it needs.
#   package-libraries.sh [FOLDER]    the default is target/package/
# QUEEN_REPOSITORY   the web address of the repository, which the packages then name and link to
set -euo pipefail
out=${1:+$(realpath -m "$1")}
cd "$(dirname "$0")/.."
root=$PWD
out=${out:-$(realpath -m "${CARGO_TARGET_DIR:-target}")/package}
mkdir -p "$out"

make --silent python-packages clients/typescript/node_modules/.package-lock.json
PATH=$root/target/python/bin:$root/target/node/bin:$PATH

# The links and manifests are changed in a copy, which also has no files of earlier builds.
copy=$(mktemp -d)
trap 'rm -rf "$copy"' EXIT
tar --create --exclude-caches-all --exclude={.git,target,node_modules,__pycache__,dist} . | tar --extract -C "$copy"
ln -s "$root/clients/typescript/node_modules" "$copy/clients/typescript/"
python scripts/link_packages.py "$copy"
cd "$copy"

# This builds the wheel from the source package, and so checks that.
python -m build --no-isolation --outdir "$out" clients/python >/dev/null
(cd clients/typescript && npm pack --silent --pack-destination "$out" >/dev/null)
# `make test-install` builds a program from these files.
"${CARGO:-cargo}" package --quiet --locked --allow-dirty --no-verify --target-dir target -p queen-connect -p queen-cron -p queen-jobs
cp target/package/*.crate "$out"
ls "$out"/queen_jobs-* "$out"/*.tgz "$out"/*.crate
