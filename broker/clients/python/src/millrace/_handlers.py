"""Runs a worker's handler on threads or on the application's event loop."""

import asyncio
import concurrent.futures
import contextvars
import inspect
import queue
import traceback
from collections.abc import Callable, KeysView, ValuesView
from contextlib import suppress
from types import AsyncGeneratorType, GeneratorType
from typing import Any

from ._events import Message
from ._leases import cut
from ._log import Throttle
from ._loop import is_green, start_thread
from ._tracing import Processing
from ._verdicts import Reject, Retry

Handler = Callable[[Message], object]
ErrorHook = Callable[[BaseException, Message], object]
# The route that settles a message, and the fields of its request.
Verdict = tuple[str, dict[str, Any]]
_Call = Callable[[], None] | None
# Holds the owner of a handler until that returns, since tasks that it starts inherit its context.
_owners: contextvars.ContextVar[list[object]] = contextvars.ContextVar("millrace_owners")


def is_in_handler(owner: object) -> bool:
    return owner in _owners.get([])


_LAZY = (GeneratorType, AsyncGeneratorType, map, filter)
_COLLECTIONS = (list, tuple, set, frozenset, ValuesView, KeysView)
# Bounds the search of a result, which may contain itself.
_DEPTH_MAX = 4


def _is_work(result: object) -> bool:
    return inspect.isawaitable(result) or isinstance(result, (concurrent.futures.Future, *_LAZY))


def _work_in(result: object, depth: int = 0) -> list[Any]:
    """What a handler has returned that may not have finished."""
    if result is None or depth > _DEPTH_MAX:
        return []
    if _is_work(result):
        return [result]
    # A dictionary of futures has them as its keys or as its values.
    parts = [*result, *result.values()] if isinstance(result, dict) else result
    if not isinstance(parts, _COLLECTIONS):
        return []
    return [work for it in parts for work in _work_in(it, depth + 1)]


async def _complete(result: object) -> None:
    for work in _work_in(result):
        if isinstance(work, _LAZY):
            raise TypeError("the handler returned a generator, whose code has not run")
        if inspect.isawaitable(work):
            await _complete(await work)
            continue
        wrapped = asyncio.wrap_future(work)
        try:
            await _complete(await asyncio.shield(wrapped))
        except asyncio.CancelledError:
            # An executor cannot interrupt its work, which keeps the slot like any handler.
            if not work.cancel():
                await asyncio.wait([wrapped])
            raise


class Handlers:
    """Created on the application's loop, and used from the I/O thread."""

    def __init__(
        self, handler: Handler, on_error: ErrorHook | None, queue_name: str, owner: object
    ) -> None:
        self._on_error, self._failures = on_error, Throttle()
        self._handler, self._queue_name, self._owner = handler, queue_name, owner
        self._loop, self._context = asyncio.get_running_loop(), contextvars.copy_context()
        self._is_async = inspect.iscoroutinefunction(handler)
        # eventlet does not patch the faster one, which would block all greenlets.
        self._calls: queue.Queue[_Call] | queue.SimpleQueue[_Call] = (
            queue.Queue() if is_green() else queue.SimpleQueue()
        )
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
        if running > self._threads:
            self._threads += 1
            start_thread(self._serve, "millrace-handler")
        self._calls.put(lambda: context.run(self._call, message, span, done))

    def cancel(self, message: Message) -> None:
        message.cancelled.set()
        with suppress(RuntimeError):
            self._loop.call_soon_threadsafe(self._cancel_task, message)

    def close(self) -> None:
        self._failures.flush()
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
                if work := _work_in(result):
                    self._on_loop(message, span, work, done)
                    return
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
                    await _complete(begun or self._handler(message))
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
            self._report(message, error)
        return "nack", {"reason": cut(_describe(error))}

    def _report(self, message: Message, error: BaseException) -> None:
        culprit = "the handler"
        if self._on_error:
            try:
                self._on_error(error, message)
                return
            except BaseException as failure:  # noqa: BLE001 - it must not change the verdict
                culprit, error = "the on_error hook", failure
        text = _describe(error)
        subject = f"{culprit} of {self._queue_name} raised {cut(text)}"
        self._failures.warn(subject, message, hash(text), error)


def _describe(error: BaseException) -> str:
    return "".join(traceback.format_exception_only(type(error), error)).strip()
