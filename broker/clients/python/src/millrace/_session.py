"""The part of a client that belongs to one process, and what happens at a fork or an exit."""

import asyncio
import atexit
import os
import threading
from collections.abc import Coroutine
from contextlib import suppress
from typing import Any, TypeVar

from ._errors import Closed
from ._handlers import is_in_handler
from ._pool import Pool
from ._producer import Producer
from ._runtime import Future, Runtime, is_io_thread
from ._transport import Settings, Transport

T = TypeVar("T")
_lock = threading.RLock()
_open: set["Session"] = set()
_inherited: list["Session"] = []
_is_exiting = False


class Session:
    """A thread, its connections, and the work that has not finished."""

    def __init__(self, settings: Settings) -> None:
        self.runtime, self.transport = Runtime(), Transport(settings)
        self.producer = Producer(self.runtime, self.transport)
        self.pools: dict[Pool, Future[None]] = {}
        self._requests: set[Future[Any]] = set()

    def finish(self, work: Coroutine[Any, Any, T]) -> Future[T]:
        """Runs a request that cannot be cancelled, and that a flush waits for."""
        future = self.runtime.submit(work)
        self._requests.add(future)
        future.add_done_callback(self._requests.discard)
        drain_if_exiting()
        return future

    def unfinished(self) -> list[Future[Any]]:
        with self.producer.lock:
            return [*self.producer.unfinished, *self._requests.copy()]

    async def drain(self) -> None:
        """Also waits for the events that callbacks publish meanwhile."""
        while futures := self.unfinished():
            await all_done(futures)

    async def close(self) -> None:
        pools = self.pools.copy()
        for pool in pools:
            pool.stop()
        await all_done(list(pools.values()))
        await self.drain()
        with self.producer.lock:
            self.producer.is_closed = True
        await self.drain()
        await self.transport.line.pool.aclose()
        _open.discard(self)
        self.runtime.stop()


async def all_done(futures: list[Future[Any]]) -> None:
    """Waits on the I/O thread, which completes the futures, and ignores their results."""
    for future in futures:
        if not future.done():
            done = asyncio.Event()
            future.add_done_callback(lambda _, done=done: done.set())  # type: ignore[misc]
            await done.wait()


class Sessions:
    """Starts a client's session at its first use in each process."""

    def __init__(self, settings: Settings) -> None:
        self._settings = settings
        self._session: Session | None = None
        self._closing: Future[None] | None = None

    def __del__(self) -> None:
        """A client that nobody closed must not keep its thread."""
        if (session := self.started()) and not self._closing:
            session.runtime.call(lambda: session.runtime.spawn(session.close()))

    def started(self) -> Session | None:
        return self._session if self._session in _open else None

    def current(self) -> Session:
        with _lock:
            if session := self.started():
                return session
            if self._closing:
                raise Closed("the client is closed")
            self._session = Session(self._settings)
            _open.add(self._session)
            return self._session

    def close(self) -> Future[None]:
        if is_in_handler(self):
            raise RuntimeError("a handler cannot close its client; stop the worker")
        with _lock:
            session = self.started()
            if not session:
                self._closing = Future()
                self._closing.set_result(None)
            elif not self._closing:
                self._closing = session.runtime.submit(session.close())
            return self._closing


def _drain_at_exit() -> None:
    global _is_exiting
    _is_exiting = True
    drain_if_exiting()


def drain_if_exiting() -> None:
    """Nothing would wait for the calls of exit hooks that run after ours, so they wait here."""
    if not _is_exiting or is_io_thread():
        return
    for session in _open.copy():
        if session.unfinished():
            with suppress(Closed):
                session.runtime.submit(session.drain()).result()


def _forget_after_fork() -> None:
    """The parent sends what was buffered. Finalizers must not touch the sockets that it shares."""
    global _lock
    _lock = threading.RLock()
    _inherited.extend(_open)
    _open.clear()


atexit.register(_drain_at_exit)
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_forget_after_fork)
