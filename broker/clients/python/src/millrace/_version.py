"""The version of the distribution, which `pyproject.toml` sets."""

from importlib import metadata

try:
    __version__ = metadata.version("millrace-client")
except metadata.PackageNotFoundError:  # A copy of the source, or a frozen application.
    __version__ = "unknown"
