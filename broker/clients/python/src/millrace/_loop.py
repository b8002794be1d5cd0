"""Event loops that also work where gevent or eventlet has turned threads into greenlets.

Python keeps one running loop per native thread. A loop in a greenlet therefore hides itself
wherever other greenlets can run, or they would take themselves for asynchronous code.
"""

import asyncio
import functools
import os
import selectors
import sys
import threading
import time
from collections.abc import Callable, Coroutine, Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext
from typing import Any, TypeVar

T = TypeVar("T")
# The wrapper hides the clock from freezegun, which would stop all timeouts and leases.
monotonic: Callable[[], float] = functools.partial(time.monotonic)
# With their processes, since a thread of a forked child can get the number of one of its parent.
_io_threads: set[tuple[int, int]] = set()


def is_green() -> bool:
    """A server may patch after it has imported the application, so this is never cached."""
    gevent, eventlet = sys.modules.get("gevent.monkey"), sys.modules.get("eventlet.patcher")
    return bool(
        (gevent and gevent.is_module_patched("threading"))
        or (eventlet and eventlet.is_monkey_patched("thread"))
    )


def running_loop() -> asyncio.AbstractEventLoop | None:
    return asyncio._get_running_loop()


def is_io_thread() -> bool:
    return (os.getpid(), threading.get_ident()) in _io_threads


@contextmanager
def as_io_thread() -> Iterator[None]:
    _io_threads.add(ident := (os.getpid(), threading.get_ident()))
    try:
        yield
    finally:
        _io_threads.discard(ident)


class Loop(asyncio.SelectorEventLoop):
    def __init__(self) -> None:
        self.is_green = is_green()
        # The running loop as the other greenlets see it.
        self._outer: asyncio.AbstractEventLoop | None = None
        super().__init__(_green_selector(self) if self.is_green else None)

    def time(self) -> float:
        return monotonic()

    def run_forever(self) -> None:
        self._outer = running_loop()
        asyncio._set_running_loop(None)
        try:
            super().run_forever()
        finally:
            asyncio._set_running_loop(self._outer)

    @contextmanager
    def hidden(self) -> Iterator[None]:
        asyncio._set_running_loop(self._outer)
        try:
            yield
        finally:
            self._outer = running_loop()
            asyncio._set_running_loop(self)


def _green_selector(loop: Loop) -> selectors.BaseSelector:
    process, never = os.getpid(), threading.Event()

    class Selector(selectors.DefaultSelector):
        def select(self, timeout: float | None = None) -> Any:
            with loop.hidden():
                ready = super().select(timeout)
                # Unlike a thread, a greenlet survives a fork. Its sockets are the parent's.
                if os.getpid() != process:
                    never.wait()
                return ready

    return Selector()


def may_switch() -> AbstractContextManager[None]:
    """Surrounds code that may let other greenlets run, such as that of the application."""
    loop = running_loop()
    return loop.hidden() if isinstance(loop, Loop) and loop.is_green else nullcontext()


def start_thread(target: Callable[[], object], name: str) -> None:
    """A daemon, unlike the threads of an executor: one that hangs must not block the exit."""
    with may_switch():
        threading.Thread(target=target, name=name, daemon=True).start()


def raise_in_main_greenlet(error: BaseException) -> None:
    """A signal handler raises in whichever greenlet is running, but means the program."""
    main = sys.modules["greenlet"].getcurrent()
    while main.parent is not None:
        main = main.parent
    threading.Timer(0.001, main.throw, [error]).start()


async def wait_for(event: asyncio.Event, seconds: float | None = None) -> None:
    """Waits until the event is set anew, or the time is over."""
    event.clear()
    timer = None if seconds is None else asyncio.get_running_loop().call_later(seconds, event.set)
    try:
        await event.wait()
    finally:
        if timer:
            timer.cancel()


async def within(seconds: float, work: Coroutine[Any, Any, T]) -> T:
    """Like `asyncio.wait_for`, which before Python 3.12 can swallow a cancellation."""
    task = asyncio.create_task(work)
    task.add_done_callback(lambda it: it.cancelled() or it.exception())
    try:
        await asyncio.wait([task], timeout=seconds)
    finally:
        task.cancel()
    if not task.done():
        raise TimeoutError("timed out")
    return task.result()
