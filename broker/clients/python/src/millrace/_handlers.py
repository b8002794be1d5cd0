"""Runs a worker's handler on threads or on the application's event loop."""

import asyncio
import contextvars
import inspect
import math
import queue
import threading
import traceback
from collections.abc import Callable
from contextlib import suppress
from typing import Any

from ._events import Message
from ._leases import cut
from ._runtime import warn
from ._tracing import Processing

Handler = Callable[[Message], object]
# The route that settles a message, and the fields of its request.
Verdict = tuple[str, dict[str, Any]]
DELAY_SECONDS_MAX = 3_162_240_000
# Holds the owner of a handler until that returns, since tasks that it starts inherit its context.
_owners: contextvars.ContextVar[list[object]] = contextvars.ContextVar("millrace_owners")


def is_in_handler(owner: object) -> bool:
    return owner in _owners.get([])


class Retry(Exception):
    """Raise this in a handler to get the message again, by default after `retry_seconds`."""

    def __init__(self, reason: str | None = None, *, seconds: float | None = None) -> None:
        if seconds is not None and not 0 <= seconds <= DELAY_SECONDS_MAX:
            raise ValueError(f"seconds must be 0 to {DELAY_SECONDS_MAX}")
        super().__init__(reason)
        self.reason = None if reason is None else str(reason)
        self.seconds = None if seconds is None else math.ceil(seconds)


class Reject(Exception):
    """Raise this in a handler to dead-letter the message, or delete it if its queue cannot."""

    def __init__(self, reason: str | None = None) -> None:
        super().__init__(reason)
        self.reason = None if reason is None else str(reason)


def _check_result(result: object) -> None:
    if inspect.isgenerator(result) or inspect.isasyncgen(result):
        raise TypeError("the handler returned a generator, whose code has not run")


class Handlers:
    """Created on the application's loop, and used from the I/O thread."""

    def __init__(self, handler: Handler, queue_name: str, owner: object) -> None:
        self._handler, self._queue_name, self._owner = handler, queue_name, owner
        self._loop, self._context = asyncio.get_running_loop(), contextvars.copy_context()
        self._is_async = inspect.iscoroutinefunction(handler)
        self._calls: queue.SimpleQueue[Callable[[], None] | None] = queue.SimpleQueue()
        self._threads = 0
        # Set on the application's loop when the worker's own task is cancelled.
        self.is_abandoned = False
        self._tasks: dict[Message, asyncio.Task[None]] = {}

    def start(self, message: Message, running: int, report: Callable[[Verdict], None]) -> None:
        """Calls the handler, and then `report` on any thread. `running` includes this call."""
        context, owners = self._context.copy(), [self._owner]
        context.run(_owners.set, owners)
        span = Processing(self._queue_name, message)

        def done(verdict: Verdict) -> None:
            owners.clear()
            try:
                span.end()
            finally:
                report(verdict)

        if self._is_async:
            context.run(self._on_loop, message, span, None, done)
            return
        # Daemons, unlike the threads of an executor: a handler that hangs must not block the exit.
        if running > self._threads:
            self._threads += 1
            threading.Thread(target=self._serve, name="millrace-handler", daemon=True).start()
        self._calls.put(lambda: context.run(self._call, message, span, done))

    def cancel(self, message: Message) -> None:
        message.cancelled.set()
        with suppress(RuntimeError):
            self._loop.call_soon_threadsafe(self._cancel_task, message)

    def close(self) -> None:
        for _ in range(self._threads):
            self._calls.put(None)

    def _serve(self) -> None:
        while call := self._calls.get():
            call()
            del call

    def _call(self, message: Message, span: Processing, done: Callable[[Verdict], None]) -> None:
        try:
            with span.current():
                result = self._handler(message)
                # Such as a lambda around an `async def`, whose work has not begun yet.
                if inspect.isawaitable(result):
                    self._on_loop(message, span, result, done)
                    return
                _check_result(result)
        except BaseException as error:  # noqa: BLE001 - any failure must settle the message
            done(self._verdict(message, error))
        else:
            done(("ack", {}))

    def _on_loop(
        self, message: Message, span: Processing, begun: Any, done: Callable[[Verdict], None]
    ) -> None:
        verdict: Verdict = ("release", {})
        failure: BaseException | None = None

        async def call() -> None:
            nonlocal verdict, failure
            try:
                with span.current():
                    work: Any = begun or self._handler(message)
                    _check_result(await work)
                verdict = ("ack", {})
            except BaseException as error:
                failure = error
                if isinstance(error, KeyboardInterrupt | GeneratorExit):
                    raise

        # A callback, since a task that is cancelled before its first step runs no code.
        def finish(_: object) -> None:
            if self._was_interrupted(self._tasks.pop(message), failure):
                done(("release", {}))
            else:
                done(verdict if failure is None else self._verdict(message, failure))

        def start() -> None:
            self._tasks[message] = self._loop.create_task(call())
            self._tasks[message].add_done_callback(finish)
            if message.cancelled.is_set():
                self._cancel_task(message)

        try:
            self._loop.call_soon_threadsafe(start)
        except RuntimeError:  # The application has closed its loop.
            done(verdict)

    def _was_interrupted(self, task: "asyncio.Task[None]", failure: BaseException | None) -> bool:
        """Whether a handler ended because its own task was cancelled, and not a child of it."""
        # Python 3.10 does not count cancellations, but a shutdown cancels the worker too.
        is_cancelled = task.cancelling() > 0 if hasattr(task, "cancelling") else self.is_abandoned
        # Some timeouts leave the count raised, so it says too little without one of these.
        return is_cancelled and (self.is_abandoned or isinstance(failure, asyncio.CancelledError))

    def _cancel_task(self, message: Message) -> None:
        if task := self._tasks.get(message):
            task.cancel()

    def _verdict(self, message: Message, error: BaseException) -> Verdict:
        if isinstance(error, Reject):
            return "reject", {"reason": cut(error.reason)}
        if isinstance(error, Retry):
            return "nack", {"delay_seconds": error.seconds, "reason": cut(error.reason)}
        if not message.cancelled.is_set():
            warn(f"the handler of {self._queue_name} raised {type(error).__name__}", message, error)
        lines = traceback.format_exception_only(type(error), error)
        return "nack", {"reason": cut("".join(lines).strip())}
