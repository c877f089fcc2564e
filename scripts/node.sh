#!/bin/bash
# Links node, npm and npx of Node.js 26 or later into target/node/bin, which make and the scripts put first in their PATH.
# Debian 12 has only Node.js 18, so the script may have to fetch one: from conda-forge, or without micromamba from the npm registry.
set -euo pipefail
cd "$(dirname "$0")/.."

major=26
# For the npm registry: a release of Node.js, and the npm that comes with it.
node_version=26.15.1 npm_version=11.21.3
folder=$PWD/target/node

# is_supported FOLDER: asks whether the folder has all three programs, with a Node.js that is new enough.
is_supported() {
    [ -x "$1/npm" ] && [ -x "$1/npx" ] &&
        "$1/node" -e "process.exit(parseInt(process.versions.node) >= $major ? 0 : 1)" 2>/dev/null
}

if is_supported "$folder/bin"; then exit; fi
# Outdated links would hide the installed programs.
rm -f "$folder"/bin/{node,npm,npx}

# The command of a version manager is only a shim, so ask the program where it is.
if program=$(node -p process.execPath 2>/dev/null) && is_supported "${program%/*}"; then
    programs=${program%/*}
elif command -v micromamba >/dev/null; then
    rm -rf "$folder/conda"
    scripts/conda.sh "$folder/conda" nodejs=$major
    programs=$folder/conda/bin
else
    scripts/prerequisites.sh npm
    package=node-$(node -p 'process.platform + "-" + process.arch')
    npm install --prefix "$folder/npm" --loglevel=error --ignore-scripts --no-audit --no-fund \
        "$package@$node_version" "npm@$npm_version" >&2
    programs=$folder/npm/node_modules/.bin
fi
is_supported "$programs" || {
    echo "$programs/node does not run: install Node.js $major or later, with npm" >&2
    exit 1
}
mkdir -p "$folder/bin"
ln -sf "$programs"/{node,npm,npx} "$folder/bin"
