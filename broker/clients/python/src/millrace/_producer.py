"""Batches events, retries them, and keeps the order of each key."""

import asyncio
import copy
import math
import threading
import time
import uuid
from collections import Counter, deque
from collections.abc import Sequence
from dataclasses import dataclass, field

from . import _errors as errors
from ._errors import BufferFull, Closed, EarlierEventFailed, Error
from ._events import Accepted
from ._runtime import Future, Runtime, running_loop, wait_for, warn
from ._transport import Response, Retries, Transport, backoff

BATCH_EVENTS = 1000
BATCH_BYTES = 512 << 10
# What an event's future and bookkeeping take, roughly.
EVENT_OVERHEAD = 2048
# An event loop cannot wait for room, so its callers wait for their futures instead. This bounds
# the memory of those that never do.
OVERDRAFT_BYTES = 256 << 20
BASE64_HINT = "bytes travel as base64, so about 768 KiB of them fill 1 MiB"


@dataclass(eq=False, slots=True)
class _Event:
    body: bytes
    key: str | None
    is_bytes: bool
    since: float = field(default_factory=time.monotonic)
    future: Future[Accepted] = field(default_factory=Future)
    entered: float = field(default_factory=time.monotonic)
    first_refused: float = math.inf
    refusals: int = 0
    not_before: float = 0


@dataclass(eq=False, slots=True)
class _Waiter:
    """A call that waits for room."""

    path: str
    key: str | None
    error: Error | None = None


_Outcomes = Sequence[tuple[_Event, Accepted | Error]]


class Producer:
    """The buffer of a client. `lock` guards it and the waiting events of all destinations."""

    def __init__(self, runtime: Runtime, transport: Transport) -> None:
        self.runtime, self.transport = runtime, transport
        self.lock = threading.Condition()
        self.destinations: dict[str, _Destination] = {}
        self.unfinished: set[Future[Accepted]] = set()
        self.waiters: list[_Waiter] = []
        self.is_closed = False
        self._bytes = 0
        self._held: Counter[str] = Counter()

    def _has_room(self, path: str, size: int, overdraft: int = 0) -> bool:
        limit = self.transport.settings.buffer_bytes
        # A destination that holds little may exceed the limit, so that a stuck one blocks no other.
        if self._held[path] * 32 < limit:
            limit *= 2
        return not self._bytes or self._bytes + size <= limit + overdraft

    def _wait_for_room(self, waiter: _Waiter, size: int) -> Error | None:
        def may_enter() -> bool:
            # In turn for each destination, so that small events cannot starve a large one.
            first = next(it for it in self.waiters if it.path == waiter.path)
            return first is waiter and self._has_room(waiter.path, size)

        self.waiters.append(waiter)
        try:
            self.lock.wait_for(lambda: waiter.error or may_enter())
        finally:
            self.waiters.remove(waiter)
            self.lock.notify_all()
        return waiter.error

    def add(self, path: str, body: bytes, key: str | None, is_bytes: bool) -> Future[Accepted]:
        size = len(body) + EVENT_OVERHEAD
        with self.lock:
            if not running_loop():
                if error := self._wait_for_room(_Waiter(path, key), size):
                    failed: Future[Accepted] = Future()
                    failed.set_exception(error)
                    return failed
            elif not self._has_room(path, 0, OVERDRAFT_BYTES):
                raise BufferFull("too many events are waiting; await some results or `aflush()`")
            if self.is_closed:
                raise Closed("the client is closed")
            event = _Event(body, key, is_bytes)
            # Withdrawing an event would leave a gap in its key, so the future cannot be cancelled.
            event.future.set_running_or_notify_cancel()
            self._bytes += size
            self._held[path] += size
            self.unfinished.add(event.future)
            if not (destination := self.destinations.get(path)):
                destination = self.destinations[path] = _Destination(self, path)
                self.runtime.call(self.runtime.spawn, destination.run())
            destination.waiting.append(event)
            if destination.is_resting:
                destination.is_resting = False
                self.runtime.call(destination.arrived.set)
        return event.future

    def finish(self, path: str, outcomes: _Outcomes) -> None:
        size = sum(len(event.body) + EVENT_OVERHEAD for event, _ in outcomes)
        with self.lock:
            self._bytes -= size
            self._held[path] -= size
            if not self._held[path]:
                del self._held[path]
            self.lock.notify_all()
        for event, outcome in outcomes:
            event.body = b""  # The batch outlives this result.
            if isinstance(outcome, Error):
                # A copy each, since raising an exception adds to its traceback.
                error = copy.copy(outcome)
                error.__cause__ = outcome.__cause__
                if event.is_bytes and isinstance(error, errors.TooLarge):
                    error.args = (f"{error.args[0]}; {BASE64_HINT}",)
                event.future.set_exception(error)
            else:
                event.future.set_result(outcome)
        with self.lock:
            self.unfinished.difference_update(event.future for event, _ in outcomes)


