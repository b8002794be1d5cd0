"""The calls that a handler has begun, for which its ack waits."""

import asyncio
import concurrent.futures
import contextvars
import functools
import inspect
import threading
import time
from collections.abc import Callable, Iterable
from contextlib import suppress
from typing import Any

from ._future import Future

# How often a thread that waits for its handler's calls checks for a cancellation.
_CHECK_SECONDS = 0.5
# A new task takes its first step in the next turn of its loop, and each wrapper such as `wait_for`
# or `gather` adds a turn.
_TURNS_TO_START_TASKS = 5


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
        excused = self.excused_sends()

        # Tasks that the handler has just created may be about to send.
        for _ in range(_TURNS_TO_START_TASKS):
            await asyncio.sleep(0)

        while unfinished := self._unfinished():
            await _until_done(unfinished)
        await _raise_ignored_failure(self.sends_except(excused))

    def sends(self) -> list[Future[Any]]:
        """The calls that have failed or may still fail the handler."""
        return [future for future, can_fail in self._owned().items() if can_fail]

    def excused_sends(self) -> set[Future[Any]]:
        """The sends that have ended without a failure that the handler has ignored."""
        return {send for send in self.sends() if send.done() and not send._ignored_error()}

    def sends_except(self, excused: set[Future[Any]]) -> list[Future[Any]]:
        return [send for send in self.sends() if send not in excused]

    def _unfinished(self) -> list[Future[Any]]:
        return [future for future in self._owned() if not future.done()]

    def _owned(self) -> dict[Future[Any], bool]:
        calls = self._calls.copy().items()
        return {future: can_fail for future, can_fail in calls if not future._is_given_up}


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


class EarlierSends:
    """The sends that a handler's own ack must not overtake."""

    def __init__(self, scope: Scope) -> None:
        self._scope = scope
        self._excused = scope.excused_sends()
        self._sends = scope.sends_except(self._excused)
        self._are_known = threading.Event()

        loop = _loop_with_unstarted_tasks()
        if loop:
            self._add_sends_of_new_tasks(loop, _TURNS_TO_START_TASKS)
        else:
            self._are_known.set()

    @classmethod
    def of_running_handler(cls) -> "EarlierSends | None":
        """Returns None if an ack has nothing to wait for."""
        scope = _open_scope()
        earlier = cls(scope) if scope else None
        return earlier if earlier and (earlier._sends or not earlier._are_known.is_set()) else None

    async def check(self) -> None:
        """Waits for the sends, and raises the first failure that nobody has looked at."""
        # The limit is for a handler that blocks its loop until the ack has ended.
        await _until(self._are_known.is_set)
        await _raise_ignored_failure(self._sends)

    def _add_sends_of_new_tasks(self, loop: asyncio.AbstractEventLoop, turns: int) -> None:
        if turns > 0:
            loop.call_soon(self._add_sends_of_new_tasks, loop, turns - 1)
        else:
            self._sends = self._scope.sends_except(self._excused)
            self._are_known.set()


def _loop_with_unstarted_tasks() -> asyncio.AbstractEventLoop | None:
    try:
        loop = asyncio.get_running_loop()
    except RuntimeError:
        return None

    coroutines = (task.get_coro() for task in asyncio.all_tasks(loop))
    states = (inspect.getcoroutinestate(each) for each in coroutines if inspect.iscoroutine(each))
    return loop if inspect.CORO_CREATED in states else None


async def _raise_ignored_failure(sends: list[Future[Any]]) -> None:
    """Waits for the sends, and raises the first failure that nobody has looked at."""
    await _until_done(sends)
    for send in sends:
        # A task that awaits the send shows only when it ends whether it has caught the error.
        task = send._awaiting_task
        if task and task is not asyncio.current_task() and send._error() is not None:
            await _until(task.done)
        if error := send._ignored_error():
            raise error

        # The verdict comes first, so the handler cannot get an error that has ended that task.
        if task and task.done() and not task.cancelled() and (error := task.exception()):
            raise error


async def _until(is_done: Callable[[], bool]) -> None:
    """Polls, since the state may belong to another thread, and gives up after a short time."""
    deadline = time.monotonic() + _CHECK_SECONDS
    while not is_done() and time.monotonic() < deadline:
        await asyncio.sleep(0.002)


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
