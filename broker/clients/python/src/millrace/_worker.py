"""The worker as the application sees it: run, stop and signals."""

import asyncio
import os
import signal
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress

from ._errors import Error
from ._handlers import Handler, Handlers
from ._pool import Options, Pool
from ._runtime import running_loop
from ._session import Sessions

_SIGNALS = (signal.SIGINT, signal.SIGTERM)
# Undoes the signal handlers of the worker that runs on the main thread.
_restorers: list[Callable[[], None]] = []
_forking = threading.local()


def _before_fork() -> None:
    """A signal that reached the child before its handlers are restored would be lost."""
    _forking.mask = signal.pthread_sigmask(signal.SIG_BLOCK, _SIGNALS if _restorers else ())


def _after_fork() -> None:
    signal.pthread_sigmask(signal.SIG_SETMASK, _forking.mask)


def _after_fork_in_child() -> None:
    """The child has no worker to stop, and would ignore `terminate()`."""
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
        self, sessions: Sessions, queue: str, path: str, handler: Handler, options: Options
    ) -> None:
        self._sessions, self._queue, self._path = sessions, queue, path
        self._handler, self._options = handler, options
        self._stop: Callable[[float | None], None] | None = None
        self._is_stopped = False

    def run(self) -> None:
        """Works until `stop`, or on the main thread until SIGINT or SIGTERM.

        Waits out an absent broker. Raises an `Error` whose cause is permanent.
        """
        if running_loop():
            raise RuntimeError("run() would block the event loop: use `await worker.arun()`")
        # Not `asyncio.run`, which would wait for handlers that ignore their cancellation.
        loop = asyncio.new_event_loop()
        try:
            with self._stopping_on_signals():
                loop.run_until_complete(self.arun())
        except BaseException:
            self.stop(0)
            raise
        finally:
            loop.close()

    async def arun(self) -> None:
        """Like `run`, but leaves signals to the application. Cancelling it stops without grace."""
        if self._stop:
            raise RuntimeError("a worker runs only once: call `work` again")
        session = self._sessions.current()
        handlers = Handlers(self._handler, self._queue, self._sessions)
        pool = Pool(session.runtime, session.transport, self._path, self._options, handlers)
        self._stop = lambda grace: session.runtime.call(pool.stop, grace)
        if self._is_stopped:
            return
        ended = session.pools[pool] = session.runtime.submit(pool.run())
        ended.add_done_callback(lambda _: session.pools.pop(pool))
        try:
            await ended
        except asyncio.CancelledError:
            handlers.is_abandoned = True
            self.stop(0)
            with suppress(Error):
                await ended
            raise

    def stop(self, grace: float | None = None) -> None:
        """Stops receiving, and cancels the handlers that still run after `grace` seconds.

        Returns at once, so a handler or a signal handler can call it. `run` returns when all
        messages are settled.
        """
        self._is_stopped = True
        if self._stop:
            self._stop(grace)

    @contextmanager
    def _stopping_on_signals(self) -> Iterator[None]:
        is_main = threading.current_thread() is threading.main_thread()
        numbers = _SIGNALS if is_main else ()
        before = {number: signal.getsignal(number) for number in numbers}

        def restore() -> None:
            for number, handler in before.items():
                signal.signal(number, signal.SIG_DFL if handler is None else handler)

        def stop(*_: object) -> None:
            restore()  # A second signal has its usual effect.
            self.stop()

        if is_main:
            _restorers.append(restore)
        for number in numbers:
            signal.signal(number, stop)
        try:
            yield
        finally:
            restore()
            with suppress(ValueError):
                _restorers.remove(restore)
