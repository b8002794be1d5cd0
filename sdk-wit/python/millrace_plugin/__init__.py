"""Write Millrace plugins in Python.

A plugin is a class: derive it from `Filter`, `Router`, `Transform`, `Stateful` or `Admission`, and
give it a `description` and the one method of its base. `python3 -m millrace_plugin MODULE` makes a
component of it, and `millrace_plugin.testing` runs it in tests.
"""

from . import lookups
from .answer import SAME, Change, Output
from .document import Document
from .event import Event
from .failure import Problem, Reject, Retry
from .plugin import (
    Admission,
    Description,
    Filter,
    Migrating,
    Plugin,
    Router,
    Stateful,
    Transform,
    Wishes,
)
from .state import OldEntry, State

__all__ = [
    "SAME",
    "Admission",
    "Change",
    "Description",
    "Document",
    "Event",
    "Filter",
    "Migrating",
    "OldEntry",
    "Output",
    "Plugin",
    "Problem",
    "Reject",
    "Retry",
    "Router",
    "State",
    "Stateful",
    "Transform",
    "Wishes",
    "lookups",
]
