"""Imports during the build what a plugin would import later, when there are no files."""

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
"""Large modules that libraries import for tools, processes or the network."""

IMPORT_NAME = dis.opmap["IMPORT_NAME"]


def preload(is_own: Callable[[str], bool]) -> None:
    """Imports all codecs, and what the functions of loaded modules import.

    `is_own` says whether a source file belongs to the plugin's project.
    """
    codecs = [f"encodings.{module.name}" for module in pkgutil.iter_modules(encodings.__path__)]
    wanted = {*IMPLICIT, *codecs}
    scanned: set[int] = set()
    while wanted:
        for name in sorted(wanted):
            # A module may be optional. If it is not, its import fails again when it is needed.
            with suppress(Exception, SystemExit):
                import_module(name)
        wanted = set()
        for function in gc.get_objects():
            if type(function) is FunctionType and id(function.__code__) not in scanned:
                scanned.add(id(function.__code__))
                wanted.update(needed_by(function, is_own(function.__code__.co_filename)))
        wanted -= sys.modules.keys()


def needed_by(function: FunctionType, is_own: bool) -> Iterator[str]:
    """The modules to load for a function. A library's optional dependencies are left out."""
    if not is_own and function.__name__.startswith(("_test", "_main")):
        return
    package = function.__globals__.get("__package__") or ""
    for name in imports(function.__code__, package):
        top = name.partition(".")[0]
        is_related = top in sys.stdlib_module_names or top == package.partition(".")[0]
        if "__main__" not in name and (is_own or (is_related and not UNUSED.match(name))):
            yield name


def imports(code: CodeType, package: str) -> Iterator[str]:
    """The names in the `import` statements of a function. Not all of them are modules."""
    if IMPORT_NAME in code.co_code[::2]:
        steps = [one for one in dis.get_instructions(code) if one.opname != "EXTENDED_ARG"]
        for level, members, step in zip(steps, steps[1:], steps[2:], strict=False):
            if step.opcode == IMPORT_NAME:
                with suppress(ImportError):
                    name = resolve_name("." * level.argval + step.argval, package)
                    yield name
                    yield from (f"{name}.{member}" for member in members.argval or ())
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield from imports(constant, package)
