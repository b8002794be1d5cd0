"""The lookups of a plugin under test, with the functions of the contract."""

import hmac
import re
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from decimal import Decimal
from typing import Any

from . import jsontext
from .failure import Reject

DECIMAL = re.compile(r"-?[0-9]+(\.[0-9]+)?")


class Denied(BaseException):
    """Ends the plugin's call. As in the broker, `except Exception` does not catch it."""


@contextmanager
def denials() -> Iterator[None]:
    """Turns a denial into the failure that the broker reports."""
    try:
        yield
    except Denied as denial:
        raise Reject("plugin_denied", str(denial)) from denial


class InlineLookups:
    """Lookups as case files give them: `{"rows": {...}}` or `{"secrets": {...}}` by name."""

    def __init__(self, definitions: Mapping[str, Mapping[str, Any]]) -> None:
        self._tables: dict[str, dict[str, bytes]] = {}
        self._secrets: dict[str, dict[str, bytes]] = {}

        for name, definition in definitions.items():
            if list(definition) == ["rows"]:
                rows = definition["rows"].items()
                self._tables[name] = {str(key): jsontext.write(value) for key, value in rows}
            elif list(definition) == ["secrets"]:
                secrets = definition["secrets"].items()
                self._secrets[name] = {key: secret.encode() for key, secret in secrets}
            else:
                raise ValueError(f"the lookup `{name}` must have either `rows` or `secrets`")

    def get(self, name: str, key: str) -> bytes | None:
        return self._table(name).get(key)

    def floor(self, name: str, key: str) -> bytes | None:
        rows = self._table(name)

        if not all(DECIMAL.fullmatch(row_key) for row_key in rows):
            # The order of code points is that of their bytes in UTF-8.
            lower_keys = [row_key for row_key in rows if row_key <= key]
            return rows[max(lower_keys)] if lower_keys else None
        if not DECIMAL.fullmatch(key):
            return None

        # Of keys with the same value, such as `7` and `007`, the last in byte order wins.
        numbered_keys = [(Decimal(row_key), row_key) for row_key in rows]
        lower_pairs = [pair for pair in numbered_keys if pair[0] <= Decimal(key)]
        return rows[max(lower_pairs)[1]] if lower_pairs else None

    def hmac(self, name: str, key: str, data: bytes) -> bytes:
        self._require_pin(name)
        if name in self._tables:
            raise Denied(f"the lookup `{name}` is a table, and hmac needs a secret lookup")
        if key not in self._secrets[name]:
            raise Denied(f"the lookup `{name}` has no secret `{key}`")
        return hmac.digest(self._secrets[name][key], data, "sha256")

    def _table(self, name: str) -> dict[str, bytes]:
        self._require_pin(name)
        if name in self._secrets:
            raise Denied(f"the lookup `{name}` is secret, so only hmac can use it")
        return self._tables[name]

    def _require_pin(self, name: str) -> None:
        if name not in self._tables and name not in self._secrets:
            raise Denied(f"the lookup `{name}` is not pinned: add it to the test's `lookups`")
