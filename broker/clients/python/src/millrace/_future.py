"""The futures that carry results out of the I/O thread."""

import asyncio
import concurrent.futures
import functools
import logging
import threading
from collections.abc import Callable, Generator
from contextlib import suppress
from typing import Any, TypeVar

from ._loop import is_io_thread, may_switch, running_loop

T = TypeVar("T")
_Outcome = tuple[Any, BaseException | None]
_CANCELLED: _Outcome = (None, None)


class Future(concurrent.futures.Future[T]):
    """A result to wait for with `result()`, or to `await`.

    Callbacks run on the client's I/O thread. They may publish, but must not block.
    """

    # A signal handler can interrupt a thread that holds the lock of the base class, and then wait
    # for the I/O thread. The outcome and the callbacks therefore use atomic list operations, and
    # the base class only gets a copy of the outcome, for `concurrent.futures.wait`.
    def __init__(self) -> None:
        super().__init__()
        self._outcomes: list[_Outcome] = []  # The first counts.
        self._callbacks: list[Callable[[], object]] = []
        self._unclaimed: Callable[[T], None] | None = None
        # Whether the application has taken the outcome, or will get it in a callback.
        self._is_observed = False
        # Whether a wait for it has timed out. If so, the handler's ack does not wait for it.
        self._is_given_up = False
        self._awaiting_task: asyncio.Task[Any] | None = None

    def __await__(self) -> Generator[Any, None, T]:
        self._awaiting_task = asyncio.current_task()
        try:
            result = yield from asyncio.wrap_future(self).__await__()
        except asyncio.CancelledError:
            # This is how asyncio ends a wait that has timed out.
            self._is_given_up = True
            # The result may have arrived too late for the task that waited for it.
            if self._unclaimed and not self.cancel() and not self.exception():
                self._unclaimed(self.result())
            raise

        self._awaiting_task = None
        return result

    def done(self) -> bool:
        return bool(self._outcomes)

    def cancelled(self) -> bool:
        return self.done() and self._outcomes[0] is _CANCELLED

    def cancel(self) -> bool:
        if not (self.done() or self.running()):
            self._settle(_CANCELLED)
        return self.cancelled()

    def result(self, timeout: float | None = None) -> T:
        if (error := self.exception(timeout)) is not None:
            try:
                raise error
            finally:
                del error, self  # The traceback would make a reference cycle.
        result: T = self._outcomes[0][0]
        return result

    def exception(self, timeout: float | None = None) -> BaseException | None:
        if not self._outcomes:
            try:
                self._wait(timeout)
            except concurrent.futures.TimeoutError:
                self._is_given_up = True
                raise
        if self._outcomes[0] is _CANCELLED:
            raise concurrent.futures.CancelledError
        self._is_observed = True
        return self._outcomes[0][1]

    def set_result(self, result: T) -> None:
        if not self._settle((result, None)):
            raise concurrent.futures.InvalidStateError("the future is done")

    def set_exception(self, exception: BaseException | None) -> None:
        if not self._settle((None, exception)):
            raise concurrent.futures.InvalidStateError("the future is done")

    def add_done_callback(self, fn: Callable[["Future[T]"], object]) -> None:
        # `asyncio.wait` takes any future, but its callback must run on its own loop.
        if getattr(fn, "__module__", None) == "asyncio.tasks" and (loop := running_loop()):
            self._when_done(functools.partial(_call_on, loop, self, fn))
        else:
            self._is_observed = True
            self._watch(fn)

    def remove_done_callback(self, fn: Callable[["Future[T]"], object]) -> int:
        """Returns how many callbacks were removed."""
        added = [it for it in self._callbacks.copy() if getattr(it, "args", ())[-1:] == (fn,)]
        return sum(map(self._withdraw, added))

    def _error(self) -> BaseException | None:
        """The failure so far. Unlike `exception`, this does not count as the application's look."""
        return self._outcomes[0][1] if self._outcomes else None

    def _ignored_error(self) -> BaseException | None:
        """The failure so far, unless the application has looked at it."""
        # asyncio's own mark for "Task exception was never retrieved".
        has_ended_its_task = getattr(self._awaiting_task, "_log_traceback", False)
        return self._error() if has_ended_its_task or not self._is_observed else None

    def _watch(self, callback: Callable[["Future[T]"], object]) -> None:
        self._when_done(functools.partial(_call, self, callback))

    def _when_done(self, callback: Callable[[], object]) -> None:
        self._callbacks.append(callback)
        if self._outcomes and self._withdraw(callback):
            callback()

    def _withdraw(self, callback: Callable[[], object]) -> bool:
        try:
            self._callbacks.remove(callback)
        except ValueError:
            return False
        return True

    def _wait(self, timeout: float | None) -> None:
        if is_io_thread():
            raise RuntimeError("a callback cannot wait for a result: use add_done_callback")
        gate = threading.Lock()
        gate.acquire()
        self._when_done(release := gate.release)
        if not gate.acquire(True, -1 if timeout is None else max(timeout, 0)):
            self._withdraw(release)
            raise concurrent.futures.TimeoutError

    def _settle(self, outcome: _Outcome) -> bool:
        """Returns whether this is the first outcome."""
        self._outcomes.append(outcome)
        if self._outcomes[0] is not outcome:
            return False
        self._update_base()
        while self._callbacks:
            try:
                callback = self._callbacks.pop(0)
            except IndexError:
                break
            callback()
        return True

    def _update_base(self, pause: float = 0.001) -> None:
        """The I/O thread does not wait for the lock, but tries again later."""
        loop = running_loop() if is_io_thread() else None
        if not self._condition.acquire(loop is None):
            assert loop
            loop.call_later(pause, self._update_base, pause * 2)
            return
        try:
            result, error = outcome = self._outcomes[0]
            if outcome is _CANCELLED:
                super().cancel()
                super().set_running_or_notify_cancel()
            elif error is None:
                super().set_result(result)
            else:
                super().set_exception(error)
        finally:
            self._condition.release()


def _call(future: Future[T], callback: Callable[[Future[T]], object]) -> None:
    with may_switch():
        try:
            callback(future)
        except (Exception, SystemExit) as error:
            # An exit would end only the I/O thread.
            if isinstance(error, SystemExit) and not is_io_thread():
                raise
            logging.getLogger("concurrent.futures").exception("a future's callback failed")


def _call_on(
    loop: asyncio.AbstractEventLoop, future: Future[T], callback: Callable[[Future[T]], object]
) -> None:
    with suppress(RuntimeError):  # The loop is closed.
        loop.call_soon_threadsafe(callback, future)


def running() -> Future[Any]:
    """A future that cannot be cancelled."""
    future: Future[Any] = Future()
    future.set_running_or_notify_cancel()
    return future


async def all_done(futures: list[Future[Any]]) -> None:
    """Waits on the I/O thread, which completes the futures, and ignores their results."""
    for future in futures:
        if not future.done():
            done = asyncio.Event()
            future._when_done(done.set)
            await done.wait()
