"""Importing a module registers its scenarios."""

from . import (
    batches,
    cluster,
    connecting,
    consuming,
    handlers,
    leases,
    older,
    package,
    payloads,
    producing,
    production,
    reporting,
    requesting,
)

# The order in which they start: the longest first.
_LONG = (cluster, package, handlers, leases, producing, consuming, batches, older, connecting)
MODULES = [it.__name__ for it in (*_LONG, production, requesting, reporting, payloads)]
