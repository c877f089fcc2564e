#!/bin/sh
# Stops if the extension cannot be built on this system, or for the PostgreSQL of PG_CONFIG.
#   check-platform.sh [--say-which]
set -eu

system=$(uname -s)
if [ "$system" != Linux ]; then
    cat >&2 <<MESSAGE
queen can be built only on Linux, and this is $system. Run it in a container (docs/guides/install.md#containers):
    docker build -f docker/official.Dockerfile -t queen:18 .
MESSAGE
    exit 1
fi

# prerequisites.sh installs one that is missing.
if [ -x "$PG_CONFIG" ]; then
    version=$("$PG_CONFIG" --version)
    case $version in
    "PostgreSQL 1"[5-8][!0-9]*) ;;
    *)
        echo "queen needs PostgreSQL 15 to 18, but $PG_CONFIG belongs to $version; set PG_CONFIG" >&2
        exit 1
        ;;
    esac
fi
if [ "${1:-}" = --say-which ]; then echo "using the PostgreSQL of $PG_CONFIG; PG_CONFIG selects another" >&2; fi
