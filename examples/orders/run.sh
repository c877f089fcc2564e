#!/bin/bash
# Builds a copy of the example in target/orders, with the libraries of this clone, and runs story.py with the same arguments.
# If the first argument is `incident`, it runs incident.py with the others.
set -euo pipefail
: "${DATABASE_URL:?set it to the URL that make up prints}"
cd "$(dirname "$0")/../.."
root=$PWD
echo "installing the example into target/orders"
scripts/prerequisites.sh python

mkdir -p target/orders
cp -r examples/orders/. target/orders
cd target/orders
python3 -m venv venv
venv/bin/pip install --quiet --disable-pip-version-check "$root/clients/python" 'psycopg[binary,pool]'
if [ "${1:-}" = incident ]; then
    exec venv/bin/python incident.py "${@:2}"
fi

make --silent -C "$root" clients/typescript/node_modules/.package-lock.json
PATH=$root/target/node/bin:$PATH
npm install --loglevel=error --no-audit --no-fund "./$(npm pack --silent "$root/clients/typescript")"
npm run --silent build
exec venv/bin/python story.py "$@"
