"""The task with which a worker receives messages for its free slots."""

import asyncio
import enum
import math
import uuid
from collections.abc import Sequence
from typing import Any, Protocol

from ._connections import Progress
from ._errors import Error
from ._events import Message
from ._jobs import Call
from ._leases import POLL_AGE_MIN, Leases
from ._log import log, warn, warn_of
from ._loop import monotonic, wait_for
from ._settler import Settler
from ._slowdown import Slowdown
from ._tasks import Tasks
from ._transport import Retries, Transport, backoff
from ._worker_options import Options

POLL_SECONDS_MAX = 20
# Between the starts of two long polls that return nothing.
POLL_INTERVAL_MIN = 0.5
# Between two receives in the last second of a batch's wait, which is too short for a long poll.
FILL_INTERVAL = 0.1


class Activity(enum.Enum):
    READY = "it waits for a slot or receives without a wait, and its next receive carries the acks"
    POLLING = "it is in a long poll"
    RESTING = "it is paused, waits between two attempts, or repeats the last one after a stop"
    DRAINING = "it has found the queue empty, and waits for the messages that the worker holds"
    ENDED = "it has returned"


class ReceivingPool(Protocol):
    """What a receiver needs of the `Pool` that owns it."""

    options: Options
    calls: list[Call]
    is_paused: bool
    tasks: Tasks
    leases: Leases
    settler: Settler
    slowdown: Slowdown

    @property
    def is_stopping(self) -> bool: ...

    def stop(self) -> None: ...

    def room(self) -> int: ...

    def batch_wait_left(self) -> float: ...

    def close_batch(self) -> None: ...

    def take(self, messages: Sequence[Message], leased_at: float) -> None: ...


