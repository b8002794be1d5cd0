"""Batches events, retries them, and keeps the order of each key."""

import asyncio
import copy
import math
import uuid
from collections import Counter, deque
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any

from . import _errors as errors
from ._errors import BufferFull, Closed, EarlierEventFailed, Error
from ._events import Accepted
from ._future import Future, running
from ._log import log, warn, warn_of
from ._loop import is_io_thread, monotonic, running_loop, wait_for
from ._runtime import Runtime
from ._transport import Response, Retries, Transport, backoff

BATCH_EVENTS = 1000
BATCH_BYTES = 512 << 10
# What an event's future and bookkeeping take, roughly.
EVENT_OVERHEAD = 2048
# An event loop cannot wait for room, so its callers wait for their futures instead. This bounds
# the memory of those that never do.
OVERDRAFT_BYTES = 256 << 20
BASE64_HINT = "bytes travel as base64, so about 768 KiB of them fill 1 MiB"
REPORT_ERRORS_MAX = 10


@dataclass(frozen=True)
class Report:
    """What `flush` and `close` return if they are given a timeout."""

    failed: int
    """The events that failed since the previous report."""
    pending: int
    """The events that had no result when the time ran out."""
    errors: Sequence[Error]
    """The errors of the first ten that failed."""


@dataclass(eq=False, slots=True)
class _Event:
    path: str
    body: bytes
    key: str | None
    is_bytes: bool
    size: int
    # Withdrawing an event would leave a gap in its key, so the future cannot be cancelled.
    future: Future[Accepted] = field(default_factory=running)
    # The bytes of the inbox up to this event, or more.
    backlog: int = 0
    # Whether the I/O thread has been told to empty the inbox that has this event.
    is_announced: bool = False
    # What its call waits for, if it waits for room.
    admitted: Future[None] | None = None
    since: float = 0
    entered: float = 0
    first_refused: float = math.inf
    refusals: int = 0
    not_before: float = 0


_Outcomes = Sequence[tuple[_Event, Accepted | Error]]


class Producer:
    """The buffer of a client. It lives on the I/O thread, except for `add`.

    That changes nothing but the inbox, in one atomic step, so a signal handler can interrupt it.
    """

    def __init__(self, runtime: Runtime, transport: Transport) -> None:
        self.runtime, self.transport = runtime, transport
        self.destinations: dict[str, _Destination] = {}
        self.waiters: dict[str, deque[_Event]] = {}
        """The events whose calls wait for room, by destination."""
        self._inbox: deque[_Event] = deque()
        self._unfinished: set[_Event] = set()
        self._is_closed = False
        self._limit = transport.settings.buffer_bytes
        self._bytes = 0
        self._held: Counter[str] = Counter()
        self._failed = 0
        self._errors: list[Error] = []

    def add(self, path: str, body: bytes, key: str | None, is_bytes: bool) -> Future[Accepted]:
        event, backlog = _Event(path, body, key, is_bytes, len(body) + EVENT_OVERHEAD), 0
        with suppress(IndexError):
            backlog = self._inbox[-1].backlog if self._inbox else 0
        event.backlog = backlog + event.size
        if running_loop() or is_io_thread():
            if not self._has_room(path, backlog, OVERDRAFT_BYTES):
                raise BufferFull("too many events are waiting; await some results or `aflush()`")
        elif path in self.waiters or self._bytes + event.backlog > self._limit:
            event.admitted = running()
        self._inbox.append(event)
        if self._is_closed and not event.future.done():
            raise Closed("the client is closed")
        with suppress(IndexError):
            if not (first := self._inbox[0]).is_announced:
                self.runtime.call(self.take_inbox)
                first.is_announced = True
        if event.admitted:
            event.admitted.result()
        return event.future

    def take_inbox(self) -> None:
        while self._inbox:
            # It leaves the inbox last, so that `add` always counts it.
            event = self._inbox[0]
            self._unfinished.add(event)
            if self._is_closed:
                self._inbox.popleft()
                self.finish([(event, Closed("the client is closed"))])
                continue
            if event.admitted:
                self.waiters.setdefault(event.path, deque()).append(event)
                self._admit_waiters(event.path)
            else:
                self._admit(event)
            self._inbox.popleft()

    def _has_room(self, path: str, size: int, overdraft: int = 0) -> bool:
        # A destination that holds little may exceed the limit, so that a stuck one blocks no other.
        limit = self._limit * (2 if self._held[path] * 32 < self._limit else 1)
        return not self._bytes or self._bytes + size <= limit + overdraft

    def _admit_waiters(self, path: str) -> None:
        """In turn for each destination, so that small events cannot starve a large one."""
        waiters = self.waiters[path]
        while waiters and self._has_room(path, waiters[0].size):
            self._admit(waiters.popleft())
        if not waiters:
            del self.waiters[path]

    def _admit(self, event: _Event) -> None:
        event.since = event.entered = monotonic()
        self._bytes += event.size
        self._held[event.path] += event.size
        if not (destination := self.destinations.get(event.path)):
            destination = self.destinations[event.path] = _Destination(self, event.path)
        destination.append(event)
        if event.admitted:
            event.admitted.set_result(None)

    def finish(self, outcomes: _Outcomes) -> None:
        for event, _ in outcomes:
            event.body = b""  # The batch outlives this result.
            if event.entered:
                self._bytes -= event.size
                self._held[event.path] -= event.size
                if not self._held[event.path]:
                    del self._held[event.path]
        for path in list(self.waiters):
            self._admit_waiters(path)
        for event, outcome in outcomes:
            self._unfinished.discard(event)
            if isinstance(outcome, Error):
                self._failed += 1
                if len(self._errors) < REPORT_ERRORS_MAX:
                    self._errors.append(_error_for(event, outcome))
                event.future._settle((None, _error_for(event, outcome)))
            else:
                event.future._settle((outcome, None))
            if event.admitted:
                event.admitted._settle((None, None))

    def unfinished(self) -> list[Future[Any]]:
        self.take_inbox()
        return [it.future for it in self._unfinished]

    def report(self, pending: int) -> Report:
        report = Report(self._failed, pending, tuple(self._errors))
        self._failed, self._errors = 0, []
        return report

    def close(self) -> Report:
        """Fails the events that have no result."""
        report, closed = self.report(len(self.unfinished())), Closed("the client was closed")
        if report.pending:
            log(f"closed the client while {report.pending} events had no result")
        in_doubt = {event for it in self.destinations.values() for event in it.abandon()}
        self.waiters.clear()
        self._is_closed = True
        unknown = errors.unknown(closed)
        self.finish([(it, unknown if it in in_doubt else closed) for it in self._unfinished])
        self.take_inbox()
        return report


