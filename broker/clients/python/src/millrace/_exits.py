"""Hooks for the ends of `multiprocessing` children, which run no `atexit` functions."""

import os
import signal
import sys
import threading
from collections.abc import Callable

# How long a child that is told to end may still send, in seconds. Its parent waits meanwhile.
TERMINATE_SECONDS = 10

Drain = Callable[[float | None], None]


def drain_at_end_of_child(drain: Drain) -> None:
    """Makes this process call `drain` with a time limit or None at its end, if it is a child."""
    if "multiprocessing.util" not in sys.modules:
        return
    from multiprocessing import parent_process, util

    if parent_process():
        _add_hooks(drain)
    else:
        # A new child imports the application first, and then discards all finalizers.
        util.register_after_fork(drain, _add_hooks)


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
