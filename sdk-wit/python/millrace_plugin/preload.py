"""Resolves lazy imports during the build, since a running plugin has no files to import from."""

import dis
import encodings
import gc
import pkgutil
import re
import sys
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from importlib import import_module
from importlib.util import resolve_name
from types import CodeType, FunctionType
from typing import Any, NamedTuple

from . import causes, files, native, standins
from .guards import is_guarded
from .standins import is_lacking, is_standard

IMPLICIT = ("_pylong", "_strptime", "unicodedata")
"""Modules that the interpreter's C code imports on demand."""

UNUSED = re.compile(
    r"(_aix_support|_osx_support|_pyrepl|argparse|asyncio|code|concurrent|ctypes|doctest|ftplib"
    r"|getopt|getpass|http|importlib\.(metadata|readers)|multiprocessing|optparse|pdb|py_compile"
    r"|pydoc|rlcompleter|smtplib|socket|ssl|subprocess|tarfile|tkinter|tracemalloc|unittest"
    r"|urllib\.request|webbrowser)\b"
)
"""Large modules for tools, processes or the network. They are not preloaded for libraries."""

IMPORT_NAME = dis.opmap["IMPORT_NAME"]

IMPORT_STATEMENT = re.compile(r"\s*(?:from|import) +([\w.]+)")


class LateImport(NamedTuple):
    """An import in a function of the project or of a library."""

    name: str
    """What is imported. It may be a member, and not a module."""
    place: str
    is_own: bool
    has_fallback: bool
    is_declared: bool
    """Whether the importer's package, or the project, requires the imported package."""


class Preloader:
    """Imports the modules that loaded functions may import.

    `is_own` returns whether a source file belongs to the plugin's project. `declared` is the result
    of `dependencies.declarations`.
    """

    def __init__(self, is_own: Callable[[str], bool], declared: Mapping[str, Any]) -> None:
        self._is_own = is_own
        self._declared = declared
        self._scanned: set[int] = set()
        self._imports: list[LateImport] = []
        self._needing_standins: set[str] = set()

    def load_related(self) -> None:
        """Imports all codecs, what the project imports, and what a library imports of itself."""
        codecs = [f"encodings.{module.name}" for module in pkgutil.iter_modules(encodings.__path__)]
        self._load_all({*IMPLICIT, *codecs})

    def load_required(self) -> None:
        """Imports declared dependencies, and modules that need stand-ins.

        It leaves out a package that some function can do without, which keeps its fallback.
        """
        tried: set[str] = set()
        while names := self._required_names() - tried:
            tried |= names
            for name in sorted(names):
                self._load_with_standins(name)
            self._load_all(self._scan())

    def imports_lacking_modules(self) -> bool:
        """Whether a function needs stand-ins when it runs."""
        return any(is_lacking(late.name) and not late.has_fallback for late in self._imports)

    def warnings(self) -> list[str]:
        """Describes the imports of the project's functions that will fail."""
        causes_by_place: dict[str, str] = {}
        for late in self._imports:
            if late.is_own and not late.has_fallback and late.name in causes.failed_imports:
                cause = causes.failed_imports[late.name]
                causes_by_place.setdefault(late.place, f"importing {late.name} will fail: {cause}")
        return [f"{place}: {cause}" for place, cause in sorted(causes_by_place.items())]

    def _load_all(self, pending: set[str]) -> None:
        while pending:
            for name in sorted(pending):
                self._load(name)
            pending = self._scan()

    def _load(self, name: str) -> bool:
        """Imports a module, or notes why it cannot. It may be optional, so the build goes on."""
        try:
            import_module(name)
        except (Exception, SystemExit) as error:  # noqa: BLE001
            if not (is_standard(name) or is_lacking(name)):
                self._note_failure(name, error)
            return False

        causes.failed_imports.pop(name, None)
        return True

    def _note_failure(self, name: str, error: BaseException) -> None:
        missing = [each for link in causes.chain(error) for each in causes.missing_modules(link)]
        if any(map(is_lacking, missing)):
            self._needing_standins.add(name)

        # A member of a module is not found either, which is no failure.
        if missing[:1] == [name] and "." in name and not native.is_native(name):
            return
        cause = causes.at_build(error, self._declared["packages"])
        causes.failed_imports[name] = cause or f"the build's import of it raised {error!r}."

    def _load_with_standins(self, name: str) -> None:
        before = dict(sys.modules)

        # A failed import leaves submodules behind, which a new parent would not know.
        for module in sorted(before):
            parent = module.rpartition(".")[0]
            if parent and parent not in sys.modules and not is_standard(module):
                del sys.modules[module]
        with standins.installed():
            is_loaded = self._load(name)

        # What a failed import has loaded would only add to the component's size.
        if not is_loaded:
            for module in sys.modules.keys() - before.keys():
                if top_of(module) not in before and not is_standard(module):
                    del sys.modules[module]
        for module, value in before.items():
            sys.modules.setdefault(module, value)

    def _required_names(self) -> set[str]:
        optional = {late.name for late in self._imports if late.has_fallback}
        optional_packages = set(map(top_of, optional)) - sys.modules.keys()

        names = set()
        for late in self._imports:
            if late.name in optional or top_of(late.name) in optional_packages:
                continue
            is_unbundled = late.is_declared and not is_importable_later(late.name)
            if is_unbundled or late.name in self._needing_standins:
                names.add(late.name)
        return names

    def _scan(self) -> set[str]:
        """Returns the modules to preload for the functions that are new since the last scan."""
        pending: set[str] = set()
        for function in gc.get_objects():
            if type(function) is FunctionType and id(function.__code__) not in self._scanned:
                self._scanned.add(id(function.__code__))
                pending.update(self._scan_function(function))
        return pending - sys.modules.keys()

    def _scan_function(self, function: FunctionType) -> Iterator[str]:
        """Notes a function's imports. Yields them, except for a library's of other packages."""
        path = function.__code__.co_filename
        is_own = self._is_own(path)
        if not is_own and function.__name__.startswith(("_test", "_main")):
            return

        package = function.__globals__.get("__package__") or ""
        importer = top_of(function.__globals__.get("__name__") or "")
        for name, code, op in imported_names(function.__code__, package):
            if "__main__" in name:
                continue

            is_related = is_standard(name) or top_of(name) == top_of(package)
            is_statement = op.opcode == IMPORT_NAME
            if is_statement and (is_own or (is_related and not UNUSED.match(name))):
                yield name

            is_declared = not is_related and self._is_declared(top_of(name), importer)
            if not is_standard(importer) and (is_statement or is_declared):
                place = f"{files.unmounted(path)}:{op.positions and op.positions.lineno}"
                has_fallback = is_guarded(code, op.offset)
                self._imports.append(LateImport(name, place, is_own, has_fallback, is_declared))

    def _is_declared(self, module: str, importer: str) -> bool:
        required = self._declared["dependencies"].get(importer, ())
        return module in required or module in self._declared["project"]


