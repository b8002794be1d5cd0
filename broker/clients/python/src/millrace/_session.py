"""The part of a client that belongs to one process, and what happens at a fork or an exit."""

import asyncio
import atexit
import concurrent.futures
import math
import os
from collections.abc import Collection, Coroutine
from contextlib import suppress
from typing import Any, TypeVar

from . import _errors as errors
from ._errors import Closed
from ._exits import drain_at_end_of_child
from ._future import Future, all_done, running
from ._log import log
from ._loop import is_io_thread, within
from ._pool import Pool
from ._producer import Producer, Report
from ._runtime import Runtime
from ._scope import is_in_handler
from ._transport import Settings, Transport

T = TypeVar("T")
# A close or an exit that takes longer says what it waits for.
NOTICE_SECONDS = 1
# How long they wait for cancelled receives to give their messages back.
CLEANUP_SECONDS = 5
# A child keeps its parent's sessions here, so that no finalizer touches their shared sockets.
_open: set["Session"] = set()
_forks = 0
_is_exiting = False


def _process() -> tuple[int, int]:
    """Tells a process from its ancestors.

    A server that forks in C runs no hook, and a process id alone can be used again.
    """
    return os.getpid(), _forks


class Session:
    """A thread, its connections, and the work that has not finished."""

    def __init__(self, settings: Settings) -> None:
        self.process = _process()
        self.runtime, self.transport = Runtime(), Transport(settings)
        self.producer = Producer(self.runtime, self.transport)
        self.pools: dict[Pool, Future[None]] = {}
        self.closed: Future[Report] = running()
        self._closing: asyncio.Task[None] | None = None
        self._requests: set[Future[Any]] = set()
        self._cleanups: set[Future[Any]] = set()

    def finish(self, work: Coroutine[Any, Any, T]) -> Future[T]:
        """Runs a request that cannot be cancelled, and that a flush waits for."""

        async def call() -> T:
            try:
                return await work
            except asyncio.CancelledError:
                raise errors.unknown(Closed("the client was closed")) from None

        try:
            future = self.runtime.submit(call())
        except Closed:
            work.close()
            raise
        self.runtime.call(_track, self._requests, future)
        drain_if_exiting()
        return future

    def hand_over(
        self, path: str, verb: str, receipts: Collection[str], request: Future[None]
    ) -> None:
        """Tells a queue's workers that the application settles these messages itself."""
        for pool in self.pools.copy():
            if pool.leases.path == path:
                self.runtime.call(pool.hand_over, verb, receipts, request)

    def track_cleanup(self, future: Future[None]) -> None:
        _track(self._cleanups, future)

    def _unfinished(self) -> list[Future[Any]]:
        return [*self.producer.unfinished(), *(it for it in self._requests if not it.done())]

    async def flush(self, limit: float | None) -> Report | None:
        futures = self._unfinished()
        if limit is None:
            await all_done(futures)
            return None
        with suppress(TimeoutError):
            await within(min(limit, 1e9), all_done(futures))
        pending = set(futures).intersection(self.producer.unfinished())
        return self.producer.report(len(pending))

    async def drain(self, occasion: str) -> None:
        """Also waits for the events that callbacks publish meanwhile."""

        def notice() -> None:
            if unfinished := self._unfinished():
                events = len(self.producer.unfinished())
                what = f"{events} buffered events and {len(unfinished) - events} other requests"
                log(f"{occasion} is waiting for {what}")

        timer = asyncio.get_running_loop().call_later(NOTICE_SECONDS, notice)
        try:
            if self._cleanups:
                with suppress(TimeoutError):
                    await within(CLEANUP_SECONDS, all_done(list(self._cleanups)))
            while futures := self._unfinished():
                await all_done(futures)
        finally:
            timer.cancel()

    def close(self, limit: float | None = None) -> None:
        """Sets `closed` when it is done. A later call can shorten the limit. For any thread."""
        if limit is None and self.runtime.was_interrupted:
            limit = self.transport.settings.timeout
        self.runtime.call(self._begin_closing, math.inf if limit is None else limit)

    def _begin_closing(self, limit: float) -> None:
        if self.closed.done():
            return
        self._closing = self._closing or self.runtime.spawn(self._close())
        if limit < math.inf:
            # The other half is for releasing the messages, and for the buffered events.
            for pool in self.pools.copy():
                pool.stop(limit / 2)
            asyncio.get_running_loop().call_later(limit, self._end)

    async def _close(self) -> None:
        pools = self.pools.copy()
        for pool in pools:
            pool.stop()
        await all_done(list(pools.values()))
        await self.drain("closing the client")
        self._end()

    def _end(self) -> None:
        if self.closed.done():
            return
        report = self.producer.close()
        self.transport.close()
        _open.discard(self)
        self.runtime.stop()
        self.closed.set_result(report)


def _track(futures: set[Future[Any]], future: Future[Any]) -> None:
    futures.add(future)
    future._when_done(lambda: futures.discard(future))


class Sessions:
    """Starts a client's session at its first use in each process."""

    def __init__(self, settings: Settings) -> None:
        self._settings = settings
        # By process. `setdefault` decides a race, where a lock could deadlock a signal handler.
        # None stands for a client that was closed before its first use.
        self._sessions: dict[tuple[int, int], Session | None] = {}
        self._is_closed = False

    def __del__(self) -> None:
        """A client that nobody closed must not keep its thread."""
        if session := self._sessions.get(_process()):
            session.close()

    def current(self) -> Session:
        drain_at_end_of_child(_drain_at_exit)
        process = _process()
        if process not in self._sessions and not self._is_closed:
            _open.add(new := Session(self._settings))
            if self._sessions.setdefault(process, new) is not new:
                new.close()

        session = self._sessions.get(process)
        if not session or session.closed.done():
            raise Closed("the client is closed")
        return session

    def close(self, limit: float | None) -> Future[Report]:
        if is_in_handler(self):
            raise RuntimeError("a handler cannot close its client; stop the worker")
        self._is_closed = True
        session = self._sessions.setdefault(_process(), None)
        if session and not session.closed.done():
            session.close(limit)
            return session.closed
        nothing: Future[Report] = Future()
        nothing.set_result(Report(0, 0, ()))
        return nothing


def _drain_at_exit(limit: float | None = None) -> None:
    global _is_exiting
    _is_exiting = True
    drain_if_exiting(limit)


def drain_if_exiting(limit: float | None = None) -> None:
    """Nothing would wait for the calls of exit hooks that run after ours, so they wait here."""
    if not _is_exiting or is_io_thread():
        return

    for session in _open.copy():
        if session.process != _process():
            continue
        if session.runtime.was_interrupted:
            session.close()
        with suppress(Closed, concurrent.futures.TimeoutError):
            session.runtime.submit(session.drain("the exit")).result(limit)


def _count_fork() -> None:
    global _forks
    _forks += 1


atexit.register(_drain_at_exit)
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_count_fork)
