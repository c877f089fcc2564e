"""Commits a handler's work together with its completion. Begin with `handler`."""
