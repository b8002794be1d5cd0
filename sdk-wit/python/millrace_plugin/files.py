"""The files of packages, kept in the component: a plugin has no file system."""

import builtins
import io
import os
import sys
import zlib
from collections.abc import Callable, Iterator, Sequence
from importlib.machinery import ModuleSpec, SourceFileLoader
from importlib.util import spec_from_file_location
from types import ModuleType
from typing import Any

BYTES_MAX = 8 << 20
"""The most compressed bytes of all files. They count as memory of each instance."""

IGNORED = (".pyc", ".pyi", ".so", ".pyd", ".pyx", ".c", ".h")
SKIPPED_FOLDERS = ("__pycache__", "tests", "node_modules")

kept: dict[str, bytes] = {}
"""Compressed files by their paths during the build, which `__file__` still refers to."""


def keep(folders: Sequence[str]) -> None:
    """Keeps the files below these folders, except for the sources of loaded modules."""
    loaded = {vars(one).get("__file__") for one in sys.modules.values() if type(one) is ModuleType}
    left = BYTES_MAX
    paths = {path for folder in folders for path in below(folder)} - loaded
    # Small files first, so that one large file does not displace all others.
    for size, path in sorted((os.path.getsize(path), path) for path in paths):
        if size > left:
            break
        with open(path, "rb") as file:
            kept[path] = zlib.compress(file.read())
        left -= len(kept[path])


def below(folder: str) -> Iterator[str]:
    for entry in os.scandir(folder):
        if entry.name.startswith(".") or entry.name in SKIPPED_FOLDERS:
            continue
        if entry.is_dir():
            yield from below(entry.path)
        elif entry.is_file() and not entry.name.endswith(IGNORED):
            yield os.path.normpath(entry.path)


def read(path: Any) -> bytes | None:
    """A kept file."""
    found = None if isinstance(path, int) else kept.get(os.path.normpath(os.fsdecode(path)))
    return None if found is None else zlib.decompress(found)


class Finder:
    """Finds kept modules that were not imported during the build."""

    @staticmethod
    def find_spec(name: str, folders: Sequence[str] | None, _: Any = None) -> ModuleSpec | None:
        for folder in folders or ():
            stem = os.path.join(folder, name.rpartition(".")[2])
            for path in (f"{stem}/__init__.py", f"{stem}.py"):
                if path in kept:
                    return spec_from_file_location(name, path)
        return None


def install() -> None:
    """Makes `import`, `open`, `pathlib`, `pkgutil` and `importlib.resources` read kept files."""
    real_open: Callable[..., Any] = io.open

    def open_kept(file: Any, mode: str = "r", *others: Any, **options: Any) -> Any:
        data = read(file) if mode in ("r", "rt", "rb") else None
        if data is None:
            return real_open(file, mode, *others, **options)
        if mode == "rb":
            return io.BytesIO(data)
        options.update(zip(("buffering", "encoding", "errors", "newline"), others, strict=False))
        encoding, errors, newline = map(options.get, ("encoding", "errors", "newline"))
        encoding = "utf-8" if encoding in (None, "locale") else encoding
        return io.TextIOWrapper(io.BytesIO(data), encoding, errors, newline)

    def get_data(_: Any, path: str) -> bytes:
        with open_kept(path, "rb") as file:
            return bytes(file.read())

    def or_kept(test: Callable[[Any], bool]) -> Callable[[Any], bool]:
        return lambda path: test(path) or read(path) is not None

    vars(io)["open"] = vars(builtins)["open"] = open_kept
    vars(os.path).update(exists=or_kept(os.path.exists), isfile=or_kept(os.path.isfile))
    SourceFileLoader.get_data = get_data  # type: ignore[assignment]
    sys.meta_path.append(Finder)
