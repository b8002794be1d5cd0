"""The state of a plugin under tests, with the functions of the contract."""

import unicodedata
from types import SimpleNamespace

TIMER_MS_MAX = 100 * 365 * 86_400_000


class RefusedError(Exception):
    """Has its reason as the errors of components have it."""

    def __init__(self, reason: str) -> None:
        super().__init__(reason)
        self.value = SimpleNamespace(name=reason)


class Store:
    """Values by key. Time stands still, so none of them expires."""

    def __init__(self) -> None:
        self.values: dict[str, bytes] = {}

    def get(self, key: str) -> bytes | None:
        return self.values.get(key)

    def put(self, key: str, value: bytes, _ttl_ms: int | None) -> None:
        if not 1 <= len(key.encode()) <= 256:
            raise RefusedError("BAD_KEY")
        if len(value) > 64 * 1024:
            raise RefusedError("TOO_LARGE")
        self.values[key] = value

    def delete(self, key: str) -> None:
        self.values.pop(key, None)

    def add(self, key: str, number: int) -> int:
        try:
            total = int(self.values.get(key, b"0")) + number
        except ValueError as error:
            raise RefusedError("NO_NUMBER") from error
        self.put(key, str(total).encode(), None)
        return total

    def scan(self, prefix: str, after: str | None, limit: int) -> list[SimpleNamespace]:
        keys = sorted(key for key in self.values if key.startswith(prefix) and key > (after or ""))
        return [SimpleNamespace(key=key, value=self.values[key]) for key in keys[:limit]]


class Timers:
    """Pending timers: the due time and data by key."""

    def __init__(self, now_ms: int) -> None:
        self.pending: dict[str, tuple[int, bytes]] = {}
        self.now_ms = now_ms

    def set(self, key: str, at_ms: int, data: bytes) -> None:
        if not 1 <= at_ms - self.now_ms <= TIMER_MS_MAX:
            raise RefusedError("BAD_TIME")
        if len(data) > 64 * 1024:
            raise RefusedError("TOO_LARGE")
        self.cancel(key)
        self.pending[key] = (at_ms, data)

    def cancel(self, key: str) -> None:
        has_control = any(unicodedata.category(one) == "Cc" for one in key)
        if has_control or not 1 <= len(key.encode()) <= 256:
            raise RefusedError("BAD_KEY")
        self.pending.pop(key, None)

    def take(self, until_ms: int) -> tuple[str, bytes] | None:
        """Removes the first timer that is due by then, and moves the clock to its time."""
        due = [(at_ms, key) for key, (at_ms, _) in self.pending.items() if at_ms <= until_ms]
        if not due:
            self.now_ms = until_ms
            return None
        self.now_ms, key = min(due)
        return key, self.pending.pop(key)[1]
