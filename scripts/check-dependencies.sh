#!/bin/bash
# Checks licences, versions, origins and known vulnerabilities of all dependencies by the rules of deny.toml. Only says so
# if cargo-deny is not installed. Leaves out the vulnerabilities if their database cannot be downloaded.
set -euo pipefail

if ! command -v cargo-deny >/dev/null; then
    echo "dependencies not checked: cargo-deny is missing (cargo install --locked cargo-deny)" >&2
    exit
fi
checks=(licenses bans sources)
if timeout 60 cargo deny fetch db 2>/dev/null; then
    checks+=(advisories)
else
    echo "cannot download the list of known vulnerabilities: checking the rest" >&2
fi
cargo deny --workspace check "${checks[@]}"
