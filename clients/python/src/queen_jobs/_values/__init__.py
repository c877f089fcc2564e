"""Writes and reads the JSON of arguments, events and results."""
