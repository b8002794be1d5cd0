"""What a running worker does on the I/O thread: receive, extend, cancel and settle."""

import asyncio
import enum
import logging
import math
import uuid
from collections.abc import Callable, Coroutine, Mapping
from dataclasses import dataclass
from typing import Any

from ._connections import Progress
from ._errors import Error, HandlersStuck
from ._events import Message
from ._handlers import Handlers, Verdict
from ._leases import LOST, POLL_AGE_MIN, RECEIPTS_MAX, Leases
from ._log import log, warn, warn_of
from ._loop import monotonic, wait_for
from ._runtime import Runtime
from ._transport import Retries, Transport, backoff

POLL_SECONDS_MAX = 20
# Between the starts of two long polls that return nothing.
POLL_INTERVAL_MIN = 0.5
# How long the message of a cancelled handler stays leased, so that the handler can return first.
WIND_DOWN_SECONDS = 5
RELEASE: Verdict = ("release", {})


@dataclass(frozen=True)
class Options:
    concurrency: int
    ordered: bool
    lease: int
    handler_timeout: float
    grace: float
    until_empty: bool


class _Receiver(enum.Enum):
    """What the task that receives is doing."""

    READY = "it waits for a slot or receives without a wait, and its next receive carries the acks"
    POLLING = "it is in a long poll"
    PAUSED = "it waits between two attempts, or repeats the last one after a stop"
    DRAINING = "it has found the queue empty, and waits for the messages that the worker holds"
    ENDED = "it has returned"


class _Call(enum.Enum):
    WAITING = enum.auto()
    RUNNING = enum.auto()
    RETURNED = enum.auto()


class _Lease(enum.Enum):
    HELD = enum.auto()
    SETTLING = enum.auto()
    OVER = enum.auto()


@dataclass(eq=False)
class _Job:
    """A message. It occupies a slot until its lease is over and its handler has returned."""

    message: Message
    # When the request that last set the lease was sent. The broker's lease began no earlier.
    renewed: float
    # When it arrived, and then when its handler started.
    since: float
    call: _Call = _Call.WAITING
    lease: _Lease = _Lease.HELD
    # How to settle it when its cancelled handler returns, and when to stop waiting for that.
    parting: tuple[Verdict, float] | None = None

    @property
    def is_leased(self) -> bool:
        return self.lease is not _Lease.OVER

    @property
    def has_slot(self) -> bool:
        return self.lease is not _Lease.OVER or self.call is _Call.RUNNING


