"""The thread that does a client's I/O.

It shares no lock with the application's threads: a signal handler may interrupt one of those at
any point, and then wait for this thread, or raise.
"""

import asyncio
import contextvars
from collections.abc import Callable, Coroutine
from contextlib import suppress
from typing import Any, TypeVar

from ._errors import Closed
from ._future import Future, running
from ._loop import Loop, as_io_thread, raise_in_main_greenlet, start_thread

T = TypeVar("T")


class _IoLoop(Loop):
    def run_in_executor(
        self, executor: object, func: Callable[..., T], *args: object
    ) -> "asyncio.Future[T]":
        """Python shuts its executors down before `atexit`, where names must still resolve."""
        future: Future[T] = running()

        def call() -> None:
            try:
                future.set_result(func(*args))
            except Exception as error:  # noqa: BLE001 - the caller gets it
                future.set_exception(error)

        try:
            start_thread(call, "millrace-call")
        except RuntimeError:  # Python 3.12 starts no threads at exit.
            call()
        return asyncio.wrap_future(future, loop=self)


class Runtime:
    """An event loop on its own thread, which keeps running while a handler blocks."""

    def __init__(self) -> None:
        self._loop = _IoLoop()
        self._tasks: set[asyncio.Task[Any]] = set()
        self._unstarted: dict[Future[Any], Coroutine[Any, Any, Any]] = {}
        self._is_stopped = False
        self.was_interrupted = False
        """Whether a signal handler has raised in the loop's greenlet, and may have ended a task."""
        start_thread(self._run, "millrace")

    def _run(self) -> None:
        with as_io_thread():
            while not self._is_stopped:
                try:
                    self._loop.run_forever()
                except (KeyboardInterrupt, SystemExit) as error:
                    if self._loop.is_green:
                        self.was_interrupted = True
                        raise_in_main_greenlet(error)
            while tasks := asyncio.all_tasks(self._loop):
                for task in tasks:
                    task.cancel()
                self._loop.run_until_complete(asyncio.wait(tasks))
            # One more turn closes the sockets.
            self._loop.run_until_complete(asyncio.sleep(0))
            self._loop.close()
            for future, work in self._unstarted.copy().items():
                work.close()
                future._settle((None, Closed("the client was closed")))

    def stop(self) -> None:
        def stop() -> None:
            self._is_stopped = True
            self._loop.stop()

        self.call(stop)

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
        future: Future[T] = Future() if cancellable else running()

        def finish(task: "asyncio.Task[T]") -> None:
            error = Closed("the client was closed") if task.cancelled() else task.exception()
            future._settle((None, error) if error else (task.result(), None))

        def start() -> None:
            if self._is_stopped:
                return

            def forward_cancel() -> None:
                if future.cancelled():
                    self.call(task.cancel)

            task = self.spawn(self._unstarted.pop(future))
            task.add_done_callback(finish)
            if cancellable:
                future._when_done(forward_cancel)

        self._unstarted[future] = work
        if self._is_stopped:
            self._unstarted.pop(future).close()
            raise Closed("the client is closed")
        self.call(start)
        return future
