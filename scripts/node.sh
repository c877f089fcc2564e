#!/bin/bash
# Links target/node/bin/node to a Node.js that the package for jobs in TypeScript supports. Debian 12 has only Node.js 18,
# so the script may have to fetch one: from conda-forge, or without micromamba from the npm registry.
set -euo pipefail
cd "$(dirname "$0")/.."

link=target/node/bin/node
is_supported() {
    "$1" -e 'process.exit(parseInt(process.versions.node) >= 20 ? 0 : 1)' 2>/dev/null
}

if is_supported "$link"; then exit; fi
if is_supported node; then
    program=$(node -p process.execPath)
elif command -v micromamba >/dev/null; then
    scripts/conda.sh target/node/conda nodejs=20
    program=$PWD/target/node/conda/bin/node
else
    package=node-$(node -p 'process.platform + "-" + process.arch')
    npm install --prefix target/node/npm --silent --ignore-scripts --no-audit --no-fund "$package@20.20.2"
    program=$PWD/target/node/npm/node_modules/$package/bin/node
fi
mkdir -p "$(dirname "$link")"
ln -sf "$program" "$link"
is_supported "$link" || {
    echo "$program does not run: install Node.js 20 or later" >&2
    exit 1
}
