"""The worker as the application sees it: run, stop and signals."""

import asyncio
import os
import signal
import threading
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from typing import Any

from ._errors import Error
from ._future import Future
from ._handlers import Callbacks, Handlers
from ._jobs import Counts
from ._loop import Loop, is_green, running_loop
from ._pool import Pool
from ._runtime import Runtime
from ._session import Sessions
from ._worker_options import Options

_SIGNALS = (signal.SIGINT, signal.SIGTERM)
# Undoes the signal handlers of the worker that runs on the main thread.
_restorers: list[Callable[[], None]] = []
_forking = threading.local()
# The workers of this process that are running, with their ends.
_running: dict["Worker", Future[None]] = {}


def _before_fork() -> None:
    """A signal that reached the child before its handlers are restored would be lost."""
    _forking.mask = signal.pthread_sigmask(signal.SIG_BLOCK, _SIGNALS if _restorers else ())


def _after_fork() -> None:
    signal.pthread_sigmask(signal.SIG_SETMASK, _forking.mask)


def _after_fork_in_child() -> None:
    """The child has no worker to stop, and would ignore `terminate()`."""
    _running.clear()
    while _restorers:
        _restorers.pop()()
    _after_fork()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(
        before=_before_fork, after_in_parent=_after_fork, after_in_child=_after_fork_in_child
    )


class Worker:
    """Calls a handler for the messages of a queue. `Queue.work` creates it, and it runs once."""

    def __init__(
        self, sessions: Sessions, queue: str, path: str, callbacks: Callbacks, options: Options
    ) -> None:
        self._sessions = sessions
        self._queue = queue
        self._path = path
        self._callbacks = callbacks
        self._options = options
        self._is_paused = False
        self._is_stopped = False
        self._pool: tuple[Runtime, Pool] | None = None

    @property
    def running(self) -> bool:
        """Whether it has started and not ended."""
        ended = _running.get(self)
        return ended is not None and not ended.done()

    @property
    def connected(self) -> bool:
        """Whether it is running, and a broker has served its latest request."""
        return self.running and self._pool is not None and self._pool[1].is_connected

    @property
    def paused(self) -> bool:
        """Whether `pause` was called, and `resume` not since."""
        return self._is_paused

    @property
    def counts(self) -> Counts:
        """Its acks, nacks and rejects so far."""
        return self._pool[1].settler.counts if self._pool else Counts()

    def run(self) -> None:
        """Works until `stop`, or on the main thread until SIGINT or SIGTERM.

        Such a signal stops all workers of the process, and this call waits for them. It waits out
        an absent broker, and raises an `Error` whose cause is permanent.
        """
        run(self)

    async def arun(self) -> None:
        """Like `run`, but leaves signals to the application. Cancelling it stops without grace."""
        if self._pool:
            raise RuntimeError("a worker runs only once: call `work` again")
        session = self._sessions.current()
        handlers = Handlers(self._callbacks, self._queue, self._sessions)
        pool = Pool(session.runtime, session.transport, self._path, self._options, handlers)
        self._pool = (session.runtime, pool)
        if self._is_stopped:
            return

        pool.is_paused = self._is_paused
        ended = _running[self] = session.pools[pool] = session.runtime.submit(pool.run())
        ended._when_done(lambda: (session.pools.pop(pool), _running.pop(self, None)))
        try:
            await ended
        except asyncio.CancelledError:
            handlers.is_abandoned = True
            self.stop(0)
            with suppress(Error):
                await ended
            raise

    def pause(self) -> None:
        """Stops receiving, and releases the messages that have not started. Running handlers go on.

        Returns at once, so a handler can call it.
        """
        self._set_paused(True)

    def resume(self) -> None:
        """Ends a pause."""
        self._set_paused(False)

    def _set_paused(self, is_paused: bool) -> None:
        self._is_paused = is_paused
        if self._pool:
            runtime, pool = self._pool
            # It reads the flag then, so that the last of several threads decides for both.
            runtime.call(lambda: pool.set_paused(self._is_paused))

    def stop(self, grace: float | None = None) -> None:
        """Stops receiving, and cancels the handlers that still run after `grace` seconds.

        Returns at once, so a handler or a signal handler can call it. `run` returns when all
        messages are settled.
        """
        self._is_stopped = True
        if self._pool:
            runtime, pool = self._pool
            runtime.call(pool.stop, grace)


def run(*workers: Worker) -> None:
    """Runs several workers like `Worker.run`, until all have ended.

    If one fails, the others are stopped, and its error is raised.
    """
    if running_loop():
        raise RuntimeError("run() would block the event loop: use `await worker.arun()`")
    signalled: list[Future[None]] = []

    def stop_all() -> None:
        running = _running.copy()
        signalled.extend(running.values())
        for worker in (*workers, *running):
            worker.stop()

    # Not `asyncio.run`, which would wait for handlers that ignore their cancellation.
    loop = Loop() if is_green() else asyncio.new_event_loop()
    try:
        with _on_signals(stop_all):
            loop.run_until_complete(_run_all(workers, signalled))
    except BaseException:
        for worker in workers:
            worker.stop(0)
        raise
    finally:
        loop.close()


async def _run_all(workers: Sequence[Worker], signalled: Sequence[Future[None]]) -> None:
    failures: list[Exception] = []

    async def run_one(worker: Worker) -> None:
        try:
            await worker.arun()
        except Exception as error:  # noqa: BLE001 - it is raised when the others have ended
            failures.append(error)
            for other in workers:
                other.stop()

    await asyncio.gather(*map(run_one, workers))
    # Workers on daemon threads would otherwise end with the process, before their grace is over.
    await asyncio.gather(*signalled, return_exceptions=True)
    if failures:
        raise failures[0]


@contextmanager
def _on_signals(action: Callable[[], None]) -> Iterator[None]:
    before: dict[signal.Signals, Any] = {}

    def restore() -> None:
        for number, handler in before.items():
            signal.signal(number, signal.SIG_DFL if handler is None else handler)

    def handle(*_: object) -> None:
        restore()  # A second signal has its usual effect.
        action()

    if threading.current_thread() is threading.main_thread():
        before = {number: signal.getsignal(number) for number in _SIGNALS}
        _restorers.append(restore)
    for number in before:
        signal.signal(number, handle)
    try:
        yield
    finally:
        restore()
        with suppress(ValueError):
            _restorers.remove(restore)
