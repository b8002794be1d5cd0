"""What the end of a handler's call means for its messages and its worker."""

import traceback
from concurrent.futures import BrokenExecutor
from dataclasses import dataclass

from ._jobs import ACK, RELEASE, Verdict
from ._leases import cut
from ._verdicts import Reject, Retry


@dataclass(frozen=True)
class Outcome:
    verdict: Verdict
    # Whether the handler has raised an error, and not asked for a verdict.
    is_failure: bool = False
    # The error that ends the worker.
    fatal: BaseException | None = None
    # The receipt of the message that a rejection names.
    named: str | None = None


SUCCESS = Outcome(ACK)
INTERRUPTED = Outcome(RELEASE)


class ReturnedBrokenPool(Exception):
    """The pool of a returned future is broken. Its cause is the pool's error."""


def outcome_of(error: BaseException) -> Outcome:
    causes = _leaves(error)
    for cause in causes:
        if isinstance(cause, ReturnedBrokenPool):
            return Outcome(RELEASE, fatal=cause.__cause__)
        if _is_from_broken_pool(cause):
            return Outcome(RELEASE, fatal=cause)

    verdicts = [cause for cause in causes if isinstance(cause, Retry | Reject)]
    if len(verdicts) < len(causes):
        return Outcome(("nack", {"reason": cut(describe(error))}), is_failure=True)

    # If tasks disagree, the message is kept.
    for verdict in verdicts:
        if isinstance(verdict, Retry):
            fields = {"delay_seconds": verdict.seconds, "reason": cut(verdict.reason)}
            return Outcome(("nack", fields))
    named = getattr(verdicts[0], "_receipt", None)
    return Outcome(("reject", {"reason": cut(verdicts[0].reason)}), named=named)


def describe(error: BaseException) -> str:
    """Names the error, or the errors of a group."""
    lines = [traceback.format_exception_only(type(cause), cause) for cause in _leaves(error)]
    return "; ".join("".join(parts).strip() for parts in lines)


def _leaves(error: BaseException) -> list[BaseException]:
    # By name, since Python 3.10 has exception groups only in a backport.
    if all(kind.__name__ != "BaseExceptionGroup" for kind in type(error).__mro__):
        return [error]
    return [leaf for part in getattr(error, "exceptions", ()) for leaf in _leaves(part)]


def _is_from_broken_pool(error: BaseException) -> bool:
    """Whether an executor has refused new work.

    An error from a future that the handler waited for does not show that: the handler may start a
    pool for each message, so that a crash fails only that one.
    """
    if not isinstance(error, BrokenExecutor):
        return False
    frames = [frame for frame, _ in traceback.walk_tb(error.__traceback__)]
    return bool(frames) and frames[-1].f_code.co_name == "submit"