def is_importable_later(name: str) -> bool:
    """Whether a module will be embedded with its loaded package, and imports nothing new.

    Preloading it would only add to the size, which is much for a table of patterns.
    """
    if name in sys.modules:
        return True
    if top_of(name) not in sys.modules:
        return False

    for folder in getattr(sys.modules[top_of(name)], "__path__", ()):
        stem = "/".join([folder, *name.split(".")[1:]])
        for path in (f"{stem}.py", f"{stem}/__init__.py"):
            with suppress(OSError), open(path, encoding="latin-1") as source:
                statements = filter(None, map(IMPORT_STATEMENT.match, source))
                return all(statement[1] in sys.modules for statement in statements)

    # It is a member, or native. Its module has an entry of its own.
    return not native.is_native(name)


def top_of(module: str) -> str:
    return module.partition(".")[0]


def imported_names(code: CodeType, package: str) -> Iterator[tuple[str, CodeType, dis.Instruction]]:
    """Yields the names that a function imports, and where. Not all of them are modules."""
    if IMPORT_NAME in code.co_code[::2] or "import_module" in code.co_names:
        ops = [op for op in dis.get_instructions(code) if op.opname != "EXTENDED_ARG"]
        # The two instructions before IMPORT_NAME load the relative level and the `from` list.
        for level, members, op in zip(ops, ops[1:], ops[2:], strict=False):
            if op.opcode == IMPORT_NAME:
                with suppress(ImportError):
                    name = resolve_name("." * level.argval + op.argval, package)
                    yield name, code, op
                    for member in members.argval or ():
                        yield f"{name}.{member}", code, op

            is_text = op.opname == "LOAD_CONST" and isinstance(op.argval, str)
            if is_text and "import_module" in (level.argval, members.argval):
                yield op.argval, code, op

    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield from imported_names(constant, package)
