"""Importing a module registers its scenarios."""

from . import cluster, connecting, consuming, leases, older, package, producing, requesting

# The order in which they start: the longest first.
MODULES = [
    it.__name__
    for it in (cluster, package, leases, producing, consuming, older, connecting, requesting)
]
