"""What a running worker decides on the I/O thread: which calls start, end or are cancelled."""

import asyncio
import functools
import logging
import math
from collections.abc import Collection, Sequence

from ._errors import HandlersStuck
from ._events import Message
from ._future import Future
from ._handlers import Handlers
from ._jobs import RELEASE, Call, Job, Stage, Verdict
from ._judge import Judge
from ._leases import Leases
from ._log import log, warn
from ._loop import monotonic, wait_for
from ._outcomes import Outcome
from ._receiver import Activity, Receiver
from ._runtime import Runtime
from ._settler import Settler
from ._slowdown import Slowdown
from ._tasks import Tasks
from ._transport import Transport
from ._worker_options import Options

# How long the message of a cancelled handler stays leased, so that the handler can return first.
WIND_DOWN_SECONDS = 5


class Pool:
    """`_review` makes all decisions that depend on time, and runs after every change."""

    def __init__(
        self, runtime: Runtime, transport: Transport, path: str, options: Options, calls: Handlers
    ) -> None:
        self.options = options
        self.calls: list[Call] = []
        self.is_paused = False
        self.tasks = Tasks(runtime, self._fail)
        # A frozen node must leave time to try the others before a lease ends.
        timeout = min(transport.settings.request_timeout, options.lease / 6)
        self.leases = Leases(transport, path, timeout)
        self.settler = Settler(self.leases, self.tasks, options.lease, self.calls, self._lose)
        self.slowdown = Slowdown(path, is_enabled=options.slow_down)
        self._receiver = Receiver(self, transport)
        self._judge = Judge(
            path, self.settler, self.slowdown, self._receiver, narrows=options.narrow
        )
        self._runtime = runtime
        self._path = path
        self._handlers = calls
        # With the broker away, a stop waits no longer than a lease lasts.
        self._patience = min(options.lease, transport.settings.timeout)
        self._grace_ends: float | None = None
        self._error: BaseException | None = None

    @property
    def is_connected(self) -> bool:
        """For any thread."""
        if self.leases.is_reachable is None:
            return self._receiver.poll.connection is not None
        return self.leases.is_reachable

    @property
    def is_stopping(self) -> bool:
        return self._grace_ends is not None

    def stop(self, grace: float | None = None) -> None:
        ends = monotonic() + (self.options.grace if grace is None else grace)
        self._grace_ends = min(ends, self._grace_ends or math.inf)
        self.tasks.changed.set()
        self._receiver.stop()

    def set_paused(self, is_paused: bool) -> None:
        self.is_paused = is_paused
        self.tasks.changed.set()
        self._receiver.wake.set()

    def room(self) -> int:
        """How many more messages the worker can take."""
        batch_max = self.options.batch_max
        batch = self._open_batch()
        if batch_max and batch:
            return batch_max - len(batch.jobs)
        free_slots = self.options.concurrency - sum(call.has_slot for call in self.calls)
        return batch_max if batch_max and free_slots > 0 else free_slots

    def batch_wait_left(self) -> float:
        """The seconds until the open batch starts. Infinite if there is none."""
        batch = self._open_batch()
        return max(batch.since - monotonic(), 0) if batch else math.inf

    def close_batch(self) -> None:
        """Lets the open batch start, if there is one."""
        if batch := self._open_batch():
            batch.stage = Stage.WAITING
            batch.since = monotonic()
            self.tasks.changed.set()

    def take(self, messages: Sequence[Message], leased_at: float) -> None:
        """Adds the messages of a receive."""
        self.tasks.changed.set()
        batch_max = self.options.batch_max
        if not batch_max:
            for message in messages:
                self._add_call(Stage.WAITING, monotonic()).add([message], leased_at)
            return
        if not messages:
            return

        # A response stays in one batch, since it may have several messages of a key.
        batch = self._open_batch()
        if not batch or len(batch.jobs) + len(messages) > batch_max:
            self.close_batch()
            batch = self._add_call(Stage.FILLING, monotonic() + self.options.batch_wait)
        batch.add(messages, leased_at)
        if len(batch.jobs) >= batch_max or self.slowdown.is_on or not self.batch_wait_left():
            self.close_batch()

    def hand_over(self, verb: str, receipts: Collection[str], request: Future[None]) -> None:
        """Leaves messages to a request with which the application settles them itself."""
        for call in self.calls:
            jobs = [call.held[receipt] for receipt in call.held.keys() & receipts]
            if not jobs:
                continue

            for job in jobs:
                self.settler.record(job, verb)
            call.own_requests += 1
            request._when_done(functools.partial(self._runtime.call, self._end_own_request, call))

    async def run(self) -> None:
        self.tasks.spawn(self._receiver.run())
        try:
            await self._review_until_stopped()
        except asyncio.CancelledError:
            log(f"the worker of {self._path} ends, since its client was closed")
            for call in self.calls:
                self._handlers.cancel(call.messages())
            raise
        finally:
            self._handlers.close()
            await self.tasks.cancel()

        if self._error:
            raise self._error
        log(f"the worker of {self._path} has stopped", logging.INFO)

    async def _review_until_stopped(self) -> None:
        gives_up_at = math.inf
        while True:
            due = self._review()
            now = monotonic()
            if self.is_stopping and not any(call.held or call.is_awaited for call in self.calls):
                gives_up_at = min(gives_up_at, now + self._patience)
                if self._has_stopped(is_giving_up=now >= gives_up_at):
                    return
            await wait_for(self.tasks.changed, min(due, gives_up_at, now + 60) - now)

    def _has_stopped(self, *, is_giving_up: bool) -> bool:
        """Whether a stop whose handlers have ended is complete."""
        unsettled = sum(len(call.settling) + call.own_requests for call in self.calls)
        is_receiving = self._receiver.activity is not Activity.ENDED
        if not is_giving_up:
            return not (unsettled or is_receiving)

        if unsettled:
            log(f"{self._path}: stopped with {unsettled} unsettled")
        if is_receiving:
            self._receiver.warn_of_leases("no node responded in time")
        return True

    def _open_batch(self) -> Call | None:
        if self.calls and self.calls[-1].stage is Stage.FILLING:
            return self.calls[-1]
        return None

    def _add_call(self, stage: Stage, since: float) -> Call:
        self.calls.append(Call(stage, since))
        return self.calls[-1]

    def _end_own_request(self, call: Call) -> None:
        call.own_requests -= 1
        self.tasks.changed.set()

    def _fail(self, error: BaseException) -> None:
        if not self._error:
            self._error = error
            log(f"the worker of {self._path} stops: {type(error).__name__}: {error}", logging.ERROR)
        self.stop()

    def _review(self) -> float:
        """Starts whatever is due. Returns when to look again."""
        now = monotonic()
        due = min((self._review_call(call, now) for call in self.calls), default=math.inf)
        self.calls[:] = [call for call in self.calls if not call.is_over]
        due = min(due, self._start_handlers(now))

        activity = self._receiver.activity
        has_room = self.room() > 0
        can_receive = activity is Activity.READY and has_room
        due = min(due, self.settler.start_requests(now, includes_acks=not can_receive))
        if not has_room:
            due = min(due, self._check_for_stuck_handlers(now))
        if can_receive or (activity is Activity.DRAINING and not self.calls):
            self._receiver.wake.set()
        return due

    def _check_for_stuck_handlers(self, now: float) -> float:
        """Fails a worker without room whose handlers all ignore their cancellation."""
        starts = [call.since for call in self.calls if call.stage is Stage.RUNNING]
        if not starts or self.is_stopping or any(call.is_settling for call in self.calls):
            return math.inf

        stuck_at = max(starts) + self.options.handler_timeout
        stuck_at += max(self.options.grace, WIND_DOWN_SECONDS)
        if now < stuck_at:
            return stuck_at
        self._fail(HandlersStuck(f"the handlers of {self._path} ignore `cancelled`"))
        return now

    def _review_call(self, call: Call, now: float) -> float:
        lease_ends = self._review_leases(call, now)
        if call.stage is Stage.RUNNING:
            return min(lease_ends, self._review_running(call, now))
        if call.stage is Stage.ENDED:
            return math.inf

        time_ends = call.since + self.options.handler_timeout
        if self.is_stopping or self.is_paused or now >= time_ends:
            call.stage = Stage.ENDED
            self._judge.settle(call, RELEASE)
            return math.inf
        if call.stage is Stage.FILLING and now >= call.since:
            call.stage = Stage.WAITING
        return min(lease_ends, call.since if call.stage is Stage.FILLING else time_ends)

    def _review_leases(self, call: Call, now: float) -> float:
        """Gives up the messages whose lease is over. Returns when the next one is."""
        lease = self.options.lease
        if not call.held:
            return math.inf
        if now < call.renewed + lease:
            return call.renewed + lease

        for job in list(call.held.values()):
            if job.message.receipt in call.held and now >= job.renewed + lease:
                self._lose(job, "it could not be extended in time")
        return min((job.renewed + lease for job in call.held.values()), default=math.inf)

    def _review_running(self, call: Call, now: float) -> float:
        if call.parting and now >= call.parting[1]:
            self._judge.settle(call, call.parting[0])
            call.parting = None
        if call.is_cancelled:
            return call.parting[1] if call.parting else math.inf

        time_ends = call.since + self.options.handler_timeout
        grace_ends = self._grace_ends or math.inf
        if now >= time_ends:
            reason = f"the handler timed out after {self.options.handler_timeout:g} s"
            warn(f"cancelling a handler of {self._path}", reason)
            self.slowdown.count_failure(call.running())
            self._cancel(call, ("nack", {"reason": reason}))
        elif now >= grace_ends:
            self._cancel(call, RELEASE)
        else:
            return min(time_ends, grace_ends)
        return now + WIND_DOWN_SECONDS

    def _cancel(self, call: Call, verdict: Verdict) -> None:
        call.is_cancelled = True
        call.parting = (verdict, monotonic() + WIND_DOWN_SECONDS)
        self._handlers.cancel(call.messages())

    def _lose(self, job: Job, why: str) -> None:
        """Ends the whole call, since the other messages must not overtake this one."""
        call = job.call
        del call.held[job.message.receipt]
        job.comes_back = True
        warn(f"lost a lease of {self._path}", why)

        if call.stage is not Stage.RUNNING:
            call.stage = Stage.ENDED
            self._judge.settle(call, RELEASE)
        elif not call.is_cancelled:
            self._cancel(call, RELEASE)
        if not call.held:
            call.parting = None
        self.tasks.changed.set()

    def _start_handlers(self, now: float) -> float:
        """Returns when the calls that it has started time out."""
        waiting = [call for call in self.calls if call.stage is Stage.WAITING]
        if not waiting:
            return math.inf

        running = [call for call in self.calls if call.stage is Stage.RUNNING]
        is_ordered = self._receiver.is_ordered
        busy_keys: set[str | None] = set()
        if is_ordered:
            busy_keys.update(*map(_blocked_keys, running))

        for call in waiting:
            if len(running) >= self.options.concurrency:
                break
            if is_ordered and not busy_keys.isdisjoint(call.keys()):
                continue

            running.append(call)
            if is_ordered:
                busy_keys |= _blocked_keys(call)
            self._start(call, len(running))
        return now + self.options.handler_timeout

    def _start(self, call: Call, running: int) -> None:
        call.stage = Stage.RUNNING
        call.since = monotonic()
        report = functools.partial(self._runtime.call, self._finish, call)
        self._handlers.start(call.messages(), self._judge.at_stake(call), running, report)

    def _finish(self, call: Call, outcome: Outcome) -> None:
        call.stage = Stage.ENDED
        self.tasks.changed.set()
        if outcome.fatal:
            self._fail(outcome.fatal)

        # A cancelled handler that returns has not necessarily done its work.
        if call.is_cancelled:
            self._judge.settle(call, call.parting[0] if call.parting else RELEASE)
            return

        self._judge.apply(call, outcome)
        if not (call.narrowing and call.held):
            return
        if self.is_stopping or self.is_paused:
            self._judge.settle(call, RELEASE)
            return

        is_ordered = self._receiver.is_ordered
        call.part = call.narrowing.next_part(call.held.values(), is_ordered=is_ordered)
        # The thread of the call that has just ended is free.
        self._start(call, 0)


def _blocked_keys(running: Call) -> set[str | None]:
    """The broker frees a key when its lease ends, although a cancelled handler may still run.

    Messages that a subscription delivered without a key are ordered too, under its name.
    """
    return running.keys() if running.is_cancelled else running.keys() - {None}
