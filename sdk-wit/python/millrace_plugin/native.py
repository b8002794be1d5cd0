"""Finds the native code behind a failed import. Works only during the build, which has files."""

import re
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from importlib.machinery import ExtensionFileLoader, ModuleSpec

# Bound before the recorder starts, so that a search is not an input of the source digest.
from os import listdir, scandir
from types import ModuleType

from .files import unmounted

LIBRARY = re.compile(r".*\.(so|pyd|dylib|dll)(\.\d+)*")


def is_native(module: str) -> bool:
    """Whether this module is installed as machine code, without a version in Python."""
    *packages, stem = module.split(".")
    for root in sys.path:
        with suppress(OSError):
            names = listdir("/".join([root or ".", *packages]))
            files = [name for name in names if name.startswith(f"{stem}.")]
            if any(map(LIBRARY.fullmatch, files)):
                return f"{stem}.py" not in files
    return False


def libraries_in(folder: str) -> Iterator[str]:
    """Yields the paths of the native libraries in this folder and below it."""
    with suppress(OSError):
        for entry in list(scandir(folder)):
            if entry.is_dir():
                yield from libraries_in(entry.path)
            elif LIBRARY.fullmatch(entry.name):
                yield entry.path


def modules_in(folder: str) -> set[str]:
    """Returns the names of the native modules in a package's folder, such as `/2/lxml`."""
    paths = filter(None, map(unmounted, libraries_in(folder)))
    return {path.partition(".")[0].replace("/", ".") for path in paths}


@contextmanager
def reported_as_missing() -> Iterator[None]:
    """Makes a native module that cannot be loaded raise `ModuleNotFoundError`.

    Most do anyway, since their file names a platform. A file such as `_rust.abi3.so` would raise a
    plain `ImportError`, which PyJWT's test for `cryptography` does not expect.
    """
    real_create = ExtensionFileLoader.create_module

    def create_module(loader: ExtensionFileLoader, spec: ModuleSpec) -> ModuleType:
        try:
            return real_create(loader, spec)
        except ImportError as error:
            raise ModuleNotFoundError(str(error), name=spec.name, path=spec.origin) from None

    ExtensionFileLoader.create_module = create_module  # type: ignore[assignment]
    try:
        yield
    finally:
        ExtensionFileLoader.create_module = real_create  # type: ignore[method-assign]
