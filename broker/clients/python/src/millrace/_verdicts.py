"""The exceptions with which a handler chooses what happens to its message."""

import functools
import math
from datetime import timedelta

from ._events import Message
from ._log import log
from ._options import checks_options, to_seconds

DELAY_SECONDS_MAX = 3_162_240_000


class Retry(Exception):
    """Raise this in a handler to get the message again, by default after `retry_seconds`."""

    @checks_options
    def __init__(
        self, reason: str | None = None, *, seconds: float | timedelta | None = None
    ) -> None:
        seconds = None if seconds is None else to_seconds(seconds)
        if seconds is not None and not 0 <= seconds <= DELAY_SECONDS_MAX:
            raise ValueError(f"seconds must be 0 to {DELAY_SECONDS_MAX}")
        # Taking it as the delay would change what `Retry(response.status)` does.
        if seconds is None and isinstance(reason, int | float | timedelta):
            _warn_of_numeric_reason()

        super().__init__(reason)
        self.reason = None if reason is None else str(reason)
        self.seconds = None if seconds is None else math.ceil(seconds)


class Reject(Exception):
    """Raise this in a handler to dead-letter the message, or delete it if its queue cannot.

    In a batch handler, `message` names the bad one. Without it, the batch is narrowed down.
    """

    def __init__(self, reason: str | None = None, *, message: Message | None = None) -> None:
        if not isinstance(message, Message | None):
            raise TypeError("message must be one of the messages that the handler got")

        super().__init__(reason)
        # Unlike a message, its receipt can be pickled by a process pool.
        self._receipt = message.receipt if message else None
        self.reason = None if reason is None else str(reason)


@functools.cache
def _warn_of_numeric_reason() -> None:
    """The cache makes it warn once."""
    log("the first argument of Retry is its reason: for a delay, write Retry(seconds=60)")
