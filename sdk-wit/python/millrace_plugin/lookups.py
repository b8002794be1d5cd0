"""The tables and secret keys that the plugin's stage pins.

A plugin that calls these functions sets `uses_lookups = True`. They work from its `__init__` on.
The event fails with `plugin_denied` if the stage does not pin the lookup, if `get` or `floor` names
a secret lookup, or if `hmac` names a table or a secret that does not exist.
"""

from decimal import Decimal
from typing import Any, Protocol

from . import jsontext

__all__ = ["Key", "floor", "get", "hmac"]

Key = str | int | float | Decimal | None
"""The key of a row. A number stands for its text, and `None` finds nothing."""


class Source(Protocol):
    """The interface `lookups` of the contract."""

    def get(self, name: str, key: str) -> bytes | None: ...

    def floor(self, name: str, key: str) -> bytes | None: ...

    def hmac(self, name: str, key: str, data: bytes) -> bytes: ...


source: Source | None = None
"""Set by the SDK before it calls a plugin. It is `None` unless the plugin declares lookups."""


def get(name: str, key: Key, default: Any = None) -> Any:
    """Returns the value of the row with exactly this key, or `default` if there is none."""
    table = _declared_source()
    value = None if key is None else table.get(_checked(name), _key_text(key))
    return default if value is None else jsontext.parse(value.decode())


def floor(name: str, key: Key, default: Any = None) -> Any:
    """Returns the value of the greatest key up to `key`, or `default` if there is none.

    If all keys of the table are decimal numbers, they are compared by value, and a `key` that is
    not such a number finds nothing. Otherwise they are compared by their bytes.
    """
    table = _declared_source()
    value = None if key is None else table.floor(_checked(name), _key_text(key))
    return default if value is None else jsontext.parse(value.decode())


def hmac(name: str, key: str, data: str | bytes | bytearray | memoryview) -> bytes:
    """Returns the HMAC-SHA-256 of `data` under the secret `key` of the secret lookup `name`.

    A string is encoded as UTF-8. The result has 32 bytes; `.hex()` makes text of them.
    """
    secrets = _declared_source()
    if not isinstance(data, str | bytes | bytearray | memoryview):
        raise TypeError(f"the data of an HMAC must be a string or bytes, not {type(data).__name__}")

    message = data.encode() if isinstance(data, str) else bytes(data)
    return secrets.hmac(_checked(name), _checked(key), message)


def _declared_source() -> Source:
    if source is None:
        raise RuntimeError(
            "lookups are not available: add `uses_lookups = True` to the plugin's class, "
            "and use them in its methods, not at module level"
        )
    return source


def _key_text(key: object) -> str:
    if isinstance(key, str):
        return _checked(key)
    if isinstance(key, bool) or not isinstance(key, int | float | Decimal):
        raise TypeError(f"a lookup key must be a string or a number, not {type(key).__name__}")
    if isinstance(key, int):
        return str(int(key))

    # The broker does not take a key with an exponent for a number.
    text = jsontext.write(key).decode()
    return format(Decimal(str(key)), "f") if "e" in text.lower() else text


def _checked(text: object) -> str:
    """Raises for another type or a lone surrogate, either of which would crash the interpreter."""
    if not isinstance(text, str):
        raise TypeError(f"a lookup or a secret is named by a string, not {type(text).__name__}")
    text.encode()
    return text
