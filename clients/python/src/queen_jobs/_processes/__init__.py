"""Runs attempts in child processes, for `--processes`. See docs/internals/processes.md, and begin with `parent`."""
