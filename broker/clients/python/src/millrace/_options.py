"""Errors for unknown options that name the right one."""

import difflib
import functools
import inspect
import math
import re
from collections.abc import Callable, Collection
from datetime import timedelta
from typing import ParamSpec, TypeVar

P = ParamSpec("P")
T = TypeVar("T")
Seconds = float | timedelta
# Names in the other libraries and in CloudEvents that do not resemble ours.
_SYNONYMS = {
    "delay": "seconds",
    "partitionkey": "key",
    "datacontenttype": "content_type",
    "server": "urls",
    "visibility": "lease",
}


def unknown_option(name: str, known: Collection[str], advice: str = "") -> TypeError:
    plain = re.sub("_|(?<=.)(seconds|ms|millis|file)$", "", name.lower())
    spellings = {it.replace("_", ""): it for it in known}
    spellings |= {other: it for other, it in _SYNONYMS.items() if it in known}
    if close := difflib.get_close_matches(plain, spellings, 1, 0.7):
        advice = f"did you mean `{spellings[close[0]]}`?"
    advice = advice or f"the options are {', '.join(known)}"
    return TypeError(f"unexpected keyword argument {name!r}; {advice}")


def checks_options(function: Callable[P, T]) -> Callable[P, T]:
    parameters = inspect.signature(function).parameters.values()
    known = [it.name for it in parameters if it.name != "self" and it.kind != it.VAR_POSITIONAL]

    @functools.wraps(function)
    def checked(*args: P.args, **kwargs: P.kwargs) -> T:
        for name in kwargs:
            if name not in known:
                raise unknown_option(name, known)
        return function(*args, **kwargs)

    return checked


def to_seconds(time: Seconds) -> float:
    return time.total_seconds() if isinstance(time, timedelta) else time


def whole_seconds(time: Seconds | None) -> float | None:
    """Rounds up, since the broker counts whole seconds. It refuses what is out of range."""
    seconds = None if time is None else to_seconds(time)
    return math.ceil(seconds) if isinstance(seconds, float) and 0 <= seconds < math.inf else seconds
