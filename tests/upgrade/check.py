#!/usr/bin/env python3
"""Checks that stored data and the SQL interface of queen survive an upgrade. Needs psycopg 3 and a superuser.

  fill    --dsn DSN --expect FILE [--freeze]   stores a data set in an empty database, and writes what must stay true
  load    --dsn DSN --expect FILE              between restore and update: adds the rows that no dump carries
  check   --dsn DSN --expect FILE              compares everything, then pushes and pops on (use a copy: it changes data)
  gaps    --dsn DSN --expect FILE              fails if a dumped table or column is empty, and FILE has no reason for that
  surface --dsn DSN                            prints the public functions, types, views, roles and settings as JSON
  compat  --dsn DSN --surface FILE             prints what in FILE is gone, has moved, or has lost a right or its default
  schema  --dsn DSN [--same-as DSN]            prints every object of the extension, or compares two databases

Except for `compat`, the last line is a figure (`surface` and plain `schema` write it to stderr).
The exit status is 1 after a failure.

Names, payloads and offsets are the same in every run of `fill`. Ids and times differ, so a dump and its expect file
belong together. Before a dump is restored, create the roles: CREATE ROLE upg_app; CREATE ROLE upg_operator;
"""

import argparse
import sys

from catalog import schema
from checks import check
from gaps import gaps
from stored_data import fill
from surface import compat, surface
from undumped import load


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    commands = parser.add_subparsers(required=True)
    made = {}
    for command in (fill, load, check, gaps, surface, compat, schema):
        made[command] = commands.add_parser(command.__name__)
        made[command].add_argument("--dsn", required=True)
        made[command].set_defaults(command=command)
    made[fill].add_argument("--expect", default="expect.json", help="the file to write")
    made[fill].add_argument(
        "--freeze", action="store_true", help="keep leases, pauses, plans and timers alive for 50 years"
    )
    made[check].add_argument("--expect", required=True)
    made[check].add_argument("--only-dumped", action="store_true", help="leave out what `load` adds")
    made[load].add_argument("--expect", required=True)
    made[gaps].add_argument("--expect", required=True)
    made[compat].add_argument("--surface", required=True)
    made[schema].add_argument("--same-as", metavar="DSN")
    options = parser.parse_args()
    sys.exit(options.command(options))


if __name__ == "__main__":
    main()
