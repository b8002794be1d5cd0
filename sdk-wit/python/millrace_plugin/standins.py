"""Stand-ins for the standard modules that the sandbox's interpreter lacks. They fail on use.

Only an import whose failure nothing would handle gets one. None enters `sys.modules`, so code that
tests for a module with `try` still finds that it is missing.
"""

import builtins
import re
import sys
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from types import FrameType, ModuleType
from typing import Any, NoReturn

from .guards import is_guarded

LACKING = re.compile(
    r"(_?(bz2|ctypes|curses|lzma|ssl|tkinter)|compression\.(bz2|lzma|zstd)|fcntl|grp|mmap|msvcrt"
    r"|pty|pwd|readline|resource|syslog|termios|tty|turtle|winreg|winsound"
    r"|_(dbm|gdbm|hashlib|multiprocessing|posixshmem|posixsubprocess|uuid|winapi|zstd)"
    # An author's Python 3.11 has these, but the sandbox's newer one does not.
    r"|aifc|asynchat|asyncore|audioop|cgi|cgitb|chunk|crypt|distutils|imghdr|imp|lib2to3|mailcap"
    r"|nis|nntplib|ossaudiodev|pipes|smtpd|sndhdr|spwd|sunau|telnetlib|uu|xdrlib)(\.|$)"
)

_real_import = builtins.__import__


class UnavailableError(ImportError):
    """A plugin used a standard module that the sandbox lacks."""


def is_lacking(module: str | None) -> bool:
    return LACKING.match(module or "") is not None


def is_standard(module: str) -> bool:
    return module.partition(".")[0] in sys.stdlib_module_names


def absence(module: str) -> str:
    """Says that the sandbox lacks this module."""
    if module.partition(".")[0] in ("ctypes", "_ctypes"):
        return "the sandbox cannot load native code, and has no module ctypes"
    return f"the sandbox's Python has no module {module}"


class Member(type):
    """A member of a stand-in. It is a class, to serve in annotations, bases and `except`."""

    def _fail(cls, *_: Any, **__: Any) -> NoReturn:
        origin = next(base for base in cls.__mro__ if "_stands_for" in vars(base))
        module, name = origin.__module__, origin.__qualname__
        raise UnavailableError(f"{module}.{name} cannot be used: {absence(module)}", name=module)

    __call__ = __str__ = __int__ = __index__ = __float__ = _fail
    __lt__ = __le__ = __gt__ = __ge__ = __add__ = __mul__ = __and__ = _fail

    def __bool__(cls) -> bool:
        # Classes and functions are true, but the value of a constant is unknown.
        if cls.__name__.isupper():
            cls._fail()
        return True

    def __getattr__(cls, name: str) -> Any:
        if name.startswith("_"):
            raise AttributeError(name)
        return member(cls.__module__, f"{cls.__qualname__}.{name}")


def member(module: str, name: str) -> Member:
    is_exception = name.lower().endswith(("error", "exception"))
    bases = (Exception,) if is_exception else ()
    namespace = {"__module__": module, "__qualname__": name, "_stands_for": name}
    return Member(name.rpartition(".")[2], bases, namespace)


class StandIn(ModuleType):
    """A module whose members fail on use, except for those that the sandbox has."""

    def __getattr__(self, name: str) -> Any:
        if name.startswith("__"):
            raise AttributeError(name)

        # A package such as `concurrent.futures` lacks only some of its members.
        with suppress(KeyError, AttributeError, ImportError):
            return getattr(sys.modules[self.__name__], name)
        vars(self)[name] = member(self.__name__, name)
        return vars(self)[name]


def has_fallback(importer: FrameType) -> bool:
    """Whether this frame, or one of its callers in the plugin, may handle a failed import."""
    frame: FrameType | None = importer
    while frame is not None:
        is_machinery = frame.f_code.co_filename.startswith("<frozen importlib")
        if not is_machinery and frame.f_globals is not globals():
            if frame.f_globals.get("__package__") == __package__:
                return False
            if is_guarded(frame.f_code, frame.f_lasti):
                return True
        frame = frame.f_back
    return False


def tolerant_import(
    name: str,
    globals: Mapping[str, Any] | None = None,
    locals: Mapping[str, Any] | None = None,
    fromlist: Sequence[str] | None = (),
    level: int = 0,
) -> ModuleType:
    """`__import__`, with stand-ins."""
    try:
        return _real_import(name, globals, locals, fromlist or (), level)
    except ModuleNotFoundError as error:
        is_replaceable = level == 0 and (is_standard(name) or is_lacking(name))
        if not (is_replaceable and is_lacking(error.name)):
            raise

        # A standard module fails as a whole, so that errors name `ssl` and not `_ssl`.
        importer = sys._getframe(1)
        if is_standard(importer.f_globals.get("__name__", "")) or has_fallback(importer):
            raise
    return StandIn(name if fromlist else name.partition(".")[0])


def install() -> None:
    if builtins.__import__ is _real_import:
        vars(builtins)["__import__"] = tolerant_import


@contextmanager
def installed() -> Iterator[None]:
    """Provides stand-ins for a while. Imports cost less without them."""
    install()
    try:
        yield
    finally:
        # A library may have put its own function in front.
        if builtins.__import__ is tolerant_import:
            vars(builtins)["__import__"] = _real_import
