#!/bin/bash
# Prints queen's version.
#   version.sh TAG    fails unless this is the tag of that version, and the version is released
set -euo pipefail
cd "$(dirname "$0")/.."

version=$(sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml)
if [ $# != 0 ]; then
    if [ "$1" != "v$version" ]; then
        echo "the tag is \"$1\", but this commit has the version $version, whose tag is v$version" >&2
        exit 1
    fi
    if ! grep -qF "/queen--$version.sql" sql/released.sha256; then
        echo "$version is not released: let \`cargo xtask release\` make the tag" >&2
        exit 1
    fi
fi
echo "$version"
