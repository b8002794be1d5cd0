"""The messages that a worker holds, grouped by the calls of its handler."""

import enum
import math
from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Any

from ._events import Message
from ._narrowing import Narrowing

# The route that settles a message, and the fields of its request.
Verdict = tuple[str, dict[str, Any]]
ACK: Verdict = ("ack", {})
RELEASE: Verdict = ("release", {})


@dataclass(frozen=True)
class Counts:
    """The verdicts of a worker, including those that its handler gave itself."""

    acks: int = 0
    nacks: int = 0
    rejects: int = 0


@dataclass(eq=False, slots=True)
class Job:
    """A message that the worker has received."""

    message: Message
    call: "Call"
    # When the request that last set the lease was sent. The broker's lease began no earlier.
    renewed: float
    # Whether the message is delivered again: it was nacked or released, or has lost its lease.
    comes_back: bool = False

    @property
    def is_held(self) -> bool:
        return self.message.receipt in self.call.held


class Stage(enum.Enum):
    FILLING = "it is a batch that takes further messages"
    WAITING = "it starts when a slot and its keys are free"
    RUNNING = "the handler has it"
    ENDED = "the handler has returned, or will not get it"


@dataclass(eq=False, slots=True)
class Call:
    """One call of the handler, and those that narrow it down.

    It occupies a slot until it has ended and its leases are over.
    """

    stage: Stage
    # The end of a batch's wait, and then when the handler started.
    since: float
    # All its messages, in the order of their arrival.
    jobs: list[Job] = field(default_factory=list)
    # Set once the batch is narrowed down, with the messages that the handler has now.
    narrowing: Narrowing[Job] | None = None
    part: list[Job] | None = None
    # The messages without a verdict, by their receipts.
    held: dict[str, Job] = field(default_factory=dict)
    # The messages whose verdict the broker has not confirmed.
    settling: set[Job] = field(default_factory=set)
    # How many of those are acks that can go with the next receive.
    waiting_acks: int = 0
    # The unfinished requests with which the application settles messages itself.
    own_requests: int = 0
    # No lease of the call is older. It spares a review the look at each message.
    renewed: float = math.inf
    is_cancelled: bool = False
    # How to settle when the cancelled handler returns, and when to stop waiting for that.
    parting: tuple[Verdict, float] | None = None

    @property
    def is_awaited(self) -> bool:
        """Whether a stop waits for the handler."""
        return self.stage is Stage.RUNNING and (not self.is_cancelled or self.parting is not None)

    @property
    def is_settling(self) -> bool:
        return bool(self.settling or self.own_requests)

    @property
    def is_over(self) -> bool:
        return not (self.stage is Stage.RUNNING or self.held or self.is_settling)

    @property
    def has_slot(self) -> bool:
        """Acks that can go with the receive no longer count."""
        has_requests = len(self.settling) > self.waiting_acks or self.own_requests > 0
        return self.stage is Stage.RUNNING or bool(self.held) or has_requests

    def add(self, messages: Iterable[Message], leased_at: float) -> None:
        for message in messages:
            job = Job(message, self, leased_at)
            self.jobs.append(job)
            self.held[message.receipt] = job
        self.renewed = min(self.renewed, leased_at)

    def running(self) -> list[Job]:
        return self.part or self.jobs

    def messages(self) -> list[Message]:
        return [job.message for job in self.running()]

    def leased(self) -> list[Job]:
        return [*self.held.values(), *self.settling]

    def update_renewed(self) -> None:
        self.renewed = min((job.renewed for job in self.leased()), default=math.inf)

    def keys(self) -> set[str | None]:
        return {job.message.key for job in self.jobs}
