#!/bin/bash
# Unpacks the libraries of a release, compiles the one in TypeScript, and prints their folder. The folder also gets a copy of
# benches/jobs, whose programs there use that release, because they name the libraries by relative paths.
#   released.sh VERSION
set -euo pipefail
root=$(cd "$(dirname "$0")/.." && pwd)
version=${1:?usage: released.sh VERSION}
folder=$root/target/released/$version
package=$folder/clients/typescript

mkdir -p "$folder"
if [ ! -e "$package/dist/index.js" ]; then
    tar -xzf "$root/tests/releases/$version/libraries.tar.gz" -C "$folder"
    ln -sfn "$root/clients/typescript/node_modules" "$package/node_modules"
    (cd "$package" && node_modules/.bin/tsc >&2)
fi
# The crates inherit from the workspace's manifest, whose own package, the extension, is not in the archive.
sed -i '/^\[package\]/,$d' "$folder/Cargo.toml"
tar -c -C "$root" --exclude node_modules benches/jobs | tar -x -C "$folder"
for programs in benches/jobs/libraries benches/jobs/rivals; do
    ln -sfn "$root/$programs/node_modules" "$folder/$programs/node_modules"
done
echo "$folder"