def _error_for(event: _Event, shared: Error) -> Error:
    """A copy, since raising an exception adds to its traceback."""
    error = copy.copy(shared)
    error.__cause__ = shared.__cause__
    if event.is_bytes and isinstance(error, errors.TooLarge):
        error.args = (f"{error.args[0]}; {BASE64_HINT}",)
    return error


class _Destination:
    """A topic or queue, for as long as it has events. One request is in flight at a time."""

    def __init__(self, producer: Producer, path: str) -> None:
        self._producer, self._transport, self._path = producer, producer.transport, path
        self._subject = f"sending events to {path}"
        self.waiting: deque[_Event] = deque()
        self._arrived = asyncio.Event()
        self._in_flight: tuple[list[_Event], Retries] | None = None
        self._last_accepted = 0.0
        # The batches since the last progress.
        self._stalls = 0
        self._was_refused = False
        self._task = producer.runtime.spawn(self._run())

    def append(self, event: _Event) -> None:
        self.waiting.append(event)
        self._arrived.set()

    def abandon(self) -> list[_Event]:
        """Stops sending. Returns the events that may have been stored."""
        self._task.cancel()
        if not self._in_flight:
            return []
        batch, retries = self._in_flight
        return batch if retries.in_doubt or retries.progress.connection else []

    async def _run(self) -> None:
        while self.waiting:
            now = monotonic()
            if not (batch := self._take(now)):
                due = min(it.not_before for it in self.waiting if it.not_before > now)
                await wait_for(self._arrived, due - now)
                continue
            try:
                outcomes = await self._deliver(batch)
            except Exception as cause:  # noqa: BLE001 - every future must get a result
                error = errors.unknown(Error(f"the response is not understood: {cause!r}"))
                warn_of(self._subject, error)
                outcomes = [(event, error) for event in batch]
            self._in_flight = None
            # Events in the inbox also wait behind a failed one, and can join the next batch.
            self._producer.take_inbox()
            self._conclude(outcomes)
            self._producer.take_inbox()
        del self._producer.destinations[self._path]

    def _deadline(self, event: _Event) -> float:
        """Waiting behind events that the broker accepts uses up no time."""
        since = event.since if event.refusals else max(event.since, self._last_accepted)
        return since + self._transport.settings.timeout

    def _take(self, now: float) -> list[_Event]:
        # An ordered batch stops at its first refusal, so a full queue would take a request per key.
        one_per_key = self._was_refused or not self._transport.supports("ordered")
        batch: list[_Event] = []
        passed: list[_Event] = []
        blocked: set[str | None] = set()
        size = 1
        while self.waiting and len(batch) < BATCH_EVENTS:
            event = self.waiting.popleft()
            must_wait = event.not_before > now or event.key in blocked
            if event.key is not None and (must_wait or one_per_key):
                blocked.add(event.key)
            if must_wait:
                passed.append(event)
            elif (size := size + len(event.body) + 1) <= BATCH_BYTES or not batch:
                batch.append(event)
            else:
                passed.append(event)
                break
        self.waiting.extendleft(reversed(passed))
        return batch

    async def _deliver(self, batch: list[_Event]) -> _Outcomes:
        """Sends a batch. Returns the final outcomes, and puts the other events back."""
        body = b"[" + b",".join(event.body for event in batch) + b"]"
        headers = {
            "content-type": "application/cloudevents-batch+json",
            "idempotency-key": str(uuid.uuid4()),
        }
        keys = [event.key for event in batch if event.key is not None]
        query = "?ordered=true" if len(set(keys)) < len(keys) else ""
        retries = Retries(self._subject, max(map(self._deadline, batch)) - monotonic())
        self._in_flight = (batch, retries)
        while True:
            try:
                response = await self._transport.attempt(
                    "POST", self._path + query, body, headers, progress=retries.progress
                )
                results = _results(response, retries.in_doubt)
                return self._judge(batch, results, retries.in_doubt)
            except Error as error:
                errors.drop_tracebacks(error)
                if query and self._transport.drop_if_unsupported("ordered", error):
                    if not retries.in_doubt:
                        self.waiting.extendleft(reversed(batch))
                        return []
                    # Only the same bytes and key can reveal what the earlier attempt did.
                    query = ""
                    continue
                try:
                    await retries.after(error)
                except Error as final:
                    errors.drop_tracebacks(final)
                    return [(event, final) for event in batch] + self._take_expired(error)

    def _judge(
        self, batch: list[_Event], results: list[Accepted | Error], in_doubt: bool
    ) -> _Outcomes:
        now, pairs = monotonic(), list(zip(batch, results, strict=True))
        accepted = {event.key: at for at, (event, it) in enumerate(pairs) if type(it) is Accepted}
        if accepted:
            self._last_accepted = now
        self._stalls += 1
        # Other events may go to other queues or partitions: only a refused one shows new room.
        if entered := [
            event.entered for event, it in pairs if type(it) is Accepted and event.refusals
        ]:
            self._stalls = 0
            self._restart_timeouts(batch, min(entered), now)
        outcomes: list[tuple[_Event, Accepted | Error]] = []
        again = []
        # One pause for all, so that they share their next request.
        pause = backoff(1 + min(self._stalls, max(event.refusals for event in batch)))
        self._was_refused = False
        for at, (event, result) in enumerate(pairs):
            if isinstance(result, Error) and result.code != "not_attempted":
                warn_of(self._subject, result)
            # Without `ordered`, a later event may have been accepted. This one cannot follow it.
            is_overtaken = event.key is not None and accepted.get(event.key, 0) > at
            if isinstance(result, Accepted) or is_overtaken:
                outcomes.append((event, result))
            elif result.code == "not_attempted" or (result.code == "plans_too_large" and at > 0):
                again.append(event)
            elif result._transient and (
                (due := now + max(pause, result._asked_pause)) < self._deadline(event)
            ):
                event.since = self._deadline(event) - self._transport.settings.timeout
                event.not_before = due
                event.first_refused = min(event.first_refused, now)
                event.refusals += 1
                self._was_refused = True
                again.append(event)
            else:
                is_unknown = in_doubt and not accepted
                outcomes.append((event, errors.unknown(result) if is_unknown else result))
        self.waiting.extendleft(reversed(again))
        return outcomes

    def _restart_timeouts(self, batch: list[_Event], entered: float, now: float) -> None:
        """Ignores an event that entered after the first refusal, so that every wait ends."""
        for event in (*batch, *self.waiting):
            if event.refusals and entered <= event.first_refused:
                event.since = now

    def _take_expired(self, error: Error) -> list[tuple[_Event, Accepted | Error]]:
        """Gives up the events that have waited for an absent broker for their whole time."""
        if not error._transient:
            return []
        now = monotonic()
        expired = [event for event in self.waiting if self._deadline(event) <= now]
        self.waiting = deque(event for event in self.waiting if self._deadline(event) > now)
        return [(event, error) for event in expired]

    def _conclude(self, outcomes: _Outcomes) -> None:
        """Reports the outcomes, and fails the events that wait behind a failed one."""
        failed = {event.key: it for event, it in outcomes if isinstance(it, Error)}
        if failed:
            warn(
                f"events for {self._path} failed", error := next(iter(failed.values())), error.code
            )
            failed.pop(None, None)
            text, behind = "an earlier event with this key failed with", []
            for events in (self.waiting, self._producer.waiters.get(self._path, deque())):
                behind += [it for it in events if it.key in failed]
                others = [it for it in events if it.key not in failed]
                events.clear()
                events.extend(others)
            followers = [(it, EarlierEventFailed(f"{text} {failed[it.key]}")) for it in behind]
            outcomes = [*outcomes, *followers]
        self._producer.finish(outcomes)


def _results(response: Response, in_doubt: bool) -> list[Accepted | Error]:
    """The result of each event. Raises if the request as a whole has failed."""
    has_results = isinstance(response.body, dict) and "messages" in response.body
    items = response.body["messages"] if has_results else response.field("messages")
    results: list[Accepted | Error] = [
        errors.from_problem(it["error"], response.request_id, response.retry_after)
        if "error" in it
        else Accepted(it["id"], it["sequence"], it.get("deliveries"), it.get("duplicate", False))
        for it in items
    ]
    for result in results:
        if isinstance(result, Accepted) or result.code == "not_attempted":
            continue
        result._url = response.url
        # The broker forgets a key under which it accepted nothing. An earlier attempt may still
        # arrive, and under a new key the events would then be stored twice.
        if result._in_doubt or (in_doubt and response.error and result._transient):
            raise result
    return results
