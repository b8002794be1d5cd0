"""Importing a module registers its scenarios."""

from . import (
    batches,
    cluster,
    connecting,
    consuming,
    handlers,
    leases,
    narrowing,
    older,
    package,
    payloads,
    producing,
    production,
    reporting,
    requesting,
    slowing,
)

# The order in which they start: the longest first.
_LONG = (slowing, cluster, package, handlers, leases, producing, consuming, narrowing, batches)
_SHORT = (older, connecting, production, requesting, reporting, payloads)
MODULES = [it.__name__ for it in (*_LONG, *_SHORT)]
