"""Decides how fast a worker receives while every call of its handler fails."""

import logging
import math
from collections.abc import Sequence

from ._jobs import Job
from ._log import log, warn
from ._loop import monotonic
from ._transport import backoff

# After so many failed messages in a row, the fault is more likely the handler's than theirs.
SLOWING_FAILURES = 10
# How long an outage may last before the worker looks for good messages behind the failing ones.
PATIENCE_SECONDS = 30
# Failures that recur within this time come from the same backlog, and get no patience again.
RECURRENCE_SECONDS = 300
# A retry that fails again may be a bad message, which must not hold up the good ones behind it.
RETRY_PAUSE_LEVEL = 3
# Once first attempts pass at full speed, second ones get this pause, which keeps dead letters rare.
PASSING_PAUSE_SECONDS = 2


class Slowdown:
    def __init__(self, path: str, *, is_enabled: bool) -> None:
        self._path = path
        self._is_enabled = is_enabled
        self._failures_in_a_row = 0
        # Whether any of those failures was a first attempt.
        self._has_failed_first = False
        # The lowest receive count in the latest failed call.
        self._failed_attempt = 1
        self._pauses = 0
        self._passes_from = math.inf
        self._ended_at = -math.inf

    @property
    def is_on(self) -> bool:
        return self._is_enabled and self._failures_in_a_row >= SLOWING_FAILURES

    @property
    def wants_untried(self) -> bool:
        """Whether messages that were never received should pass the failing ones at full speed."""
        return self.is_on and monotonic() >= self._passes_from

    def next_pause(self, *, is_passing: bool) -> float:
        """The seconds before the next receive of one message."""
        self._pauses += 1
        if self._failed_attempt > (2 if is_passing else 1):
            return backoff(min(self._pauses, RETRY_PAUSE_LEVEL))
        return PASSING_PAUSE_SECONDS if is_passing else backoff(self._pauses)

    def count_failure(self, jobs: Sequence[Job]) -> None:
        was_on = self.is_on
        self._failures_in_a_row += len(jobs)
        self._failed_attempt = min(job.message.receive_count for job in jobs)
        self._has_failed_first |= self._failed_attempt == 1
        if was_on or not self.is_on:
            return

        now = monotonic()
        is_new = self._has_failed_first and now > self._ended_at + RECURRENCE_SECONDS
        self._passes_from = now + PATIENCE_SECONDS if is_new else now
        warn(
            f"the worker of {self._path} is slowing down",
            f"the calls of {self._failures_in_a_row} messages in a row have failed;"
            " slow_down=False turns this off",
        )

    def count_success(self) -> None:
        if self.is_on:
            log(f"the handler of {self._path} works again", logging.INFO)
            self._ended_at = monotonic()
        self._failures_in_a_row = 0
        self._has_failed_first = False
        self._pauses = 0
