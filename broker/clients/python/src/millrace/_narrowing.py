"""Divides a failed batch into parts, until its bad messages are alone."""

from collections.abc import Collection
from typing import Generic, Protocol, TypeVar

from ._events import Message

# So many failed calls in a row suggest an outage, in which further calls would fail too.
FAILURES_MAX = 30


class Item(Protocol):
    """What a narrowing needs of a `Job`."""

    message: Message

    @property
    def is_held(self) -> bool: ...


J = TypeVar("J", bound=Item)


class Narrowing(Generic[J]):
    """The parts of a batch that the handler has yet to get again."""

    def __init__(self) -> None:
        # The next part is the last.
        self._parts: list[list[J]] = []
        self.failures_in_a_row = 0
        self.is_divided = False

    @property
    def is_last_chance(self) -> bool:
        """Whether one more failure ends the narrowing."""
        return self.failures_in_a_row >= FAILURES_MAX

    def repeat(self, jobs: list[J]) -> None:
        self._parts.append(jobs)

    def halve(self, jobs: list[J]) -> None:
        middle = (len(jobs) + 1) // 2
        self._parts += [jobs[middle:], jobs[:middle]]
        self.is_divided = True

    def next_part(self, held: Collection[J], *, is_ordered: bool) -> list[J]:
        """Returns the messages of the next call, out of those that have no verdict."""
        if held and self.is_last_chance:
            return [_farthest(held, is_ordered=is_ordered)]

        while self._parts:
            if part := [job for job in self._parts.pop() if job.is_held]:
                return part
        return []


def _farthest(held: Collection[J], *, is_ordered: bool) -> J:
    """The last message that overtakes none of its key. It tells an outage from a bad stretch."""
    first_of_key: dict[object, J] = {}
    for job in held:
        first_of_key.setdefault(job.message.key if is_ordered else job, job)
    return next(reversed(first_of_key.values()))
