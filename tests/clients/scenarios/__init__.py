"""Importing a module registers its scenarios."""

from . import (
    cluster,
    connecting,
    consuming,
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
_LONG = (cluster, package, leases, producing, consuming, older, connecting)
MODULES = [it.__name__ for it in (*_LONG, production, requesting, reporting, payloads)]
