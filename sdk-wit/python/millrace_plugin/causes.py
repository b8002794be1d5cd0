"""Explains the errors that a plugin gets only in the sandbox, at the build or at an event."""

import re
from collections.abc import Iterator, Mapping
from traceback import walk_tb
from typing import NamedTuple

from . import files, native
from .standins import UnavailableError, absence, is_lacking, is_standard

REMEDY = "Plugins cannot use native code: choose a package in pure Python."

failed_imports: dict[str, str] = {}
"""Why the build could not preload a module, by its name."""

native_modules: set[str] = set()
"""The native modules of the bundled packages, which these may import by name."""


def at_build(error: BaseException, packages: Mapping[str, str]) -> str | None:
    """Returns why an import failed, if the sandbox is the cause.

    `packages` maps top-level modules to the names that install them.
    """
    innermost = next(reversed(list(places(error))), None)
    user = packages.get(innermost.top) if innermost else None

    for link in chain(error):
        if isinstance(link, UnavailableError):
            return f"in the package {user}, {link}." if user else f"{link}."
        for module in missing_modules(link):
            if native.is_native(module):
                top = module.partition(".")[0]
                package = packages.get(top, top)
                return f"the package {package} needs native code ({module}). {REMEDY}"
            if is_lacking(module):
                return f"{absence(module.removeprefix('_'))}."

    # A package may hide the failed import, and raise any error later.
    if innermost and any(native.libraries_in(innermost.package_folder)):
        package = user or innermost.top
        return f"the package {package} has native code, and failed with {error!r}. {REMEDY}"
    return None


def at_event(error: BaseException) -> str | None:
    """Returns what the sandbox lacked, if that caused the error."""
    for link in chain(error):
        if isinstance(link, UnavailableError):
            return None if link is error else f"{link}."
        if isinstance(link, FileNotFoundError) and link.filename:
            return missing_file(link.filename)
        if modules := missing_modules(link):
            return missing_module(modules, isinstance(link, ModuleNotFoundError))
    return None


def missing_file(path: str) -> str:
    if files.normalized(path) in files.omitted:
        return f"the file did not fit into the component's {files.BYTES_MAX >> 20} MiB of files."
    return "the sandbox has only the files of imported packages. Read others at module level."


def missing_module(modules: list[str], is_module: bool) -> str | None:
    """`is_module` is false if the import may only have misspelled a member."""
    for module in modules:
        if module in failed_imports:
            return failed_imports[module]
        if module in native_modules:
            return f"the module {module} is native code. {REMEDY}"
        if is_lacking(module):
            return f"{absence(module.removeprefix('_'))}."
    if not is_module:
        return None

    advice = f"the build did not bundle {modules[0]}. Import it at the top of the plugin."
    return advice if is_standard(modules[0]) else f"{advice} It must be pure Python."


def chain(error: BaseException) -> Iterator[BaseException]:
    """Yields an error, and then those that led to it."""
    seen = set()
    link: BaseException | None = error
    while link is not None and id(link) not in seen:
        seen.add(id(link))
        yield link
        link = link.__cause__ or link.__context__


def missing_modules(error: BaseException) -> list[str]:
    """Returns the modules whose absence the error may report."""
    if not isinstance(error, ImportError) or not error.name:
        return []
    if not isinstance(error, ModuleNotFoundError):
        member = re.match(r"cannot import name '(\w+)'", str(error))
        return [error.name, f"{error.name}.{member[1]}"] if member else [error.name]
    # Its subclass in `importlib.metadata` names a package whose metadata is missing.
    return [error.name] if type(error) is ModuleNotFoundError else []


class Place(NamedTuple):
    """A line of a traceback."""

    top: str
    """The top-level package, or the file of a top-level module."""
    package_folder: str
    text: str


def places(error: BaseException) -> Iterator[Place]:
    """Yields the lines of the project and its packages that an error passed, outermost first."""
    for frame, line in walk_tb(error.__traceback__):
        path = frame.f_code.co_filename
        file = files.unmounted(path)
        if file and frame.f_globals.get("__package__") != __package__:
            top = file.partition("/")[0]
            yield Place(top, path.removesuffix(file) + top, f"{file}:{line}")


def route(error: BaseException) -> str:
    """Shows how the plugin came to need what failed, with one line of each package."""
    return " -> ".join({place.top: place.text for place in places(error)}.values())