class _Destination:
    """A topic or queue, for as long as it has events. One request is in flight at a time."""

    def __init__(self, producer: Producer, path: str) -> None:
        self._producer, self._transport, self._path = producer, producer.transport, path
        self.waiting: deque[_Event] = deque()
        self.arrived = asyncio.Event()
        self.is_resting = False
        self._last_accepted = 0.0
        # The batches since the last progress.
        self._stalls = 0
        self._was_refused = False

    async def run(self) -> None:
        while True:
            with self._producer.lock:
                if not self.waiting:
                    del self._producer.destinations[self._path]
                    return
                now = time.monotonic()
                batch = self._take(now)
                self.is_resting = not batch
                due = 0 if batch else min(e.not_before for e in self.waiting if e.not_before > now)
            if not batch:
                await wait_for(self.arrived, due - now)
                continue
            try:
                outcomes = await self._deliver(batch)
            except Exception as cause:  # noqa: BLE001 - every future must get a result
                error = errors.unknown(Error(f"the response is not understood: {cause!r}"))
                outcomes = [(event, error) for event in batch]
            self._conclude(outcomes)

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
        retries = Retries(max(map(self._deadline, batch)) - time.monotonic())
        while True:
            try:
                response = await self._transport.attempt("POST", self._path + query, body, headers)
                results = _results(response, retries.in_doubt)
                return self._judge(batch, results, retries.in_doubt)
            except Error as error:
                errors.drop_tracebacks(error)
                if query and self._transport.drop_if_unsupported("ordered", error):
                    if not retries.in_doubt:
                        self._put_back(batch)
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
        now, pairs = time.monotonic(), list(zip(batch, results, strict=True))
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
        self._put_back(again)
        return outcomes

    def _restart_timeouts(self, batch: list[_Event], entered: float, now: float) -> None:
        """Ignores an event that entered after the first refusal, so that every wait ends."""
        with self._producer.lock:
            for event in (*batch, *self.waiting):
                if event.refusals and entered <= event.first_refused:
                    event.since = now

    def _put_back(self, events: list[_Event]) -> None:
        with self._producer.lock:
            self.waiting.extendleft(reversed(events))

    def _take_expired(self, error: Error) -> list[tuple[_Event, Accepted | Error]]:
        """Gives up the events that have waited for an absent broker for their whole time."""
        if not error._transient:
            return []
        now = time.monotonic()
        with self._producer.lock:
            expired = [event for event in self.waiting if self._deadline(event) <= now]
            self.waiting = deque(event for event in self.waiting if self._deadline(event) > now)
        return [(event, error) for event in expired]

    def _conclude(self, outcomes: _Outcomes) -> None:
        """Reports the outcomes, and fails the events that wait behind a failed one."""
        failed = {event.key: it for event, it in outcomes if isinstance(it, Error)}
        if failed:
            warn(f"events for {self._path} failed", next(iter(failed.values())))
            failed.pop(None, None)
            text = "an earlier event with this key failed with"
            with self._producer.lock:
                behind = [event for event in self.waiting if event.key in failed]
                self.waiting = deque(event for event in self.waiting if event.key not in failed)
                for waiter in self._producer.waiters:
                    if waiter.path == self._path and waiter.key in failed:
                        waiter.error = EarlierEventFailed(f"{text} {failed[waiter.key]}")
            followers = [(it, EarlierEventFailed(f"{text} {failed[it.key]}")) for it in behind]
            outcomes = [*outcomes, *followers]
        self._producer.finish(self._path, outcomes)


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
        # The broker forgets a key under which it accepted nothing. An earlier attempt may still
        # arrive, and under a new key the events would then be stored twice.
        if result._in_doubt or (in_doubt and response.error and result._transient):
            raise result
    return results
