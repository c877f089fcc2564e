"""A Django application: a backend for Django's tasks, a migration, and the command `queen_worker`."""

from .backend import Backend, open_flow
from .exactly_once import once
from .options import limits, with_flow_options, with_options

__all__ = ["Backend", "limits", "once", "open_flow", "with_flow_options", "with_options"]
