"""Embeds the files of packages in the component, since a plugin has no file system."""

import builtins
import io
import os
import re
import sys
import zlib
from collections.abc import Callable, Iterator, Sequence
from functools import cache
from importlib.machinery import ModuleSpec, SourceFileLoader
from importlib.util import spec_from_file_location
from pathlib import Path
from types import ModuleType
from typing import Any

BYTES_MAX = 8 << 20
"""The limit on the total compressed size. The files count towards each instance's memory."""

SKIPPED_SUFFIXES = (".pyc", ".pyi", ".so", ".pyd", ".pyx", ".c", ".h")
SKIPPED_FOLDERS = ("__pycache__", "tests", "node_modules")

MOUNT = re.compile(r"/\d+/(.*/(site|dist)-packages/)?")
"""The start of a path in the project or its packages, which componentize-py mounts by number."""

embedded: dict[str, bytes] = {}
"""The compressed files by their build-time paths, which `__file__` still refers to."""

omitted: set[str] = set()
"""The paths of the files that exceeded the limit."""


def embed(folders: Sequence[str]) -> None:
    """Embeds the files in these folders, except for the sources of loaded modules.

    The files of an earlier call keep their share of the limit.
    """
    modules = [module for module in sys.modules.values() if type(module) is ModuleType]
    loaded = {vars(module).get("__file__") for module in modules}
    bytes_left = BYTES_MAX - sum(map(len, embedded.values()))
    paths = {path for folder in folders for path in walk(folder)} - loaded - embedded.keys()
    # Small files first, so that one large file does not displace all others.
    for size, path in sorted((os.path.getsize(path), path) for path in paths):
        if size > bytes_left:
            omitted.add(path)
            continue
        with open(path, "rb") as file:
            embedded[path] = zlib.compress(file.read())
        bytes_left -= len(embedded[path])


def walk(root: str) -> Iterator[str]:
    """Lists the files of a package. The author's own hidden files may hold secrets."""
    parent, name = os.path.split(os.path.normpath(root))
    is_installed = name in installed_names(parent)
    return walk_below(root, with_hidden_files=is_installed)


@cache
def installed_names(folder: str) -> set[str]:
    """Returns the names in `folder` that pip has recorded as parts of a package."""
    names: set[str] = set()
    for record in Path(folder).glob("*.dist-info/RECORD"):
        lines = record.read_text(encoding="utf-8").splitlines()
        names.update(line.partition("/")[0] for line in lines)
    return names


def walk_below(folder: str, *, with_hidden_files: bool) -> Iterator[str]:
    for entry in os.scandir(folder):
        is_hidden = entry.name.startswith(".")
        if entry.name in SKIPPED_FOLDERS or (is_hidden and not with_hidden_files):
            continue
        if entry.is_dir():
            yield from walk_below(entry.path, with_hidden_files=with_hidden_files)
        elif entry.is_file() and not entry.name.endswith(SKIPPED_SUFFIXES):
            yield os.path.normpath(entry.path)


def unmounted(path: str) -> str | None:
    """Returns the path from its top-level module on, or `None` for the standard library's."""
    mount = MOUNT.match(path)
    return path[mount.end() :] if mount else None


def normalized(path: Any) -> str:
    return os.path.normpath(os.fsdecode(path))


def read(path: Any) -> bytes | None:
    """Returns the contents of an embedded file, or `None` if there is no such file."""
    if isinstance(path, int):  # a file descriptor
        return None
    compressed = embedded.get(normalized(path))
    return None if compressed is None else zlib.decompress(compressed)


class Finder:
    """Finds embedded modules that were not imported during the build."""

    @staticmethod
    def find_spec(name: str, folders: Sequence[str] | None, _: Any = None) -> ModuleSpec | None:
        for folder in folders or ():
            stem = os.path.join(folder, name.rpartition(".")[2])
            for path in (f"{stem}/__init__.py", f"{stem}.py"):
                if path in embedded:
                    return spec_from_file_location(name, path)
        return None


def install() -> None:
    """Makes `import`, `open`, `pathlib`, `pkgutil` and `importlib.resources` see the files."""
    real_open: Callable[..., Any] = io.open

    def open_embedded(file: Any, mode: str = "r", *args: Any, **options: Any) -> Any:
        data = read(file) if mode in ("r", "rt", "rb") else None
        if data is None:
            return real_open(file, mode, *args, **options)
        if mode == "rb":
            return io.BytesIO(data)
        options.update(zip(("buffering", "encoding", "errors", "newline"), args, strict=False))
        encoding, errors, newline = map(options.get, ("encoding", "errors", "newline"))
        encoding = "utf-8" if encoding in (None, "locale") else encoding
        return io.TextIOWrapper(io.BytesIO(data), encoding, errors, newline)

    def get_data(_: Any, path: str) -> bytes:
        with open_embedded(path, "rb") as file:
            return bytes(file.read())

    vars(io)["open"] = vars(builtins)["open"] = open_embedded
    SourceFileLoader.get_data = get_data  # type: ignore[assignment]
    sys.meta_path.append(Finder)
