"""Which URL gets a request: that of the destination's leader, or else the current one."""

import random
import re

from ._loop import monotonic

DESTINATIONS_MAX = 1000
LOOKUP_INTERVAL_SECONDS = 30
# A hint may name a leader that is dead, or that this client cannot reach.
AVOID_SECONDS = 10
# In place of a node's number. It matches no hint, and is not looked up again.
BALANCER = "balancer"


def _destination(path: str) -> str:
    found = re.match(r"/v1/(topics|queues)/[^/?]+", path)
    return found[0] if found else ""


class Nodes:
    """Knows the URLs by their index. Lives on the I/O thread."""

    def __init__(self, count: int, follow_leader: bool) -> None:
        self._follows = follow_leader and count > 1
        self._current = random.randrange(count)
        self._numbers: list[str | None] = [None] * count
        self._lookup_after = [0.0] * count
        self._leaders: dict[str, str] = {}

    def choose(self, path: str) -> int:
        leader = self._leaders.get(_destination(path)) if self._leaders else None
        return self._numbers.index(leader) if leader and leader in self._numbers else self._current

    def tries(self, path: str) -> int:
        """How many failures it takes to have tried every URL."""
        return len(self._numbers) + (self.choose(path) != self._current)

    def failed(self, index: int) -> None:
        """The URL is not preferred again until it has responded to a lookup."""
        self._numbers[index] = None
        self._lookup_after[index] = max(self._lookup_after[index], monotonic() + AVOID_SECONDS)
        if self._current == index:
            self._current = (index + 1) % len(self._numbers)

    def hinted(self, index: int, path: str, leader: str) -> list[int]:
        """Takes the `Millrace-Leader` of a response. Returns the URLs to look up."""
        if not (self._follows and leader.isdecimal() and (destination := _destination(path))):
            return []
        if len(self._leaders) >= DESTINATIONS_MAX and destination not in self._leaders:
            self._leaders.clear()
        self._leaders[destination] = leader
        # A node never hints at itself, so this URL is a load balancer.
        if self._numbers[index] == leader:
            self._numbers[index] = BALANCER
        if leader in self._numbers:
            return []
        now = monotonic()
        unknown = [it for it, number in enumerate(self._numbers) if number is None]
        due = [it for it in unknown if self._lookup_after[it] <= now]
        for it in due:
            self._lookup_after[it] = now + LOOKUP_INTERVAL_SECONDS
        return due

    def identified(self, index: int, number: int) -> None:
        self._numbers[index] = str(number)