class Pool:
    """`_review` makes all decisions that depend on time, and runs after every change."""

    def __init__(
        self, runtime: Runtime, transport: Transport, path: str, options: Options, calls: Handlers
    ) -> None:
        self._runtime, self._transport, self._path = runtime, transport, path
        self._options, self._handlers = options, calls
        # A frozen node must leave time to try the others before a lease ends.
        self._timeout = min(transport.settings.request_timeout, options.lease / 6)
        self._leases = Leases(transport, path, self._timeout)
        self._poll = Progress()
        self._jobs: list[_Job] = []
        self._acks: list[_Job] = []
        # The releases, nacks and rejects that wait for a request, oldest first.
        self._verdicts: dict[_Job, Verdict] = {}
        self._tasks: set[asyncio.Task[None]] = set()
        self._changed, self._wake_receiver = asyncio.Event(), asyncio.Event()
        self._receiver = _Receiver.READY
        self._senders: dict[object, asyncio.Task[None]] = {}
        self._poll_sent = 0.0
        # The name of a receive, and whether one with that name may have leased messages.
        self._attempt, self._may_hold_leases = str(uuid.uuid4()), False
        self._grace_ends: float | None = None
        self._error: BaseException | None = None

    @property
    def is_connected(self) -> bool:
        """For any thread."""
        is_reachable = self._leases.is_reachable
        return self._poll.connection is not None if is_reachable is None else is_reachable

    def stop(self, grace: float | None = None) -> None:
        ends = monotonic() + (self._options.grace if grace is None else grace)
        self._grace_ends = min(ends, self._grace_ends or math.inf)
        if self._receiver is _Receiver.POLLING:
            delay = self._poll_sent + POLL_AGE_MIN - monotonic()
            asyncio.get_running_loop().call_later(delay, self._end_poll)
        self._changed.set()
        self._wake_receiver.set()

    def _end_poll(self) -> None:
        if self._receiver is _Receiver.POLLING:
            self._poll.hang_up()

    async def run(self) -> None:
        self._spawn(self._receive_until_stopped())
        # With the broker away, a stop waits no longer than a lease lasts.
        patience = min(self._options.lease, self._transport.settings.timeout)
        give_up = math.inf
        try:
            while True:
                due, now = self._review(), monotonic()
                if self._grace_ends is not None:
                    leased = [job for job in self._jobs if job.is_leased]
                    is_receiving = self._receiver is not _Receiver.ENDED
                    if all(job.lease is _Lease.SETTLING for job in leased):
                        give_up = min(give_up, now + patience)
                    if not (leased or is_receiving):
                        break
                    if now >= give_up:
                        if leased:
                            log(f"{self._path}: stopped with {len(leased)} unsettled")
                        if is_receiving:
                            self._warn_of_leases("no node responded in time")
                        break
                await wait_for(self._changed, min(due, give_up, now + 60) - now)
        except asyncio.CancelledError:
            log(f"the worker of {self._path} ends, since its client was closed")
            for job in self._jobs:
                self._handlers.cancel(job.message)
            raise
        finally:
            self._handlers.close()
            for task in self._tasks:
                task.cancel()
            await asyncio.gather(*self._tasks, return_exceptions=True)
        if self._error:
            raise self._error
        log(f"the worker of {self._path} has stopped", logging.INFO)

    def _spawn(self, work: Coroutine[Any, Any, None]) -> "asyncio.Task[None]":
        def finish(task: "asyncio.Task[None]") -> None:
            self._tasks.discard(task)
            self._changed.set()
            if not task.cancelled() and (error := task.exception()):
                self._fail(error)

        task = self._runtime.spawn(work)
        self._tasks.add(task)
        task.add_done_callback(finish)
        return task

    def _is_busy(self, sender: Callable[[], Coroutine[Any, Any, None]]) -> bool:
        return sender in self._senders and not self._senders[sender].done()

    def _start(self, sender: Callable[[], Coroutine[Any, Any, None]]) -> None:
        """Each kind of request has one task at a time."""
        if not self._is_busy(sender):
            self._senders[sender] = self._spawn(sender())

    def _fail(self, error: BaseException) -> None:
        if not self._error:
            self._error = error
            log(f"the worker of {self._path} stops: {type(error).__name__}: {error}", logging.ERROR)
        self.stop()

    def _review(self) -> float:
        """Starts whatever is due. Returns when to look again."""
        now, options = monotonic(), self._options
        due = min((self._review_job(job, now) for job in self._jobs), default=math.inf)
        self._jobs = [job for job in self._jobs if job.has_slot]
        self._start_handlers(now)
        if self._acks and self._receiver is not _Receiver.READY:
            self._start(self._send_acks)
        if self._verdicts:
            self._start(self._send_verdicts)
        if not self._is_busy(self._extend):
            renewed = min((job.renewed for job in self._jobs if job.is_leased), default=math.inf)
            if now >= renewed + options.lease / 3:
                self._start(self._extend)
            else:
                due = min(due, renewed + options.lease / 3)
        running = [job for job in self._jobs if job.call is _Call.RUNNING]
        if (
            running
            and self._free_slots() <= 0
            and not any(job.lease is _Lease.SETTLING for job in self._jobs)
        ):
            stuck_at = max(job.since for job in running) + options.handler_timeout
            stuck_at += max(options.grace, WIND_DOWN_SECONDS)
            if now < stuck_at:
                due = min(due, stuck_at)
            elif self._grace_ends is None:
                self._fail(HandlersStuck(f"the handlers of {self._path} ignore `cancelled`"))
                return now
        has_slots = self._receiver is _Receiver.READY and self._free_slots() > 0
        if has_slots or (self._receiver is _Receiver.DRAINING and not self._jobs):
            self._wake_receiver.set()
        return due

    def _review_job(self, job: _Job, now: float) -> float:
        if job.lease is not _Lease.HELD:
            return math.inf
        lease_ends = job.renewed + self._options.lease
        time_ends = job.since + self._options.handler_timeout
        grace_ends = self._grace_ends or math.inf
        if now >= lease_ends:
            self._lose(job, "it could not be extended in time")
        elif job.call is _Call.WAITING:
            if self._grace_ends is None and now < time_ends:
                return min(lease_ends, time_ends)
            self._settle(job, RELEASE)
        elif job.parting:
            if now < job.parting[1]:
                return min(lease_ends, job.parting[1])
            self._settle(job, job.parting[0])
        elif now >= min(time_ends, grace_ends):
            verdict = RELEASE
            if now >= time_ends:
                reason = f"the handler timed out after {self._options.handler_timeout:g} s"
                warn(f"cancelling a handler of {self._path}", reason)
                verdict = ("nack", {"reason": reason})
            job.parting = (verdict, now + WIND_DOWN_SECONDS)
            self._handlers.cancel(job.message)
            return min(lease_ends, job.parting[1])
        else:
            return min(lease_ends, time_ends, grace_ends)
        return math.inf

    def _start_handlers(self, now: float) -> None:
        running = [job.message for job in self._jobs if job.call is _Call.RUNNING]
        # The broker frees a key when its lease ends, although a cancelled handler may still run.
        # Messages that a subscription delivered without a key are ordered too, under its name.
        busy = {it.key for it in running if it.key is not None or it.cancelled.is_set()}
        for job in self._jobs:
            is_blocked = self._options.ordered and job.message.key in busy
            if job.call is not _Call.WAITING or job.lease is not _Lease.HELD or is_blocked:
                continue
            job.call = _Call.RUNNING
            job.since = now
            running.append(job.message)
            if job.message.key is not None:
                busy.add(job.message.key)

            def done(verdict: Verdict, job: _Job = job) -> None:
                self._runtime.call(self._finish, job, verdict)

            self._handlers.start(job.message, len(running), done)

    def _finish(self, job: _Job, verdict: Verdict) -> None:
        job.call = _Call.RETURNED
        if job.lease is _Lease.HELD:
            # A cancelled handler that returns has not necessarily done its work.
            self._settle(job, job.parting[0] if job.parting else verdict)
        self._changed.set()

    def _lose(self, job: _Job, why: str) -> None:
        job.lease = _Lease.OVER
        warn(f"lost a lease of {self._path}", why)
        if job.call is _Call.RUNNING and not job.parting:
            self._handlers.cancel(job.message)
        self._changed.set()

    def _free_slots(self) -> int:
        """A message whose ack can go with the receive no longer counts."""
        taken = sum(job.has_slot for job in self._jobs)
        return self._options.concurrency - taken + len(self._acks)

    def _settle(self, job: _Job, verdict: Verdict) -> None:
        job.lease = _Lease.SETTLING
        if verdict[0] == "ack":
            self._acks.append(job)
        else:
            self._verdicts[job] = verdict

    async def _send_acks(self) -> None:
        jobs, self._acks = self._acks, []
        await self._send(jobs, ("ack", {}))

    async def _send_verdicts(self) -> None:
        """Sends one batch of equal verdicts. Concurrent batches could starve lease extensions."""
        # Releases go first: they share one request, and cost an attempt if a stop gives up.
        first = min(self._verdicts.values(), key=lambda it: it[0] != "release")
        jobs = [job for job, it in self._verdicts.items() if it == first]
        self._verdicts = {job: it for job, it in self._verdicts.items() if it != first}
        await self._send(jobs, first)

    async def _send(self, jobs: list[_Job], verdict: Verdict, in_doubt: bool = False) -> None:
        retries = Retries(f"the {verdict[0]} of messages of {self._path}", math.inf)
        receipts = [job.message.receipt for job in jobs]
        retries.in_doubt = in_doubt
        try:
            lost = await self._leases.settle(verdict[0], receipts, verdict[1], retries)
            if lost and (verdict[0] == "ack" or not retries.in_doubt):
                warn(f"lost a lease of {self._path}", f"it ended before the {verdict[0]}")
        except Error as error:
            # The cause says more than that the outcome is unknown.
            raise error.__cause__ or error from None
        finally:
            for job in jobs:
                job.lease = _Lease.OVER

    async def _extend(self) -> None:
        """Extends all leases. Each attempt takes the oldest of those that are held then."""
        failures, lease = 0, self._options.lease
        while True:
            sent = monotonic()
            # Unconfirmed acks can take the leases beyond `concurrency`.
            held = sorted((it for it in self._jobs if it.is_leased), key=lambda it: it.renewed)
            jobs = {job.message.receipt: job for job in held[:RECEIPTS_MAX]}
            if not any(sent >= job.renewed + lease / 3 for job in jobs.values()):
                return
            if failures:
                await asyncio.sleep(min(backoff(failures), lease / 12))
                sent = monotonic()
            failures += 1
            try:
                fields = {"receipts": list(jobs), "visibility_seconds": lease}
                response = await self._leases.post("extend", fields, is_urgent=True)
                self._renew(jobs, response.field("failed"), sent)
            except Error as error:
                if not error._transient:
                    self._fail(error)
                warn_of(f"extending leases of {self._path}", error)

    def _renew(self, jobs: Mapping[str, _Job], failed: list[Any], sent: float) -> None:
        codes = {it["receipt"]: it["code"] for it in failed}
        for receipt, job in jobs.items():
            code = codes.get(receipt)
            # If it is being settled, that request reports the loss or has caused it.
            if code is None or (code in LOST and job.lease is _Lease.SETTLING):
                job.renewed = sent
            elif code in LOST and job.is_leased:
                self._lose(job, code)

    async def _receive_until_stopped(self) -> None:
        failures, has_warned = 0, False
        try:
            while self._grace_ends is None:
                self._receiver = _Receiver.READY
                if self._free_slots() <= 0:
                    await wait_for(self._wake_receiver)
                    continue
                try:
                    held = any(job.has_slot for job in self._jobs)
                    count = await self._receive()
                    may_end = self._options.until_empty and not (count or held or self._grace_ends)
                    ready = await self._leases.count_ready() if may_end else 0
                    failures = 0
                except Error as error:
                    if not error._transient:
                        raise
                    if self._grace_ends is None:
                        warn_of(f"receiving from {self._path}", error)
                    failures += 1
                    asked = 0 if error.status == 503 else min(error.retry_after, 30)
                    await self._rest(_Receiver.PAUSED, max(backoff(failures), asked))
                    continue
                if count:
                    continue
                if ready and not has_warned:
                    has_warned = True
                    log(f"waiting for {ready} ready messages that {self._path} holds back")
                if ready or self._receiver is _Receiver.POLLING:
                    due = self._poll_sent + POLL_INTERVAL_MIN
                    await self._rest(_Receiver.PAUSED, due - monotonic())
                elif self._options.until_empty and held:
                    await self._rest(_Receiver.DRAINING, POLL_INTERVAL_MIN)
                elif self._options.until_empty:
                    self.stop()
            self._leave_acks(_Receiver.PAUSED)
            await self._recover()
        finally:
            self._leave_acks(_Receiver.ENDED)

    async def _rest(self, state: _Receiver, seconds: float) -> None:
        if seconds > 0 and self._grace_ends is None:
            self._leave_acks(state)
            await wait_for(self._wake_receiver, seconds)

    def _leave_acks(self, state: _Receiver) -> None:
        """No receive leaves soon, so acks need a request of their own."""
        self._receiver = state
        self._changed.set()

    async def _recover(self) -> None:
        """At a stop, asks what the last receive has leased, until `run` gives up."""
        retries = Retries(f"receiving from {self._path}", math.inf, has_effect=False)
        try:
            while self._may_hold_leases:
                try:
                    await self._receive()
                except Error as error:
                    await retries.after(error)
        except Error as error:
            self._warn_of_leases(error)

    def _warn_of_leases(self, cause: object) -> None:
        warn(f"the last receive of {self._path} may have left messages leased", cause)

    async def _receive(self) -> int:
        """Makes one attempt. Returns the number of messages."""
        options, is_stopping = self._options, self._grace_ends is not None
        fields: dict[str, Any] = {"max": max(self._free_slots(), 1)}
        if options.ordered:
            fields["max_per_key" if self._transport.supports("max_per_key") else "max"] = 1
        acks, self._acks = self._acks, []
        fields["ack"] = [job.message.receipt for job in acks] or None
        # Acks are confirmed at once. A lease counts from the start of its poll, so that is short.
        is_prompt = acks or is_stopping or options.until_empty
        wait = 0 if is_prompt else min(options.lease // 3, POLL_SECONDS_MAX)
        fields |= {"wait_seconds": wait, "visibility_seconds": options.lease}
        # A name costs the acks a commit of their own, so a busy unordered worker goes without.
        if options.ordered or wait or self._may_hold_leases:
            fields["attempt"] = self._attempt
        if wait:
            self._leave_acks(_Receiver.POLLING)
        self._poll_sent = sent = monotonic()
        try:
            poll = None if is_stopping else self._poll
            messages, failed = await self._leases.receive(fields, poll, is_urgent=True)
        except Error as error:
            if "attempt" in fields and (error._in_doubt or error.status == 503):
                self._may_hold_leases = True
            if acks:
                self._spawn(self._send(acks, ("ack", {}), in_doubt=True))
            if "max_per_key" not in fields:
                raise
            if error.code == "conflicting_settings":
                error.args = (f"ordered=True needs a FIFO queue: {error.args[0]}",)
            # The caller repeats the request without the feature, and under the same name.
            error._transient |= self._transport.drop_if_unsupported("max_per_key", error)
            raise
        # An interrupted poll can come back empty although the leader has leased.
        self._may_hold_leases = wait > 0 and not messages and self._grace_ends is not None
        if not self._may_hold_leases:
            # A name is used up by its response: after a release it would repeat a receipt.
            self._attempt = str(uuid.uuid4())
        self._confirm(acks, failed)
        now = monotonic()
        self._jobs += [_Job(message, sent, now) for message in messages]
        self._changed.set()
        return len(messages)

    def _confirm(self, acks: list[_Job], failed: list[Any]) -> None:
        codes = {it["receipt"]: it["code"] for it in failed}
        again = []
        for job in acks:
            code = codes.get(job.message.receipt)
            if code is None or code in LOST:
                job.lease = _Lease.OVER
                if code:
                    warn(f"lost a lease of {self._path}", "it ended before the ack")
            else:
                again.append(job)
        if again:
            self._spawn(self._send(again, ("ack", {}), in_doubt=True))
