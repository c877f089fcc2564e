#!/bin/bash
# Fails if the committed files in sidecar/console/dist are not those that the source of the web console builds, or
# if its types are not those of the OpenAPI document.
set -euo pipefail
cd "$(dirname "$0")/.."

make --silent console-packages
PATH=$PWD/target/node/bin:$PATH
types=sidecar/console/node_modules/.cache/api-types.ts
mkdir -p "$(dirname "$types")"
cargo run --quiet --locked -p queen-openapi | node sidecar/console/types.mjs "$types"
cmp sidecar/console/src/api-types.ts "$types" >&2 || {
    echo "sidecar/console/src/api-types.ts is not that of sidecar/openapi/: run make console, and commit the result" >&2
    exit 1
}
built=node_modules/.cache/dist
(cd sidecar/console && npm run --silent build "$built")
diff -rq sidecar/console/dist "sidecar/console/$built" >&2 || {
    echo "sidecar/console/dist was not built from this source: run make console, and commit the result" >&2
    exit 1
}
