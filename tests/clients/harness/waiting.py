"""Waiting for conditions."""

import time
from collections.abc import Callable
from typing import Any

# Only ends a scenario that hangs. It is no bound on how fast anything must be.
PATIENCE = 150


def eventually(what: str, condition: Callable[[], Any]) -> Any:
    """Returns the first true result."""
    deadline, pause = time.monotonic() + PATIENCE, 0.005
    while not (result := condition()):
        if time.monotonic() > deadline:
            raise AssertionError(f"waited in vain for {what}")
        time.sleep(pause := min(2 * pause, 0.1))
    return result
