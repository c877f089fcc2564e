#!/usr/bin/env python3
"""Adds queen.rs and insert.rs to the adapters of a copy of the harness: patch_harness.py HARNESS_COPY

Fails unless the text before each edit occurs exactly once. Otherwise a changed harness could run without queen."""
import pathlib
import shutil
import sys

EDITS = [
    ("mod skiplocked;\n", "mod insert;\nmod queen;\nmod skiplocked;\n"),
    ("pub fn all() -> Vec<Box<dyn Adapter>> {\n    vec![\n",
     "pub fn all() -> Vec<Box<dyn Adapter>> {\n    let mut all = queen::Queen::variants();\n    let peers: Vec<Box<dyn Adapter>> = vec![\n"),
    ("        Box::new(queen_http::QueenHttp::default()),\n    ]\n}",
     "        Box::new(queen_http::QueenHttp::default()),\n        Box::new(insert::Insert::default()),\n    ];\n    all.extend(peers);\n    all\n}"),
]

# If a process of PostgreSQL ends while the harness reads /proc, that reading lacks all CPU time of the process.
STATS_EDITS = [("pg_cpu: pg_cpu(postmaster),", "pg_cpu: (0..5).map(|_| pg_cpu(postmaster)).fold(0.0, f64::max),")]


def edit(file, edits):
    text = file.read_text()
    for before, after in edits:
        found = text.count(before)
        if found != 1:
            sys.exit(f"patch_harness: expected once in {file}, found {found} times:\n{before}")
        text = text.replace(before, after)
    file.write_text(text)


def main():
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    source = pathlib.Path(sys.argv[1]) / "src"
    listing = source / "adapters" / "mod.rs"
    if "mod queen;" in listing.read_text():
        sys.exit(f"patch_harness: {listing} already has the adapter `queen`; patch a new copy")
    edit(listing, EDITS)
    edit(source / "stats.rs", STATS_EDITS)
    for adapter in ("queen.rs", "insert.rs"):
        shutil.copyfile(pathlib.Path(__file__).with_name(adapter), listing.with_name(adapter))


if __name__ == "__main__":
    main()
