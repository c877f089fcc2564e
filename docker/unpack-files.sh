#!/bin/sh
# Takes the extension's files from an archive of `make package`, in the layout of CloudNativePG's image volumes.
#   unpack-files.sh ARCHIVE FOLDER
set -eu

mkdir -p "$2/share" "$2/licenses"
tar -xzf "$1" -C "$2" --strip-components=1 --wildcards --no-wildcards-match-slash '*/lib'
tar -xzf "$1" -C "$2/share" --strip-components=1 --wildcards --no-wildcards-match-slash '*/extension'
tar -xzf "$1" -C "$2/licenses" --strip-components=1 --wildcards --no-wildcards-match-slash '*/*LICENSE*'
