"""Decides from a handler's result which messages to ack, nack, reject or release."""

from ._events import Message
from ._jobs import RELEASE, Call, Job, Verdict
from ._log import warn
from ._narrowing import FAILURES_MAX, Narrowing
from ._outcomes import Outcome
from ._receiver import Receiver
from ._settler import Settler
from ._slowdown import Slowdown


class Judge:
    """Lives on the I/O thread."""

    def __init__(
        self, path: str, settler: Settler, slowdown: Slowdown, receiver: Receiver, *, narrows: bool
    ) -> None:
        self._path = path
        self._settler = settler
        self._slowdown = slowdown
        self._receiver = receiver
        self._narrows = narrows

    def at_stake(self, call: Call) -> list[Message] | None:
        """The messages that an error would fail. None if it would narrow the batch down."""
        return None if self._can_narrow(call) else [job.message for job in _failing(call)]

    def apply(self, call: Call, outcome: Outcome) -> None:
        """The messages that are still held afterwards wait in `call.narrowing`."""
        verb = outcome.verdict[0]
        if (outcome.is_failure or verb == "reject") and self._narrow(call, outcome):
            return
        if outcome.is_failure:
            self._fail(call, outcome.verdict)
            return

        if verb in ("ack", "reject"):
            self._give(call, call.running(), outcome.verdict)
        else:
            self.settle(call, outcome.verdict)
        self._count_success(call)

    def settle(self, call: Call, verdict: Verdict) -> None:
        """Gives the verdict to the messages that the handler has, and releases the others."""
        self._give(call, call.running(), verdict)
        if call.part:
            self._give(call, call.jobs, RELEASE)

    def _can_narrow(self, call: Call) -> bool:
        return self._narrows and len(call.running()) > 1

    def _narrow(self, call: Call, outcome: Outcome) -> bool:
        """Keeps a failure from the messages that it may not be about. Returns whether it has."""
        running = call.running()
        named = [job for job in running if job.message.receipt == outcome.named]
        if named and len(running) > 1:
            self._give(call, named, outcome.verdict)
            call.narrowing = call.narrowing or Narrowing()
            call.narrowing.repeat(running)
            self._count_success(call)
            return True

        if not (self._can_narrow(call) and any(job.is_held for job in running)):
            return False
        call.narrowing = call.narrowing or Narrowing()
        if not call.narrowing.is_divided:
            reason = outcome.verdict[1]["reason"]
            cause = reason if outcome.is_failure else "its rejection names no message"
            warn(f"narrowing down a failed batch of {self._path}", cause)

        # This releases the messages behind one that the handler has returned itself.
        self._give(call, [], RELEASE)
        call.narrowing.halve([job for job in running if job.is_held])
        call.narrowing.failures_in_a_row += 1
        return True

    def _fail(self, call: Call, nack: Verdict) -> None:
        failing = _failing(call)
        if call.narrowing and call.narrowing.is_last_chance and len(failing) > 1:
            warn(
                f"stopped narrowing down a batch of {self._path}",
                f"over {FAILURES_MAX} calls in a row have failed, so {len(failing)} messages"
                " fail together",
            )

        self._give(call, failing, nack)
        self._slowdown.count_failure(failing)
        if call.narrowing:
            call.narrowing.failures_in_a_row += 1

    def _give(self, call: Call, jobs: list[Job], verdict: Verdict) -> None:
        """Settles those of `jobs` that are held. Releases what would overtake a returning one."""
        chosen = None if jobs is call.jobs else set(jobs)
        returning_keys: set[str | None] = set()
        for job in call.jobs:
            key = job.message.key
            if job.message.receipt in call.held:
                if key in returning_keys:
                    self._settler.settle(job, RELEASE)
                elif chosen is None or job in chosen:
                    self._settler.settle(job, verdict)
            if job.comes_back and self._receiver.is_ordered:
                returning_keys.add(key)

    def _count_success(self, call: Call) -> None:
        if self._slowdown.is_on:
            self._receiver.wake.set()
        self._slowdown.count_success()
        if call.narrowing:
            call.narrowing.failures_in_a_row = 0


def _failing(call: Call) -> list[Job]:
    """The messages that fail with the running handler, unless the batch is narrowed down."""
    running = call.running()
    if not (call.narrowing and call.narrowing.is_last_chance):
        return running

    # A retry may be on its last attempt, so it fails only alone.
    held = call.held.values()
    return [job for job in held if job.message.receive_count == 1 or job in running] or running
