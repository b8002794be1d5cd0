"""Finds and awaits the unfinished work that a handler returns."""

import asyncio
import concurrent.futures
import inspect
import subprocess
import sys
import threading
from collections import deque
from collections.abc import Callable, ItemsView, KeysView, ValuesView
from types import AsyncGeneratorType, GeneratorType
from typing import Any

from ._outcomes import ReturnedBrokenPool

# Not every iterator: database cursors and files are iterators too.
_LAZY = (GeneratorType, AsyncGeneratorType, map, filter, zip, enumerate)
_AWAITED = (concurrent.futures.Future, threading.Thread, asyncio.subprocess.Process)
_COLLECTIONS = (list, tuple, set, frozenset, deque, ValuesView, KeysView, ItemsView)
# Bounds the search of a result, which may contain itself.
_DEPTH_MAX = 4
_POLL_SECONDS_MAX = 0.1


def work_in(result: object, depth: int = 0) -> list[Any]:
    """What a handler has returned that may not have finished."""
    if result is None or isinstance(result, str | bytes | int | float) or depth > _DEPTH_MAX:
        return []
    if _is_work(result):
        return [result]

    # A dictionary of futures has them as its keys or as its values.
    parts = [*result, *result.values()] if isinstance(result, dict) else result
    if not isinstance(parts, _COLLECTIONS):
        return []
    return [work for part in parts for work in work_in(part, depth + 1)]


async def complete(result: object) -> None:
    """Waits for the work in a result, and raises its first error."""
    for work in work_in(result):
        await complete(await _result_of(work))


def _is_work(result: object) -> bool:
    if inspect.isawaitable(result) or isinstance(result, _AWAITED) or _cannot_be_awaited(result):
        return True
    if isinstance(result, subprocess.Popen):
        return result.returncode is None
    return _is_process(result) or _is_instance(result, "multiprocessing.pool", "ApplyResult")


def _cannot_be_awaited(result: object) -> bool:
    return (
        isinstance(result, (*_LAZY, asyncio.Handle))
        or type(result).__module__ == "itertools"
        or _is_instance(result, "multiprocessing.pool", "IMapIterator")
    )


def _is_process(result: object) -> bool:
    return _is_instance(result, "multiprocessing.process", "BaseProcess")


def _is_instance(result: object, module: str, name: str) -> bool:
    """An application that has not imported the module has none of its objects."""
    return isinstance(result, getattr(sys.modules.get(module), name, ()))


async def _result_of(work: Any) -> object:
    if isinstance(work, GeneratorType | AsyncGeneratorType | map | filter):
        raise TypeError("the handler returned a generator, whose code has not run")
    if _cannot_be_awaited(work):
        raise TypeError(f"the handler returned a {type(work).__name__}, which cannot be awaited")
    if inspect.isawaitable(work):
        return await work
    if isinstance(work, concurrent.futures.Future):
        return await _result_of_future(work)

    if isinstance(work, threading.Thread):
        if work.ident is None:
            raise TypeError("the handler returned a thread that has not been started")
        await _until(lambda: not work.is_alive())
    elif isinstance(work, subprocess.Popen):
        await _until(lambda: work.poll() is not None)
        _check_exit(work.returncode)
    elif isinstance(work, asyncio.subprocess.Process):
        if work.returncode is None:
            _check_exit(await work.wait())
    elif _is_process(work):
        if work.pid is None:
            raise TypeError("the handler returned a process that has not been started")
        await _until(lambda: work.exitcode is not None)
        _check_exit(work.exitcode)
    else:
        await _until(work.ready)
        return work.get()
    return None


async def _result_of_future(future: "concurrent.futures.Future[object]") -> object:
    wrapped = asyncio.wrap_future(future)
    try:
        return await asyncio.shield(wrapped)
    except concurrent.futures.BrokenExecutor as error:
        raise ReturnedBrokenPool from error
    except asyncio.CancelledError:
        # An executor cannot interrupt its work, which keeps the slot like any handler.
        if not future.cancel():
            await asyncio.wait([wrapped])
        raise


async def _until(has_ended: Callable[[], bool]) -> None:
    """Polls work that has no callback. A cancellation waits for it too, so it keeps its slot."""
    cancellation = None
    pause = 0.001
    while not has_ended():
        try:
            await asyncio.sleep(pause)
        except asyncio.CancelledError as error:
            if cancellation:
                raise
            cancellation = error
        pause = min(pause * 2, _POLL_SECONDS_MAX)

    if cancellation:
        raise cancellation


def _check_exit(code: int) -> None:
    if code != 0:
        raise ChildProcessError(f"the process that the handler returned has exited with {code}")
