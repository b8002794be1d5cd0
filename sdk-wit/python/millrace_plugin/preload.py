"""Resolves lazy imports during the build, since a running plugin has no files to import from."""

import dis
import encodings
import gc
import pkgutil
import re
import sys
from collections.abc import Callable, Iterator
from contextlib import suppress
from importlib import import_module
from importlib.util import resolve_name
from types import CodeType, FunctionType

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


def preload(is_own: Callable[[str], bool]) -> None:
    """Imports all codecs, and every module that a loaded function may import.

    `is_own` returns whether a source file belongs to the plugin's project.
    """
    codecs = [f"encodings.{module.name}" for module in pkgutil.iter_modules(encodings.__path__)]
    pending = {*IMPLICIT, *codecs}
    scanned: set[int] = set()
    while pending:
        for name in sorted(pending):
            # A module may be optional. If it is not, its import fails again when it is needed.
            with suppress(Exception, SystemExit):
                import_module(name)
        pending = set()
        for function in gc.get_objects():
            if type(function) is FunctionType and id(function.__code__) not in scanned:
                scanned.add(id(function.__code__))
                path = function.__code__.co_filename
                pending.update(modules_to_preload(function, is_own(path)))
        pending -= sys.modules.keys()


def modules_to_preload(function: FunctionType, is_own: bool) -> Iterator[str]:
    """Yields the modules to preload for a function, without a library's optional dependencies."""
    if not is_own and function.__name__.startswith(("_test", "_main")):
        return
    package = function.__globals__.get("__package__") or ""
    for name in imported_names(function.__code__, package):
        top = name.partition(".")[0]
        is_related = top in sys.stdlib_module_names or top == package.partition(".")[0]
        if "__main__" not in name and (is_own or (is_related and not UNUSED.match(name))):
            yield name


def imported_names(code: CodeType, package: str) -> Iterator[str]:
    """Yields the names in a function's `import` statements. Not all of them are modules."""
    if IMPORT_NAME in code.co_code[::2]:
        ops = [op for op in dis.get_instructions(code) if op.opname != "EXTENDED_ARG"]
        # The two instructions before IMPORT_NAME load the relative level and the `from` list.
        for level, members, op in zip(ops, ops[1:], ops[2:], strict=False):
            if op.opcode == IMPORT_NAME:
                with suppress(ImportError):
                    name = resolve_name("." * level.argval + op.argval, package)
                    yield name
                    yield from (f"{name}.{member}" for member in members.argval or ())
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield from imported_names(constant, package)
