"""Reads and writes JSON without changing the digits of numbers that a plugin only passes on.

A `float` cannot hold `0.10` or `1e400`, and a subclass would be visible to plugins. So the text of
such a number is remembered by the identity of its object. A computed number is another object.
"""

import json
import re
import sys
from datetime import date, time
from decimal import Decimal
from json.encoder import encode_basestring
from typing import Any

EXACT_DIGITS = 15
"""A float reproduces up to this many digits."""

NEGATIVE_ZERO = re.compile(r"-0(?![^\s,\]}])")

PLAIN_TYPES = frozenset((str, int, bool, type(None)))
"""Types that are always written as they were read."""

_sources: dict[int, tuple[float, str]] = {}
"""Numbers with their texts, by `id`. Holding a number keeps its `id` from being reused."""

_count_in_use = 0
"""The size of `_sources` when unused numbers were last removed."""


class NegativeZero(int):
    """The integer `-0`. It needs an object of its own, since Python shares one plain zero."""

    def __deepcopy__(self, _memo: object) -> "NegativeZero":
        return self


class Unparsed:
    """Valid JSON text, which `write` takes in place of a value."""

    __slots__ = ("_json",)

    def __init__(self, text: bytes) -> None:
        self._json = text


def _parse_float(text: str) -> float:
    number = float(text)

    # These tests cost much less than a comparison with `repr(number)`.
    may_change = (
        len(text) > EXACT_DIGITS
        or (text[-1] == "0" and text[-2] != ".")
        or "e" in text
        or "E" in text
        or "0.0000" in text
    )
    if may_change:
        _sources[id(number)] = (number, text)
    return number


def _parse_int(text: str) -> int:
    if text != "-0":
        return int(text)

    zero = NegativeZero()
    _sources[id(zero)] = (zero, text)
    return zero


_DECODER = json.JSONDecoder(parse_float=_parse_float)
_NEGATIVE_ZERO_DECODER = json.JSONDecoder(parse_float=_parse_float, parse_int=_parse_int)


def parse(text: str | bytes) -> Any:
    """Parses JSON like `json.loads`, and remembers the text of numbers for `write`."""
    if not isinstance(text, str):
        text = text.decode(json.detect_encoding(text), "surrogatepass")

    # A call for each integer is slow, so only a text that may need it pays for it.
    decoder = _NEGATIVE_ZERO_DECODER if NEGATIVE_ZERO.search(text) else _DECODER
    return decoder.decode(text)


def forget_unused_numbers() -> None:
    """Frees the numbers of earlier events. Those that the plugin still holds keep their text."""
    global _sources, _count_in_use

    # Waiting until the size has doubled avoids scanning a large configuration for each event.
    if len(_sources) > 2 * _count_in_use:
        # An unused number has two references: its entry, and the argument of `getrefcount`.
        _sources = {key: entry for key, entry in _sources.items() if sys.getrefcount(entry[0]) > 2}
        _count_in_use = len(_sources)


def usual_text(value: object) -> str | None:
    """Returns the standard text of a date, time, `Decimal` or `UUID`, and `None` for the rest."""
    if isinstance(value, date | time):
        return value.isoformat()

    # Importing `uuid` would enlarge the components that do not use it.
    uuid = sys.modules.get("uuid")
    if isinstance(value, Decimal) or (uuid is not None and isinstance(value, uuid.UUID)):
        return str(value)
    return None


class Encoder(json.JSONEncoder):
    """Writes the text of a number as a string between two markers, which `write` then removes.

    The fast encoder of `json` has no other way to write a number with given digits.
    """

    def __init__(self, marker: str) -> None:
        super().__init__(ensure_ascii=False, separators=(",", ":"))
        self.marker = marker
        self.marker_count = 0

    def mark(self, number_text: str) -> str:
        self.marker_count += 2
        return f"{self.marker}{number_text}{self.marker}"

    def mark_numbers(self, value: Any) -> Any:
        """Returns a copy of `value` in which the remembered numbers are marked strings."""
        source = _sources.get(id(value))
        if source is not None:
            return self.mark(source[1])

        if isinstance(value, dict):
            return {
                key: item if type(item) in PLAIN_TYPES else self.mark_numbers(item)
                for key, item in value.items()
            }
        if isinstance(value, (list, tuple)):
            return [
                item if type(item) in PLAIN_TYPES else self.mark_numbers(item) for item in value
            ]
        return value

    def default(self, value: object) -> Any:
        if isinstance(value, Unparsed):
            return self.mark_numbers(parse(value._json))

        text = usual_text(value)
        if text is None:
            return super().default(value)
        if not isinstance(value, Decimal):
            return text
        if not value.is_finite():
            raise ValueError(f"JSON has no number {text}")
        return self.mark(text)


def write(data: Any, marker: str = "<#>") -> bytes:
    """Returns compact JSON in UTF-8. Raises `TypeError` for a value that has no JSON form."""
    if isinstance(data, Unparsed):
        return data._json

    # Setting up the encoder costs much more than writing a single value.
    if type(data) is str:
        return encode_basestring(data).encode("utf-8", "backslashreplace")
    if type(data) is int:
        return b"%d" % data

    encoder = Encoder(marker)
    text = encoder.encode(encoder.mark_numbers(data) if _sources else data)

    if encoder.marker_count > 0:
        if text.count(marker) != encoder.marker_count:
            # The data contains the marker, but it cannot contain its own hash.
            return write(data, f"<{hash(text)}>")
        text = text.replace(f'"{marker}', "").replace(f'{marker}"', "")

    # A lone surrogate has no UTF-8 form, so it gets back the escape that it was read from.
    return text.encode(errors="backslashreplace")
