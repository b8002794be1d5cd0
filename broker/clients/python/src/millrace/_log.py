"""The library's log, in which a frequent failure does not hide a rare one."""

import logging
from collections.abc import Hashable
from dataclasses import dataclass

from ._errors import Error
from ._loop import may_switch, monotonic

QUIET_SECONDS = 10
SUBJECTS_MAX = 1000
_logger = logging.getLogger("millrace")


def log(text: str, level: int = logging.WARNING, cause: BaseException | None = None) -> None:
    with may_switch():
        _logger.log(level, "%s", text, exc_info=cause)


@dataclass(slots=True)
class _Repeats:
    subject: str
    quiet_until: float
    count: int = 0

    def report(self) -> None:
        if self.count:
            log(f"{self.subject} ({self.count} more since the last report)")


class Throttle:
    """Logs a failure at most once in ten seconds, and counts its repeats. For any thread."""

    def __init__(self) -> None:
        self._seen: dict[Hashable, _Repeats] = {}

    def warn(
        self, subject: str, text: object, kind: Hashable = None, cause: BaseException | None = None
    ) -> None:
        """Failures are the same if they have the same `subject` and `kind`."""
        now, key = monotonic(), (subject, kind)
        fresh = _Repeats(subject, now + QUIET_SECONDS)
        last = self._seen.setdefault(key, fresh)
        if last is not fresh and now < last.quiet_until:
            last.count += 1
            return
        self._seen[key] = fresh
        more = f" (and {last.count} more since the last report)" if last.count else ""
        log(f"{subject}: {text}{more}", cause=cause)
        if len(self._seen) > SUBJECTS_MAX:
            self.flush()

    def flush(self) -> None:
        """Reports the repeats that have not been logged, and forgets all failures."""
        seen, self._seen = self._seen, {}
        for repeats in seen.copy().values():
            repeats.report()


warn = Throttle().warn


def warn_of(subject: str, error: Error) -> None:
    """Logs a failed attempt with its address."""
    place = f" at {error._url}" if error._url and error._url not in error.args[0] else ""
    # The broker's texts vary with the request, and the library's own with the cause.
    kind = (error.code, error._url, None if error.status else error.args[0])
    warn(f"{subject} failed{place}", error, kind)
