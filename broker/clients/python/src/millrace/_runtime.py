"""The thread that does a client's I/O, and the futures that carry results out of it."""

import asyncio
import concurrent.futures
import contextvars
import logging
import threading
import time
from collections.abc import Callable, Coroutine, Generator
from contextlib import suppress
from typing import Any, TypeVar

from ._errors import Closed

T = TypeVar("T")
log = logging.getLogger("millrace")
_warned: dict[str, tuple[float, int]] = {}


def warn(subject: str, text: object, cause: BaseException | None = None) -> None:
    """Logs at most one line in ten seconds for each subject, and counts the others."""
    now = time.monotonic()
    quiet_until, skipped = _warned.get(subject, (now, 0))
    if now < quiet_until:
        _warned[subject] = (quiet_until, skipped + 1)
        return
    if len(_warned) > 1000:
        _warned.clear()
    _warned[subject] = (now + 10, 0)
    more = f" (and {skipped} more since the last report)" if skipped else ""
    log.warning("%s: %s%s", subject, text, more, exc_info=cause)


def running_loop() -> asyncio.AbstractEventLoop | None:
    try:
        return asyncio.get_running_loop()
    except RuntimeError:
        return None


def is_io_thread() -> bool:
    return isinstance(running_loop(), _Loop)


async def wait_for(event: asyncio.Event, seconds: float | None = None) -> None:
    """Waits until the event is set anew, or the time is over."""
    event.clear()
    timer = None if seconds is None else asyncio.get_running_loop().call_later(seconds, event.set)
    try:
        await event.wait()
    finally:
        if timer:
            timer.cancel()


class Future(concurrent.futures.Future[T]):
    """A result to wait for with `result()`, or to `await`.

    Callbacks run on the client's I/O thread. They may publish, but must not block.
    """

    def __await__(self) -> Generator[Any, None, T]:
        return asyncio.wrap_future(self).__await__()

    def result(self, timeout: float | None = None) -> T:
        if not self.done() and is_io_thread():
            raise RuntimeError("a callback cannot wait for a result: use add_done_callback")
        return super().result(timeout)

    def add_done_callback(self, fn: Callable[["Future[T]"], object]) -> None:
        # It gets the future as an argument, since `self` would make a reference cycle.
        def call(future: Any) -> None:
            try:
                fn(future)
            except SystemExit as error:  # It would end only the I/O thread.
                raise RuntimeError("a callback cannot exit the process") from error

        super().add_done_callback(call)


class _Loop(asyncio.SelectorEventLoop):
    def run_in_executor(
        self, executor: object, func: Callable[..., T], *args: object
    ) -> "asyncio.Future[T]":
        """Python shuts its executors down before `atexit`, where names must still resolve."""
        future: Future[T] = Future()
        future.set_running_or_notify_cancel()

        def call() -> None:
            try:
                future.set_result(func(*args))
            except Exception as error:  # noqa: BLE001 - the caller gets it
                future.set_exception(error)

        try:
            threading.Thread(target=call, name="millrace-call", daemon=True).start()
        except RuntimeError:  # Python 3.12 starts no threads at exit.
            call()
        return asyncio.wrap_future(future, loop=self)


class Runtime:
    """An event loop on its own thread, which handlers and the application cannot starve."""

    def __init__(self) -> None:
        self._loop = _Loop()
        self._tasks: set[asyncio.Task[Any]] = set()
        self._lock = threading.RLock()
        self._is_stopped = False
        threading.Thread(target=self._run, name="millrace", daemon=True).start()

    def _run(self) -> None:
        self._loop.run_forever()
        tasks = asyncio.all_tasks(self._loop)
        for task in tasks:
            task.cancel()
        if tasks:
            self._loop.run_until_complete(asyncio.wait(tasks))
        self._loop.close()

    def stop(self) -> None:
        with self._lock:
            self.call(self._loop.stop)
            self._is_stopped = True

    def call(self, function: Callable[..., object], *args: object) -> None:
        """Runs a function on the loop, unless that has ended. For any thread."""
        with suppress(RuntimeError):
            # An empty context, so that no task keeps the trace of the call that started it.
            self._loop.call_soon_threadsafe(function, *args, context=contextvars.Context())

    def spawn(self, work: Coroutine[Any, Any, T]) -> "asyncio.Task[T]":
        """Starts a task, and keeps it from being collected. For the loop's thread."""
        task = self._loop.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task

    def submit(self, work: Coroutine[Any, Any, T], *, cancellable: bool = False) -> Future[T]:
        """Runs a coroutine on the loop. For any thread."""
        future: Future[T] = Future()
        if not cancellable:
            future.set_running_or_notify_cancel()

        def finish(task: "asyncio.Task[T]") -> None:
            error = Closed("the client was closed") if task.cancelled() else task.exception()
            if cancellable and not future.set_running_or_notify_cancel():
                return
            if error:
                future.set_exception(error)
            else:
                future.set_result(task.result())

        def start() -> None:
            def forward_cancel(_: object) -> None:
                if future.cancelled():
                    self.call(task.cancel)

            task = self.spawn(work)
            task.add_done_callback(finish)
            future.add_done_callback(forward_cancel)

        with self._lock:
            if self._is_stopped:
                work.close()
                raise Closed("the client is closed")
            self.call(start)
        return future
