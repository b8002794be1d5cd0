"""Hooks for the ends of `multiprocessing` children, which run no `atexit` functions."""

import os
import signal
import socket
import sys
import threading
import time
from collections.abc import Callable

# How long a child that is told to end may still send, in seconds. Its parent waits meanwhile.
TERMINATE_SECONDS = 10
_REPEAT_SECONDS = 0.1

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
        signal.signal(number, signal.SIG_IGN)
        try:
            drain(TERMINATE_SECONDS)
        finally:
            signal.signal(number, signal.SIG_DFL)
            os.kill(os.getpid(), number)

    # `multiprocessing` itself ends its daemons with SIGTERM, as at the end of `with Pool()`.
    is_main_thread = threading.current_thread() is threading.main_thread()
    is_unhandled = signal.getsignal(signal.SIGTERM) == signal.SIG_DFL
    if current_process().daemon and is_main_thread and is_unhandled and os.name == "posix":
        signal.signal(signal.SIGTERM, drain_and_end)
        _repeat_sigterm_until_handled(drain_and_end)


def _repeat_sigterm_until_handled(handler: object) -> None:
    """Python misses a signal that comes just before the main thread blocks, as on a pool's lock."""
    reader, writer = socket.socketpair()
    writer.setblocking(False)
    previous = signal.set_wakeup_fd(writer.fileno(), warn_on_full_buffer=False)
    if previous != -1:
        # The application's event loop is woken by signals itself.
        signal.set_wakeup_fd(previous)
        reader.close()
        writer.close()
        return

    main_thread = threading.get_ident()

    def repeat() -> None:
        with reader, writer:
            while True:
                numbers = reader.recv(64)
                if signal.SIGTERM in numbers and signal.getsignal(signal.SIGTERM) is handler:
                    time.sleep(_REPEAT_SECONDS)
                    signal.pthread_kill(main_thread, signal.SIGTERM)

    # The signals of a forked child must not end this process.
    os.register_at_fork(after_in_child=lambda: signal.set_wakeup_fd(-1))
    threading.Thread(target=repeat, name="millrace-sigterm", daemon=True).start()
