"""A plugin that decides about events: what components and tests have in common."""

import logging
import sys
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any

from . import causes, jsontext, lookups
from .answer import Change, destinations, encoded, encoded_output
from .event import Event, Handed
from .failure import Reject, Retry
from .plugin import Admission, Filter, Migrating, Plugin, Router, Stateful, Transform, Wishes
from .state import OldEntry, State

Forms = Mapping[type[Plugin], Callable[[Any], Any]]
"""How the answers of each kind of plugin are told."""

log = logging.getLogger(__name__)

METHODS: dict[type[Plugin], str] = {
    Filter: "matches",
    Router: "route",
    Transform: "transform",
    Stateful: "handle",
    Admission: "admit",
}
"""By which method the plugins of each kind decide."""

TIMER_TYPE = "millrace.timer"

WISHES_MAX = 64
"""The most attributes that a plugin may wish for."""

PASSED_ON = (Reject, Retry, MemoryError)
"""What `rejection` is not for. Other events may have used up the memory: the broker finds out."""


def kind_of(plugin: type[Plugin]) -> type[Plugin]:
    """What a plugin is derived from."""
    return next(kind for kind in METHODS if issubclass(plugin, kind))


def has_timers(plugin: type[Plugin]) -> bool:
    """Whether a plugin has timers. Only then does its component import them."""
    return issubclass(plugin, Stateful) and plugin.on_timer is not Stateful.on_timer


class Instance:
    """A configured plugin, which tells its answers in the form of whoever asks.

    `store`, `timers` and `lookup_source` are the imports of a plugin that has them.
    """

    def __init__(
        self,
        plugin: type[Plugin],
        config: str,
        destinations: Sequence[str],
        forms: Forms,
        store: Any = None,
        timers: Any = None,
        lookup_source: lookups.Source | None = None,
    ) -> None:
        self._lookup_source = lookup_source
        self._begin_call()
        made = plugin(jsontext.parse(config), destinations)
        kind = kind_of(plugin)
        names = list(made.wishes.attributes)
        self._timer_at = None
        if timers is not None:
            names += [name for name in ("type", "subject") if name not in names]
            self._timer_at = (names.index("type"), names.index("subject"))
        # The encoding of new data depends on the media type.
        is_needed = kind not in (Filter, Router) and "datacontenttype" not in names
        if is_needed and len(names) < WISHES_MAX:
            names.append("datacontenttype")
        self._media_type_at = names.index("datacontenttype") if "datacontenttype" in names else None
        self._plugin, self._kind, self.wishes = made, kind, Wishes(names, bool(made.wishes.body))
        self._decide, self._form = getattr(made, METHODS[kind]), forms[kind]
        self._state = State(store, timers)

    def decide(self, handed: Handed) -> Any:
        """The answer for one event. Raises `Reject` or `Retry`."""
        self._begin_call()
        try:
            event = Event(self._plugin.wishes, handed)
            key = None if self._timer_at is None else timer_key(handed, *self._timer_at)
            if key is not None and isinstance(self._plugin, Stateful):
                result: Any = self._plugin.on_timer(key, event, self._state)
            elif self._kind is Stateful:
                result = self._decide(event, self._state)
            else:
                result = self._decide(event)
            at = self._media_type_at
            return self._form(self._encoded(result, None if at is None else handed.attributes[at]))
        except PASSED_ON:
            raise
        except Exception as error:
            raise rejection(error) from error

    def _begin_call(self) -> None:
        # A test can have several instances, each with its own lookups.
        lookups.source = self._lookup_source
        jsontext.forget_unused_numbers()

    def _encoded(self, result: Any, media_type: str | None) -> Any:
        if self._kind is Filter:
            return result
        if self._kind is Router:
            return destinations(result)
        if self._kind is Admission:
            if result is not None and not isinstance(result, Change):
                raise TypeError(
                    f"admit must return a Change or None, not a {type(result).__name__}: "
                    "raise Reject to refuse an event"
                )
            return None if result is None else encoded(result, media_type)
        if type(result) is not list and isinstance(result, Mapping | str | bytes):
            raise TypeError(f"the outputs must be a list, not a {type(result).__name__}")
        return [encoded_output(output, media_type) for output in result]

    def migrate(self, old: Iterable[Any]) -> None:
        """Makes the state of what another version remembers. Raises `Reject` or `Retry`."""
        assert isinstance(self._plugin, Migrating), "it has no `migrate`"
        self._begin_call()
        try:
            for entry in old:
                value = jsontext.parse(entry.value)
                self._plugin.migrate(OldEntry(entry.key, value, entry.ttl_ms), self._state)
        except PASSED_ON:
            raise
        except Exception as error:
            raise rejection(error) from error


def timer_key(handed: Handed, type_at: int, subject_at: int) -> str | None:
    """Returns the timer's key if the event is a timer."""
    return handed.attributes[subject_at] if handed.attributes[type_at] == TIMER_TYPE else None


def rejection(error: Exception) -> Reject:
    """Logs an exception that a plugin has not caught, and returns the failure of its event."""
    log.error("a plugin raised what is neither Reject nor Retry", exc_info=error)
    detail = f"{type(error).__name__}: {error}"
    if sys.platform == "wasi" and (cause := causes.at_event(error)):
        detail += f"; {cause}"
    return Reject("uncaught_error", detail)
