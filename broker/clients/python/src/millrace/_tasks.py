"""The background tasks of a running worker."""

import asyncio
from collections.abc import Callable, Coroutine
from typing import Any

from ._runtime import Runtime

Work = Coroutine[Any, Any, None]


class Tasks:
    """Lives on the I/O thread. `changed` is set when a task ends, and `fail` takes its error."""

    def __init__(self, runtime: Runtime, fail: Callable[[BaseException], None]) -> None:
        self.changed = asyncio.Event()
        self.fail = fail
        self._runtime = runtime
        self._tasks: set[asyncio.Task[None]] = set()
        self._latest: dict[Callable[[], Work], asyncio.Task[None]] = {}

    def spawn(self, work: Work) -> "asyncio.Task[None]":
        task = self._runtime.spawn(work)
        self._tasks.add(task)
        task.add_done_callback(self._finish)
        return task

    def is_running(self, function: Callable[[], Work]) -> bool:
        return function in self._latest and not self._latest[function].done()

    def start_once(self, function: Callable[[], Work]) -> None:
        """Starts a task for the function, unless it has one."""
        if not self.is_running(function):
            self._latest[function] = self.spawn(function())

    async def cancel(self) -> None:
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)

    def _finish(self, task: "asyncio.Task[None]") -> None:
        self._tasks.discard(task)
        self.changed.set()
        if not task.cancelled() and (error := task.exception()):
            self.fail(error)
