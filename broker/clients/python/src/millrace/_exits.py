"""Hooks for the ends of `multiprocessing` children, which run no `atexit` functions."""

import os
import signal
import sys
import threading
from collections.abc import Callable

# How long a child that is told to end may still send, in seconds. Its parent waits meanwhile.
TERMINATE_SECONDS = 10

Drain = Callable[[float | None], None]

# The process that has the hooks. A forked child needs its own.
_hooked_process = 0


def drain_at_end_of_child(drain: Drain) -> None:
    """Makes this process call `drain` with a time limit or None at its end, if it is a child.

    Each use of a client asks, since a child imports the application before it knows its parent.
    """
    global _hooked_process
    processes = sys.modules.get("multiprocessing.process")
    if processes and processes.parent_process() and _hooked_process != os.getpid():
        _hooked_process = os.getpid()
        _add_hooks(drain)


def _add_hooks(drain: Drain) -> None:
    from multiprocessing import current_process, util

    util.Finalize(None, drain, (None,), exitpriority=0)

    def drain_and_end(number: int, _frame: object) -> None:
        signal.signal(number, signal.SIG_DFL)
        try:
            drain(TERMINATE_SECONDS)
        finally:
            os.kill(os.getpid(), number)

    # `multiprocessing` itself ends its daemons with SIGTERM, as at the end of `with Pool()`.
    is_main_thread = threading.current_thread() is threading.main_thread()
    is_unhandled = signal.getsignal(signal.SIGTERM) == signal.SIG_DFL
    if current_process().daemon and is_main_thread and is_unhandled:
        signal.signal(signal.SIGTERM, drain_and_end)
