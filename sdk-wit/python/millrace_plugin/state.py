"""What a plugin remembers."""

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from datetime import datetime
from typing import Any, TypeVar

from . import jsontext
from .answer import written
from .failure import Reject

T = TypeVar("T")

REFUSALS = {
    "BAD_KEY": ("bad_key", "a key has 1 to 256 bytes"),
    "TOO_LARGE": ("change_too_large", "the event changes too much of the state"),
    "FULL": ("state_full", "the subscription remembers as much as it may"),
    "NO_NUMBER": ("no_number", "the value to add to is no number"),
}
"""Why the broker does not keep a change: the codes and details that the event fails with."""

TIMER_REFUSALS = {
    "BAD_KEY": ("bad_key", "a timer's key has 1 to 256 bytes, and no control characters"),
    "TOO_LARGE": ("change_too_large", "the event's timers are too many or too large"),
    "FULL": ("state_full", "the subscription has reached its limit of timers"),
    "BAD_TIME": ("bad_time", "a timer must be later than its event, by at most 100 years"),
}


@dataclass(frozen=True)
class OldEntry:
    """What another version of the plugin remembers under a key."""

    key: str
    value: Any
    ttl_ms: int | None = None
    """How long events still find the value; for good when there is none."""


class State:
    """What a plugin remembers, of one subscription.

    Changes are kept together with the outputs of the event, or not at all if the event fails.
    Values are all that JSON can have.
    """

    def __init__(self, store: Any, timers: Any = None) -> None:
        self._store, self._timers = store, timers

    def get(self, key: str, default: Any = None) -> Any:
        """The value of a key, or `default` when there is none."""
        value = self._store.get(_key(key))
        return default if value is None else jsontext.parse(value)

    def put(self, key: str, value: Any, ttl_ms: int | None = None) -> None:
        """Keeps a value; with `ttl_ms`, for so long."""
        self._change(lambda: self._store.put(_key(key), written(value), ttl_ms))

    def delete(self, key: str) -> None:
        """Forgets a key, if it is there."""
        self._change(lambda: self._store.delete(_key(key)))

    def add(self, key: str, number: int = 1) -> int:
        """Adds to a number, and gives the sum. A key that is not there counts as 0."""
        return int(self._change(lambda: self._store.add(_key(key), number)))

    def items(self, prefix: str = "") -> Iterator[tuple[str, Any]]:
        """All keys with this beginning in their order, with their values."""
        page = self._store.scan(_key(prefix), None, 1000)
        while page:
            yield from ((entry.key, jsontext.parse(entry.value)) for entry in page)
            page = self._store.scan(prefix, page[-1].key, 1000)

    def set_timer(self, key: str, at: datetime, data: Any = None) -> None:
        """Sets a timer, which replaces a pending one with this key.

        `at` must be later than the event. The plugin must have `on_timer`.
        """
        if not isinstance(at, datetime) or at.utcoffset() is None:
            raise TypeError("a timer's time must be a datetime with a time zone")
        at_ms = max(round(at.timestamp() * 1000), 0)
        body = b"" if data is None else written(data)
        self._change(lambda: self._allowed_timers().set(_key(key), at_ms, body), TIMER_REFUSALS)

    def cancel_timer(self, key: str) -> None:
        """Cancels the timer with this key, if it is pending."""
        self._change(lambda: self._allowed_timers().cancel(_key(key)), TIMER_REFUSALS)

    def _allowed_timers(self) -> Any:
        if self._timers is None:
            raise TypeError("a plugin with timers needs the method on_timer")
        return self._timers

    def _change(
        self, make: Callable[[], T], refusals: Mapping[str, tuple[str, str]] = REFUSALS
    ) -> T:
        try:
            return make()
        except Exception as error:
            # The broker's refusal is the value of an error that only components have.
            refusal = getattr(getattr(error, "value", None), "name", "")
            if refusal not in refusals:
                raise
            raise Reject(*refusals[refusal]) from error


def _key(key: object) -> str:
    """Raises for a key of another type, which would crash the interpreter."""
    if isinstance(key, str):
        return key
    raise TypeError(f"a state key must be a string, not a {type(key).__name__}")
