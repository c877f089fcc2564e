"""The error of a worker that has no usable worker slot left."""


class StuckError(RuntimeError):
    """The worker has stopped, because functions hold all its slots after their time limit. End the process."""
