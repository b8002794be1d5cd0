"""Runs a worker's handler on threads or on the application's event loop."""

import asyncio
import contextvars
import inspect
import queue
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

from ._events import Message
from ._leases import cut
from ._log import Throttle
from ._loop import is_green, start_thread
from ._outcomes import INTERRUPTED, SUCCESS, Outcome, describe, outcome_of
from ._returned import complete, work_in
from ._scope import Scope
from ._tracing import Processing

Handler = Callable[[Message], object]
BatchHandler = Callable[[list[Message]], object]
ErrorHook = Callable[[BaseException, Message], object]
_Call = Callable[[], None] | None


@dataclass(frozen=True)
class Callbacks:
    """The application's functions."""

    handler: Callable[[Any], object]
    takes_batches: bool
    on_error: ErrorHook | None

    def __post_init__(self) -> None:
        handler = self.handler
        if not callable(handler):
            raise TypeError("the handler must be a function that takes a message")
        if inspect.isgeneratorfunction(handler) or inspect.isasyncgenfunction(handler):
            raise TypeError("the handler cannot be a generator: calling one does not run it")

        hook = self.on_error
        if hook is not None and (not callable(hook) or inspect.iscoroutinefunction(hook)):
            raise TypeError("on_error must be a plain function that takes an error and a message")


@dataclass(slots=True)
class _Invocation:
    messages: Sequence[Message]
    # The messages that an error would fail. None if it would narrow the batch down instead.
    at_stake: Sequence[Message] | None
    scope: Scope
    span: Processing
    report: Callable[[Outcome], None]

    def end(self, outcome: Outcome) -> None:
        self.scope.is_open = False
        try:
            self.span.end()
        finally:
            self.report(outcome)


class Handlers:
    """Created on the application's loop, and used from the I/O thread."""

    def __init__(self, callbacks: Callbacks, queue_name: str, client: object) -> None:
        self._callbacks = callbacks
        self._queue_name = queue_name
        self._client = client
        self._failures = Throttle()
        self._loop = asyncio.get_running_loop()
        self._context = contextvars.copy_context()
        self._is_async = inspect.iscoroutinefunction(callbacks.handler)
        # eventlet does not patch the faster one, which would block all greenlets.
        self._calls: queue.Queue[_Call] | queue.SimpleQueue[_Call] = (
            queue.Queue() if is_green() else queue.SimpleQueue()
        )
        self._threads = 0
        # Set on the application's loop when the worker's own task is cancelled.
        self.is_abandoned = False
        # By the first message of each call.
        self._tasks: dict[Message, asyncio.Task[None]] = {}

    def start(
        self,
        messages: Sequence[Message],
        at_stake: Sequence[Message] | None,
        running: int,
        report: Callable[[Outcome], None],
    ) -> None:
        """Calls the handler, and then `report` on any thread. `running` includes this call."""
        span = Processing(self._queue_name, messages, is_batch=self._callbacks.takes_batches)
        invocation = _Invocation(messages, at_stake, Scope(self._client), span, report)
        context = self._context.copy()
        context.run(invocation.scope.enter)

        if self._is_async:
            context.run(self._on_loop, invocation, None)
            return
        if running > self._threads:
            self._threads += 1
            start_thread(self._serve, "millrace-handler")
        self._calls.put(lambda: context.run(self._on_thread, invocation))

    def cancel(self, messages: Sequence[Message]) -> None:
        for message in messages:
            message.cancelled.set()
        with suppress(RuntimeError):
            self._loop.call_soon_threadsafe(self._cancel_task, messages[0])

    def close(self) -> None:
        self._failures.flush()
        for _ in range(self._threads):
            self._calls.put(None)

    def _serve(self) -> None:
        while call := self._calls.get():
            call()
            del call

    def _call_handler(self, messages: Sequence[Message]) -> object:
        argument = list(messages) if self._callbacks.takes_batches else messages[0]
        return self._callbacks.handler(argument)

    def _on_thread(self, invocation: _Invocation) -> None:
        try:
            with invocation.span.current():
                result = self._call_handler(invocation.messages)
                # Such as a lambda around an `async def`, whose work has not begun yet.
                if work := work_in(result):
                    self._on_loop(invocation, work)
                    return
                invocation.scope.wait(invocation.messages[0].cancelled)
        except BaseException as error:  # noqa: BLE001 - any failure must settle the message
            invocation.end(self._outcome_of(invocation, error))
        else:
            invocation.end(SUCCESS)

    def _on_loop(self, invocation: _Invocation, begun: Any) -> None:
        first = invocation.messages[0]
        outcome = INTERRUPTED
        failure: BaseException | None = None

        async def call() -> None:
            nonlocal outcome, failure
            try:
                with invocation.span.current():
                    await complete(begun or self._call_handler(invocation.messages))
                    await invocation.scope.wait_on_loop()
                outcome = SUCCESS
            except BaseException as error:
                failure = error
                if isinstance(error, KeyboardInterrupt | GeneratorExit):
                    raise

        # A callback, since a task that is cancelled before its first step runs no code.
        def finish(_: object) -> None:
            if self._was_interrupted(self._tasks.pop(first), failure):
                invocation.end(INTERRUPTED)
            elif failure is None:
                invocation.end(outcome)
            else:
                invocation.end(self._outcome_of(invocation, failure))

        def start() -> None:
            self._tasks[first] = self._loop.create_task(call())
            self._tasks[first].add_done_callback(finish)
            if first.cancelled.is_set():
                self._cancel_task(first)

        try:
            self._loop.call_soon_threadsafe(start)
        except RuntimeError:  # The application has closed its loop.
            invocation.end(INTERRUPTED)

    def _was_interrupted(self, task: "asyncio.Task[None]", failure: BaseException | None) -> bool:
        """Whether a handler ended because its own task was cancelled, and not a child of it."""
        # Python 3.10 does not count cancellations, but a shutdown cancels the worker too.
        is_cancelled = task.cancelling() > 0 if hasattr(task, "cancelling") else self.is_abandoned
        # Some timeouts leave the count raised, so it says too little without one of these.
        return is_cancelled and (self.is_abandoned or isinstance(failure, asyncio.CancelledError))

    def _cancel_task(self, first: Message) -> None:
        if task := self._tasks.get(first):
            task.cancel()

    def _outcome_of(self, invocation: _Invocation, error: BaseException) -> Outcome:
        """Reports the error of a handler, unless it is a verdict or follows a cancellation."""
        outcome = outcome_of(error)
        messages = invocation.messages
        if not outcome.is_failure or messages[0].cancelled.is_set():
            return outcome

        settled = invocation.scope.settled
        failed = [it for it in invocation.at_stake or messages if it.receipt not in settled]
        if failed and invocation.at_stake is None:
            return outcome
        if not self._callbacks.on_error:
            self._log("the handler", (failed or messages)[0], error)
            return outcome

        for message in failed or messages[:1]:
            try:
                self._callbacks.on_error(error, message)
            except BaseException as failure:  # noqa: BLE001 - it must not change the verdict
                self._log("the on_error hook", message, failure)
        return outcome

    def _log(self, culprit: str, message: Message, error: BaseException) -> None:
        text = describe(error)
        subject = f"{culprit} of {self._queue_name} raised {cut(text)}"
        self._failures.warn(subject, message, hash(text), error)
