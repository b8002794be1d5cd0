"""Random numbers that depend on the current event, and not on earlier ones."""

import os
import random
from collections.abc import Callable
from typing import Any


class EventRandom(random.Random):
    """Seeds itself on first use, so that events that need no random numbers cost nothing."""

    is_seeded = False

    def seed(self, a: Any = None, version: int = 2) -> None:
        self.is_seeded = a is not None
        self.gauss_next = None
        if self.is_seeded:
            super().seed(a, version)

    def _ensure_seed(self) -> None:
        if not self.is_seeded:
            self.seed(int.from_bytes(os.urandom(16)))

    def random(self) -> float:
        self._ensure_seed()
        return super().random()

    def getrandbits(self, k: int, /) -> int:
        self._ensure_seed()
        return super().getrandbits(k)

    def getstate(self) -> tuple[Any, ...]:
        self._ensure_seed()
        return super().getstate()

    def setstate(self, state: tuple[Any, ...]) -> None:
        self.is_seeded = True
        super().setstate(state)


generator = EventRandom()


def install() -> None:
    """Makes the functions of `random` use `generator`. Must run before the plugin is imported."""
    for name in random.__all__:
        if hasattr(generator, name):
            setattr(random, name, getattr(generator, name))


def draw_from(urandom: Callable[[int], bytes]) -> None:
    """Replaces the source of `os.urandom`, `uuid` and `secrets`."""
    vars(os)["urandom"] = vars(random)["_urandom"] = urandom
