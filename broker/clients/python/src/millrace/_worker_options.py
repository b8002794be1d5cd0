"""The validated options of a worker."""

from dataclasses import dataclass


@dataclass(frozen=True)
class Options:
    concurrency: int
    ordered: bool
    unordered: bool
    lease: int
    handler_timeout: float
    grace: float
    until_empty: bool
    slow_down: bool
    # None if the handler takes single messages.
    batch_max: int | None = None
    batch_wait: float = 0
    narrow: bool = False

    def __post_init__(self) -> None:
        if not (isinstance(self.concurrency, int) and 1 <= self.concurrency <= 1000):
            raise ValueError("concurrency must be an integer from 1 to 1000")
        if not (isinstance(self.lease, int) and 3 <= self.lease <= 43_200):
            raise ValueError("lease must be an integer from 3 to 43200")
        if not (self.handler_timeout > 0 and self.grace >= 0):
            raise ValueError("handler_timeout must be positive, and grace cannot be negative")
        if self.ordered and self.unordered:
            raise ValueError("ordered and unordered exclude each other")

    @property
    def follows_kind(self) -> bool:
        return self.batch_max is not None and not (self.ordered or self.unordered)
