"""Records which files go into a component, for its source digest.

This runs in the interpreter that the build snapshots, so it sees what is really read: modules of
the project and its packages, and data that they load. It wraps the file functions, because an
audit hook cannot be removed and would slow down the finished plugin.
"""

import builtins
import io
import os
import re
import stat
import sys
from collections.abc import Callable, Mapping
from contextlib import suppress
from hashlib import sha256
from importlib.machinery import SourceFileLoader
from types import ModuleType
from typing import Any

BUILD_PRODUCT = re.compile(r"\..*|__pycache__|.*\.(pyc|wasm)")
"""Names whose mere presence depends on the checkout or on earlier builds."""

_real_open = io.open
_real_stat = os.stat
_real_listdir = os.listdir


class Observed:
    """A file function that reports its path first. Unlike a `def`, it never becomes a method."""

    def __init__(self, function: Callable[..., Any], report: Callable[[Any], None]) -> None:
        self.__wrapped__ = function
        self._report = report

    def __call__(self, *args: Any, **options: Any) -> Any:
        self._report(args[0] if args else options.get("file", options.get("path")))
        return self.__wrapped__(*args, **options)

    def __getattr__(self, name: str) -> Any:
        return getattr(self.__wrapped__, name)


class Recorder:
    """Collects a line for each file that is read, tested or listed between `start` and `stop`.

    componentize-py mounts the project as `0` in `root`, and folders of packages as further numbers.
    """

    def __init__(self, root: str = "/") -> None:
        self._root = os.path.join(root, "")
        self._lines: set[str] = set()
        self._read_paths: set[str] = set()
        self._originals: list[tuple[Any, str, Any]] = []

    def start(self) -> None:
        # `_io.open` reads the sources of modules.
        for module in (builtins, io, sys.modules["_io"], os):
            self._observe(module, "open", self._add_content)
        for name in ("stat", "lstat", "access"):
            self._observe(os, name, self._add_presence)
        for name in ("listdir", "scandir"):
            self._observe(os, name, self._add_listing)
        self._observe_raw_files()

    def stop(self) -> None:
        # The SDK was loaded before the start, and extension modules are not opened as files.
        for module in list(sys.modules.values()):
            if type(module) is ModuleType:
                self._add_content(vars(module).get("__file__"))

        while self._originals:
            setattr(*self._originals.pop())

    def save(self, path: str, embedded: Mapping[str, bytes]) -> None:
        """Writes the lines to `path`, with one for each of the `embedded` files."""
        for embedded_path, content in embedded.items():
            self._add_line("embedded", embedded_path, sha256(content).hexdigest())

        with _real_open(path, "w", encoding="ascii") as file:
            file.writelines(sorted(self._lines))
        self._lines.clear()
        self._read_paths.clear()

    def _replace(self, owner: Any, name: str, replacement: Any) -> None:
        self._originals.append((owner, name, getattr(owner, name)))
        setattr(owner, name, replacement)

    def _observe(self, module: ModuleType, name: str, report: Callable[[Any], None]) -> None:
        self._replace(module, name, Observed(getattr(module, name), report))

    def _observe_raw_files(self) -> None:
        """Covers `io.FileIO` and `pkgutil.get_data`, which bypass `open`."""
        report = self._add_content
        real_get_data = SourceFileLoader.get_data

        class FileIO(io.FileIO):
            def __init__(self, file: Any, *args: Any, **options: Any) -> None:
                report(file)
                super().__init__(file, *args, **options)

        def get_data(loader: SourceFileLoader, path: str) -> bytes:
            report(path)
            return real_get_data(loader, path)

        self._replace(io, "FileIO", FileIO)
        self._replace(SourceFileLoader, "get_data", get_data)

    def _mounted_path(self, target: Any) -> str | None:
        """Returns the absolute path of `target` if it is an input of the build."""
        # A module may have kept a wrapper, and call it after the build.
        is_recording = bool(self._originals)
        if not is_recording or not isinstance(target, str | bytes | os.PathLike):
            return None

        path = os.path.abspath(os.fsdecode(target))
        mount = path.removeprefix(self._root).partition("/")[0]
        return path if mount.isdigit() else None

    def _add_content(self, target: Any) -> None:
        path = self._mounted_path(target)
        if path is None or path in self._read_paths:
            return

        # Hashing now, and not at the end, keeps an edit during the build out of the digest.
        with suppress(OSError), _real_open(path, "rb") as file:
            self._add_line("read", path, sha256(file.read()).hexdigest())
            self._read_paths.add(path)

    def _add_presence(self, target: Any) -> None:
        path = self._mounted_path(target)
        if path is None or BUILD_PRODUCT.fullmatch(os.path.basename(path)):
            return

        with suppress(OSError):
            status = _real_stat(path)
            self._add_line("found", path, "folder" if stat.S_ISDIR(status.st_mode) else "file")

    def _add_listing(self, target: Any) -> None:
        path = self._mounted_path(target)
        if path is None:
            return

        # To find one package's metadata, Python lists all that are installed, even unused ones.
        if sys._getframe(2).f_globals.get("__name__") == "importlib.metadata":
            return
        with suppress(OSError):
            names = [name for name in _real_listdir(path) if not BUILD_PRODUCT.fullmatch(name)]
            self._add_line("listed", path, ascii(sorted(names)))

    def _add_line(self, action: str, path: str, detail: str) -> None:
        # The numbers of the other folders depend on how Python is installed.
        mount, _, relative_path = path.removeprefix(self._root).partition("/")
        origin = "project" if mount == "0" else "packages"
        self._lines.add(f"{action} {origin} {relative_path!a} {detail}\n")
