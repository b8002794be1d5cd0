"""The calls that a handler has begun, for which its ack waits."""

import asyncio
import concurrent.futures
import contextvars
import functools
import threading
from collections.abc import Iterable
from contextlib import suppress
from typing import Any

from ._future import Future

# How often a thread that waits for its handler's calls checks for a cancellation.
_CHECK_SECONDS = 0.5


class Scope:
    """One call of a handler. Tasks that the handler starts inherit it with their context."""

    def __init__(self, client: object) -> None:
        self.client = client
        self.is_open = True
        # The receipts that the handler has settled itself.
        self.settled: set[str] = set()
        # The calls that are unfinished or have failed, and whether a failure is the handler's.
        self._calls: dict[Future[Any], bool] = {}

    def enter(self) -> None:
        _current.set(self)

    def add(self, future: Future[Any], *, can_fail: bool) -> None:
        def forget_if_harmless() -> None:
            if not (can_fail and future._error()):
                self._calls.pop(future, None)

        self._calls[future] = can_fail
        future._when_done(forget_if_harmless)

    def wait(self, cancelled: threading.Event) -> None:
        """Blocks until the calls have ended, and raises a failure that nobody has looked at."""
        while unfinished := self._unfinished():
            for future in unfinished:
                while not (future.done() or cancelled.is_set()):
                    with suppress(concurrent.futures.TimeoutError):
                        future._wait(_CHECK_SECONDS)
            if cancelled.is_set():
                return

        for send in self.sends():
            if error := send._ignored_error():
                raise error

    async def wait_on_loop(self) -> None:
        """Like `wait`."""
        # Tasks that the handler has just created begin their sends in their first step.
        await asyncio.sleep(0)
        left_behind = [send for send in self.sends() if not send.done()]

        while unfinished := self._unfinished():
            await _until_done(unfinished)
        await raise_ignored_failure(self.sends())

        # The handler has returned, so it cannot get an error that ends the task of such a send.
        for send in left_behind:
            task = send._awaiting_task
            if task and task.done() and not task.cancelled() and (error := task.exception()):
                raise error

    def sends(self) -> list[Future[Any]]:
        """The calls that have failed or may still fail the handler."""
        return [future for future, can_fail in self._calls.copy().items() if can_fail]

    def _unfinished(self) -> list[Future[Any]]:
        return [future for future in self._calls.copy() if not future.done()]


_current: contextvars.ContextVar[Scope | None] = contextvars.ContextVar("millrace", default=None)


def _open_scope() -> Scope | None:
    scope = _current.get()
    return scope if scope and scope.is_open else None


def is_in_handler(client: object) -> bool:
    scope = _open_scope()
    return scope is not None and scope.client is client


def own(future: Future[Any]) -> None:
    """Makes a call part of the running handler, if there is one."""
    if scope := _open_scope():
        scope.add(future, can_fail=True)


def own_settlement(future: Future[None], receipts: Iterable[str]) -> None:
    """Like `own`, but a failure is only logged: the message then returns when its lease ends."""
    if scope := _open_scope():
        scope.add(future, can_fail=False)
        scope.settled.update(receipts)


def open_sends() -> list[Future[Any]]:
    """The running handler's sends that are unfinished, or whose failure it has ignored."""
    scope = _open_scope()
    sends = scope.sends() if scope else []
    return [send for send in sends if not send.done() or send._ignored_error()]


async def raise_ignored_failure(sends: list[Future[Any]]) -> None:
    """Waits for the sends, and raises the first failure that nobody has looked at."""
    await _until_done(sends)
    for send in sends:
        # A task that awaits the send shows only when it ends whether it has caught the error.
        task = send._awaiting_task
        is_other_task = task is not asyncio.current_task() and send._error() is not None
        if task and is_other_task and task.get_loop() is asyncio.get_running_loop():
            await asyncio.wait([task], timeout=_CHECK_SECONDS)
        if error := send._ignored_error():
            raise error


async def _until_done(futures: list[Future[Any]]) -> None:
    """Awaiting the futures themselves would count as looking at them."""
    loop = asyncio.get_running_loop()
    for future in futures:
        if not future.done():
            ended = asyncio.Event()
            future._when_done(functools.partial(_set_on, loop, ended))
            await ended.wait()


def _set_on(loop: asyncio.AbstractEventLoop, event: asyncio.Event) -> None:
    with suppress(RuntimeError):  # The loop is closed.
        loop.call_soon_threadsafe(event.set)
