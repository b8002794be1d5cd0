"""What a running worker does on the I/O thread: receive, extend, cancel and settle."""

import asyncio
import math
import time
import uuid
from collections.abc import Coroutine, Mapping
from dataclasses import dataclass
from typing import Any

from ._errors import Error, HandlersStuck
from ._events import Message
from ._handlers import Handlers, Verdict
from ._leases import LOST, RECEIPTS_MAX, Leases
from ._runtime import Runtime, log, wait_for, warn
from ._transport import Line, Retries, Transport, backoff

POLL_SECONDS_MAX = 20
# Between the starts of two long polls that return nothing.
POLL_INTERVAL_MIN = 0.5
# A stop leaves a younger poll alone: the broker may be leasing, which a repetition can miss.
POLL_AGE_MIN = 1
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


@dataclass(eq=False)
class _Job:
    """A message. It occupies a slot until its lease is over and its handler has returned."""

    message: Message
    # When the request that last set the lease was sent. The broker's lease began no earlier.
    renewed: float
    # When it arrived, and then when its handler started.
    since: float
    is_started: bool = False
    is_running: bool = False
    is_leased: bool = True
    is_settling: bool = False
    # How to settle it when its cancelled handler returns, and when to stop waiting for that.
    parting: tuple[Verdict, float] | None = None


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
        self._polls, self._extensions = Line(transport.settings.tls), Line(transport.settings.tls)
        self._jobs: list[_Job] = []
        self._acks: list[_Job] = []
        # The releases, nacks and rejects that wait for a request, oldest first.
        self._verdicts: dict[_Job, Verdict] = {}
        self._tasks: set[asyncio.Task[None]] = set()
        self._changed, self._wake_receiver = asyncio.Event(), asyncio.Event()
        self._is_receiving = self._takes_acks = self._is_polling = False
        self._is_acking = self._is_sending_verdicts = self._is_extending = False
        self._poll_sent = 0.0
        # The name of a receive, and whether one with that name may have leased messages.
        self._attempt, self._may_hold_leases = str(uuid.uuid4()), False
        self._grace_ends: float | None = None
        self._error: BaseException | None = None

    def stop(self, grace: float | None = None) -> None:
        ends = time.monotonic() + (self._options.grace if grace is None else grace)
        self._grace_ends = min(ends, self._grace_ends or math.inf)
        if self._is_polling:
            delay = self._poll_sent + POLL_AGE_MIN - time.monotonic()
            asyncio.get_running_loop().call_later(delay, self._end_poll)
        self._changed.set()
        self._wake_receiver.set()

    def _end_poll(self) -> None:
        if self._is_polling:
            self._polls.hang_up()

    async def run(self) -> None:
        self._is_receiving = True
        self._spawn(self._receive_until_stopped())
        # With the broker away, a stop waits no longer than a lease lasts.
        patience = min(self._options.lease, self._transport.settings.timeout)
        give_up = math.inf
        try:
            while True:
                due, now = self._review(), time.monotonic()
                if self._grace_ends is not None:
                    leased = [job for job in self._jobs if job.is_leased]
                    if all(job.is_settling for job in leased):
                        give_up = min(give_up, now + patience)
                    if not (leased or self._is_receiving):
                        break
                    if now >= give_up:
                        if leased:
                            log.warning("%s: stopped with %d unsettled", self._path, len(leased))
                        if self._is_receiving:
                            self._warn_of_leases("no node responded in time")
                        break
                await wait_for(self._changed, min(due, give_up, now + 60) - now)
        finally:
            self._handlers.close()
            for task in self._tasks:
                task.cancel()
            await asyncio.gather(*self._tasks, return_exceptions=True)
            await self._polls.pool.aclose()
            await self._extensions.pool.aclose()
        if self._error:
            raise self._error

    def _spawn(self, work: Coroutine[Any, Any, None]) -> None:
        def finish(task: "asyncio.Task[None]") -> None:
            self._tasks.discard(task)
            self._changed.set()
            if not task.cancelled() and (error := task.exception()):
                self._fail(error)

        task = self._runtime.spawn(work)
        self._tasks.add(task)
        task.add_done_callback(finish)

    def _fail(self, error: BaseException) -> None:
        self._error = self._error or error
        self.stop()

    def _review(self) -> float:
        """Starts whatever is due. Returns when to look again."""
        now, options = time.monotonic(), self._options
        due = min((self._review_job(job, now) for job in self._jobs), default=math.inf)
        self._jobs = [job for job in self._jobs if job.is_leased or job.is_running]
        self._start_handlers(now)
        if self._acks and not self._takes_acks and not self._is_acking:
            self._is_acking = True
            self._spawn(self._send_acks())
        if self._verdicts and not self._is_sending_verdicts:
            self._is_sending_verdicts = True
            self._spawn(self._send_verdicts())
        if not self._is_extending:
            renewed = min((job.renewed for job in self._jobs if job.is_leased), default=math.inf)
            if now >= renewed + options.lease / 3:
                self._is_extending = True
                self._spawn(self._extend())
            else:
                due = min(due, renewed + options.lease / 3)
        running = [job for job in self._jobs if job.is_running]
        if running and self._free_slots() <= 0 and not any(job.is_settling for job in self._jobs):
            stuck_at = max(job.since for job in running) + options.handler_timeout
            stuck_at += max(options.grace, WIND_DOWN_SECONDS)
            if now < stuck_at:
                due = min(due, stuck_at)
            elif self._grace_ends is None:
                self._fail(HandlersStuck(f"the handlers of {self._path} ignore `cancelled`"))
                return now
        if self._takes_acks and self._free_slots() > 0:
            self._wake_receiver.set()
        return due

    def _review_job(self, job: _Job, now: float) -> float:
        if not job.is_leased or job.is_settling:
            return math.inf
        lease_ends = job.renewed + self._options.lease
        time_ends = job.since + self._options.handler_timeout
        grace_ends = self._grace_ends or math.inf
        if now >= lease_ends:
            self._lose(job, "it could not be extended in time")
        elif not job.is_started:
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
        running = [job.message for job in self._jobs if job.is_running]
        # The broker frees a key when its lease ends, although a cancelled handler may still run.
        # Messages that a subscription delivered without a key are ordered too, under its name.
        busy = {it.key for it in running if it.key is not None or it.cancelled.is_set()}
        for job in self._jobs:
            is_blocked = self._options.ordered and job.message.key in busy
            if job.is_started or job.is_settling or is_blocked:
                continue
            job.is_started = job.is_running = True
            job.since = now
            running.append(job.message)
            if job.message.key is not None:
                busy.add(job.message.key)

            def done(verdict: Verdict, job: _Job = job) -> None:
                self._runtime.call(self._finish, job, verdict)

            self._handlers.start(job.message, len(running), done)

    def _finish(self, job: _Job, verdict: Verdict) -> None:
        job.is_running = False
        if job.is_leased and not job.is_settling:
            # A cancelled handler that returns has not necessarily done its work.
            self._settle(job, job.parting[0] if job.parting else verdict)
        self._changed.set()

    def _lose(self, job: _Job, why: str) -> None:
        job.is_leased = False
        warn(f"lost a lease of {self._path}", why)
        if job.is_running and not job.parting:
            self._handlers.cancel(job.message)
        self._changed.set()

    def _free_slots(self) -> int:
        """A message whose ack can go with the receive no longer counts."""
        taken = sum(job.is_leased or job.is_running for job in self._jobs)
        return self._options.concurrency - taken + len(self._acks)

    def _settle(self, job: _Job, verdict: Verdict) -> None:
        job.is_settling = True
        if verdict[0] == "ack":
            self._acks.append(job)
        else:
            self._verdicts[job] = verdict

    async def _send_acks(self) -> None:
        jobs, self._acks = self._acks, []
        try:
            await self._send(jobs, ("ack", {}))
        finally:
            self._is_acking = False

    async def _send_verdicts(self) -> None:
        """Sends one batch of equal verdicts. Concurrent batches could starve lease extensions."""
        # Releases go first: they share one request, and cost an attempt if a stop gives up.
        first = min(self._verdicts.values(), key=lambda it: it[0] != "release")
        jobs = [job for job, it in self._verdicts.items() if it == first]
        self._verdicts = {job: it for job, it in self._verdicts.items() if it != first}
        try:
            await self._send(jobs, first)
        finally:
            self._is_sending_verdicts = False

    async def _send(self, jobs: list[_Job], verdict: Verdict, in_doubt: bool = False) -> None:
        retries, receipts = Retries(math.inf), [job.message.receipt for job in jobs]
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
                job.is_leased = job.is_settling = False

    async def _extend(self) -> None:
        """Extends all leases. Each attempt takes the oldest of those that are held then."""
        failures, lease = 0, self._options.lease
        try:
            while True:
                sent = time.monotonic()
                # Unconfirmed acks can take the leases beyond `concurrency`.
                held = sorted((it for it in self._jobs if it.is_leased), key=lambda it: it.renewed)
                jobs = {job.message.receipt: job for job in held[:RECEIPTS_MAX]}
                if not any(sent >= job.renewed + lease / 3 for job in jobs.values()):
                    return
                if failures:
                    await asyncio.sleep(min(backoff(failures), lease / 12))
                    sent = time.monotonic()
                failures += 1
                try:
                    fields = {"receipts": list(jobs), "visibility_seconds": lease}
                    response = await self._leases.post("extend", fields, self._extensions)
                    self._renew(jobs, response.field("failed"), sent)
                except Error as error:
                    if not error._transient:
                        self._fail(error)
                    warn(f"retrying requests to {self._path}", error)
        finally:
            self._is_extending = False

    def _renew(self, jobs: Mapping[str, _Job], failed: list[Any], sent: float) -> None:
        codes = {it["receipt"]: it["code"] for it in failed}
        for receipt, job in jobs.items():
            code = codes.get(receipt)
            # If it is being settled, that request reports the loss or has caused it.
            if code is None or (code in LOST and job.is_settling):
                job.renewed = sent
            elif code in LOST and job.is_leased:
                self._lose(job, code)

    async def _receive_until_stopped(self) -> None:
        failures = 0
        try:
            while self._grace_ends is None:
                self._takes_acks = True
                if self._free_slots() <= 0:
                    await wait_for(self._wake_receiver)
                    continue
                try:
                    pause = await self._receive()
                    failures = 0
                except Error as error:
                    if not error._transient:
                        raise
                    if self._grace_ends is None:
                        warn(f"retrying requests to {self._path}", error)
                    failures += 1
                    asked = 0 if error.status == 503 else min(error.retry_after, 30)
                    pause = max(backoff(failures), asked)
                if pause > 0 and self._grace_ends is None:
                    self._leave_acks()
                    await wait_for(self._wake_receiver, pause)
            self._leave_acks()
            await self._recover()
        finally:
            self._is_receiving = False
            self._leave_acks()

    def _leave_acks(self) -> None:
        """No receive leaves soon, so acks need a request of their own."""
        self._takes_acks = False
        self._changed.set()

    async def _recover(self) -> None:
        """At a stop, asks what the last receive has leased, until `run` gives up."""
        retries = Retries(math.inf, has_effect=False)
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

    async def _receive(self) -> float:
        """Makes one attempt. Returns how long to pause before the next."""
        options, is_stopping = self._options, self._grace_ends is not None
        fields: dict[str, Any] = {"max": max(self._free_slots(), 1)}
        if options.ordered:
            fields["max_per_key" if self._transport.supports("max_per_key") else "max"] = 1
        acks, self._acks = self._acks, []
        fields["ack"] = [job.message.receipt for job in acks] or None
        # Acks are confirmed at once. A lease counts from the start of its poll, so that is short.
        wait = 0 if acks or is_stopping else min(options.lease // 3, POLL_SECONDS_MAX)
        fields |= {"wait_seconds": wait, "visibility_seconds": options.lease}
        # A name costs the acks a commit of their own, so a busy unordered worker goes without.
        if options.ordered or wait or self._may_hold_leases:
            fields["attempt"] = self._attempt
        if wait:
            self._leave_acks()
        self._is_polling = wait > 0
        self._poll_sent = sent = time.monotonic()
        try:
            response = await self._leases.post(
                "receive", fields, None if is_stopping else self._polls
            )
            messages = [Message(it) for it in response.field("messages")]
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
        finally:
            self._is_polling = False
        # An interrupted poll can come back empty although the leader has leased.
        self._may_hold_leases = wait > 0 and not messages and self._grace_ends is not None
        if not self._may_hold_leases:
            # A name is used up by its response: after a release it would repeat a receipt.
            self._attempt = str(uuid.uuid4())
        self._confirm(acks, response.body.get("failed", []))
        now = time.monotonic()
        self._jobs += [_Job(message, sent, now) for message in messages]
        self._changed.set()
        return sent + POLL_INTERVAL_MIN - now if wait and not messages else 0

    def _confirm(self, acks: list[_Job], failed: list[Any]) -> None:
        codes = {it["receipt"]: it["code"] for it in failed}
        again = []
        for job in acks:
            code = codes.get(job.message.receipt)
            if code is None or code in LOST:
                job.is_leased = job.is_settling = False
                if code:
                    warn(f"lost a lease of {self._path}", "it ended before the ack")
            else:
                again.append(job)
        if again:
            self._spawn(self._send(again, ("ack", {}), in_doubt=True))