class Receiver:
    """Lives on the I/O thread."""

    def __init__(self, pool: ReceivingPool, transport: Transport) -> None:
        self.activity = Activity.READY
        self.poll = Progress()
        self.wake = asyncio.Event()
        # A worker that follows the queue's kind is ordered until the broker refuses that.
        self.is_ordered = pool.options.ordered or pool.options.follows_kind
        self._pool = pool
        self._options = pool.options
        self._transport = transport
        self._path = pool.leases.path
        self._poll_sent = 0.0
        # The name of a receive, and whether one with that name may have leased messages.
        self._attempt = str(uuid.uuid4())
        self._may_hold_leases = False
        self._failures = 0
        # Whether the next receive passes the failing messages, and whether the last such one
        # found nothing.
        self._is_untried = False
        self._has_found_no_untried = False
        self._has_warned_of_backlog = False
        self._has_warned_of_order = False

    def stop(self) -> None:
        if self.activity is Activity.POLLING:
            delay = self._poll_sent + POLL_AGE_MIN - monotonic()
            asyncio.get_running_loop().call_later(delay, self._end_poll)
        self.wake.set()

    def warn_of_leases(self, cause: object) -> None:
        warn(f"the last receive of {self._path} may have left messages leased", cause)

    async def run(self) -> None:
        try:
            while not self._pool.is_stopping:
                self.activity = Activity.READY
                if await self._await_turn():
                    await self._take_turn()
            self._leave_acks(Activity.RESTING)
            await self._recover()
        finally:
            self._leave_acks(Activity.ENDED)

    def _end_poll(self) -> None:
        if self.activity is Activity.POLLING:
            self.poll.hang_up()

    async def _await_turn(self) -> bool:
        """Waits for what holds a receive back. Returns whether one can be sent now."""
        pool = self._pool
        self._is_untried = False
        # A pause still asks for what a lost receive has leased, in order to release it.
        if pool.is_paused and not self._may_hold_leases:
            self._leave_acks(Activity.RESTING)
            await wait_for(self.wake)
            return False
        if pool.room() <= 0:
            await wait_for(self.wake)
            return False
        if not pool.slowdown.is_on:
            self._has_found_no_untried = False
            return True

        # A slowed worker takes all untried messages, and between them one other after each pause.
        is_passing = pool.slowdown.wants_untried and self._transport.supports("untried")
        if is_passing and not self._has_found_no_untried:
            self._is_untried = True
            return True

        self._has_found_no_untried = False
        await self._rest(Activity.RESTING, pool.slowdown.next_pause(is_passing=is_passing))
        self.activity = Activity.READY
        return not (pool.is_stopping or pool.is_paused)

    async def _take_turn(self) -> None:
        """Receives once, and rests if that fails or finds nothing."""
        pool = self._pool
        held_messages = bool(pool.calls)
        try:
            count = await self._receive()
            if count or self._is_untried:
                self._has_found_no_untried = not count
                self._failures = 0
                return
            may_end = self._options.until_empty and not (held_messages or pool.is_stopping)
            ready = await pool.leases.count_ready() if may_end else 0
        except Error as error:
            await self._rest_after(error)
            return

        self._failures = 0
        if ready and not self._has_warned_of_backlog:
            self._has_warned_of_backlog = True
            log(f"waiting for {ready} ready messages that {self._path} holds back")

        if ready or self.activity is Activity.POLLING:
            await self._rest(Activity.RESTING, self._poll_sent + POLL_INTERVAL_MIN - monotonic())
        elif self._options.until_empty and held_messages:
            pool.close_batch()
            await self._rest(Activity.DRAINING, POLL_INTERVAL_MIN)
        elif self._options.until_empty:
            pool.stop()
        elif pool.batch_wait_left() < 1:
            await self._rest(Activity.RESTING, FILL_INTERVAL)

    async def _rest_after(self, error: Error) -> None:
        if not error._transient:
            raise error
        if not self._pool.is_stopping:
            warn_of(f"receiving from {self._path}", error)

        self._failures += 1
        asked = 0 if error.status == 503 else min(error.retry_after, 30)
        await self._rest(Activity.RESTING, max(backoff(self._failures), asked))

    async def _rest(self, activity: Activity, seconds: float) -> None:
        if seconds > 0 and not self._pool.is_stopping:
            self._leave_acks(activity)
            await wait_for(self.wake, seconds)

    def _leave_acks(self, activity: Activity) -> None:
        """No receive leaves soon, so acks need a request of their own."""
        self.activity = activity
        self._pool.tasks.changed.set()

    async def _recover(self) -> None:
        """At a stop, asks what the last receive has leased, until the pool gives up."""
        retries = Retries(f"receiving from {self._path}", math.inf, has_effect=False)
        try:
            while self._may_hold_leases:
                try:
                    await self._receive()
                except Error as error:
                    await retries.after(error)
        except Error as error:
            self.warn_of_leases(error)

    async def _receive(self) -> int:
        """Makes one attempt. Returns the number of messages."""
        pool = self._pool
        fields = self._fields()
        acks = pool.settler.take_acks()
        fields["ack"] = [job.message.receipt for job in acks] or None
        if fields["wait_seconds"]:
            self._leave_acks(Activity.POLLING)

        self._poll_sent = sent = monotonic()
        try:
            poll = None if pool.is_stopping else self.poll
            messages, failed = await pool.leases.receive(fields, poll, is_urgent=True)
        except Error as error:
            pool.settler.repeat_acks(acks)
            if "attempt" in fields and (error._in_doubt or error.status == 503):
                self._may_hold_leases = True
            if "untried" in fields and self._transport.drop_if_unsupported("untried", error):
                log(f"{self._path}: this broker cannot let good messages pass failing ones")
                return 0
            if "max_per_key" in fields and self._drops_order(error):
                self.activity = Activity.READY
                return await self._receive()
            raise

        # An interrupted poll can come back empty although the leader has leased.
        self._may_hold_leases = fields["wait_seconds"] > 0 and not messages and pool.is_stopping
        if not self._may_hold_leases:
            # A name is used up by its response: after a release it would repeat a receipt.
            self._attempt = str(uuid.uuid4())

        self._check_order()
        pool.settler.confirm_acks(acks, failed)
        pool.take(messages, sent)
        return len(messages)

    def _fields(self) -> dict[str, Any]:
        """The fields of the next receive, without its acks."""
        pool = self._pool
        options = self._options
        room = 1 if pool.slowdown.is_on and not self._is_untried else max(pool.room(), 1)
        fields: dict[str, Any] = {"max": room, "visibility_seconds": options.lease}
        if self._is_untried:
            fields["untried"] = True
        if self.is_ordered and self._transport.supports("max_per_key"):
            fields["max_per_key"] = options.batch_max or 1
        elif self.is_ordered and not options.batch_max:
            fields["max"] = 1

        # Acks are confirmed at once. A lease counts from the start of its poll, so that is short.
        wait = 0
        is_prompt = options.until_empty or self._is_untried
        if not (pool.settler.has_acks or pool.is_stopping or is_prompt):
            wait = int(min(options.lease / 3, POLL_SECONDS_MAX, pool.batch_wait_left()))
        fields["wait_seconds"] = wait

        # A name costs the acks a commit of their own, so a busy unordered worker goes without.
        if self.is_ordered or wait or self._may_hold_leases:
            fields["attempt"] = self._attempt
        return fields

    def _drops_order(self, error: Error) -> bool:
        """Handles a failed receive with `max_per_key`. Returns whether the queue needs no order."""
        if error.code == "conflicting_settings" and self._options.follows_kind:
            self.is_ordered = False
            return True
        if error.code == "conflicting_settings":
            error.args = (f"ordered=True needs a FIFO queue: {error.args[0]}",)

        # The next turn repeats the request without the feature, and under the same name.
        error._transient |= self._transport.drop_if_unsupported("max_per_key", error)
        return False

    def _check_order(self) -> None:
        options = self._options
        if self.is_ordered or options.unordered or self._pool.leases.kind != "fifo":
            return

        if options.follows_kind:
            self.is_ordered = True
        elif options.concurrency > 1 and not self._has_warned_of_order:
            self._has_warned_of_order = True
            log(
                f"{self._path} is a FIFO queue, but this worker handles the messages of one key at"
                " the same time: set ordered=True, or unordered=True if that is intended"
            )
