"""Lets a plugin list the folders of its embedded packages."""

import os
import stat
import sys
from collections.abc import Callable, Iterable, Iterator
from importlib.machinery import FileFinder
from typing import Any, Self

from . import files

listings: dict[str, list[str]] = {}
"""The sorted names in each folder, by its build-time path."""


def index(roots: Iterable[str]) -> None:
    """Records the names in these folders and below them, with those of loaded modules."""
    names: dict[str, set[str]] = {}
    for root in map(os.path.normpath, roots):
        for path in files.walk(root):
            while path != root:
                path, name = os.path.split(path)
                names.setdefault(path, set()).add(name)
    listings.update((folder, sorted(found)) for folder, found in names.items())

    # `pkgutil` lists modules only in a folder that has a finder, and cannot make one later.
    for folder, listing in listings.items():
        if "__init__.py" in listing:
            sys.path_importer_cache.setdefault(folder, FileFinder(folder))


class Entry:
    """The `os.DirEntry` of an embedded file or folder."""

    def __init__(self, folder: str, name: str) -> None:
        self.name = name
        self.path = os.path.join(folder, name)

    def __fspath__(self) -> str:
        return self.path

    def is_dir(self, *, follow_symlinks: bool = True) -> bool:
        return files.normalized(self.path) in listings

    def is_file(self, *, follow_symlinks: bool = True) -> bool:
        return not self.is_dir()

    def is_symlink(self) -> bool:
        return False

    is_junction = is_symlink

    def stat(self, *, follow_symlinks: bool = True) -> os.stat_result:
        return os.stat(self.path)


class Entries(Iterator[Entry]):
    """The result of `os.scandir`."""

    def __init__(self, folder: str, names: list[str]) -> None:
        self._entries = (Entry(folder, name) for name in names)

    def __next__(self) -> Entry:
        return next(self._entries)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        self._entries.close()


def list_folder(path: str) -> list[str] | None:
    names = listings.get(files.normalized(path))
    return None if names is None else list(names)


def scan_folder(path: str) -> Entries | None:
    names = list_folder(path)
    return None if names is None else Entries(path, names)


def status(path: str) -> os.stat_result | None:
    if files.normalized(path) in listings:
        return fixed_status(stat.S_IFDIR | 0o555, 0)
    content = files.read(path)
    return None if content is None else fixed_status(stat.S_IFREG | 0o444, len(content))


def fixed_status(mode: int, size: int) -> os.stat_result:
    times = {f"st_{time}_ns": 0 for time in ("atime", "mtime", "ctime")}
    return os.stat_result((mode, 0, 0, 1, 0, 0, size, 0, 0, 0), times)


class Overlay:
    """A function of `os` that tries embedded paths first. Unlike a `def`, it is never a method."""

    def __init__(self, function: Callable[..., Any], embedded: Callable[[str], Any]) -> None:
        self.__wrapped__ = function
        self._embedded = embedded

    def __call__(self, *args: Any, **options: Any) -> Any:
        path = args[0] if args else options.get("path")
        if listings and isinstance(path, str | os.PathLike):
            result = self._embedded(os.fsdecode(path))
            if result is not None:
                return result
        return self.__wrapped__(*args, **options)

    def __getattr__(self, name: str) -> Any:
        return getattr(self.__wrapped__, name)


def install() -> None:
    """Makes `os`, `glob` and `pathlib` see the folders, once they are indexed.

    Must run before the plugin is imported, which may keep the functions.
    """
    overlays = {"listdir": list_folder, "scandir": scan_folder, "stat": status, "lstat": status}
    for name, embedded in overlays.items():
        setattr(os, name, Overlay(getattr(os, name), embedded))
