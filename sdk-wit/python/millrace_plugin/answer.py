"""What plugins answer that change events."""

import math
import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import date, time
from decimal import Decimal
from typing import TYPE_CHECKING, Any

from . import jsontext

if TYPE_CHECKING:
    from uuid import UUID

SAME: Any = object()
"""In place of data: the event keeps its own."""

AttributeValue = str | int | float | bool | date | time | Decimal | None

JSON_TYPE = re.compile(r"[^;]*[/+]json\s*(;|$)", re.IGNORECASE)


@dataclass(frozen=True)
class Change:
    """What becomes of an event. What is left out stays as it is."""

    data: Any = SAME
    """Other data. Bytes are sent as they are, and so is a string if the media type is not JSON.
    Other values are written as JSON, and change another media type of the event to
    `application/json`."""
    attributes: Mapping[str, "AttributeValue | UUID"] = field(default_factory=dict)
    """Attributes to set, as text, or to remove (`None`)."""


@dataclass(frozen=True)
class Output(Change):
    """One event to be delivered."""

    to: Sequence[str] = ()
    """Names of destinations; without any, every destination of the subscription."""
    delay_ms: int | None = None
    """Milliseconds after which receivers see the event."""


def written(data: Any) -> bytes:
    """Data as bytes."""
    if isinstance(data, bytes):
        return data
    return jsontext.write(data)


def encoded(change: Change, media_type: str | None) -> Change:
    """A change with its data as bytes and its attributes as text. `media_type` is the event's.

    A value of the wrong type must raise here, since it would crash the interpreter later.
    """
    attributes = {text(name): attribute(name, one) for name, one in change.attributes.items()}
    data = change.data
    if data is SAME or isinstance(data, bytes | bytearray | memoryview):
        return Change(data if data is SAME else bytes(data), attributes)
    media_type = attributes.get("datacontenttype", media_type)
    if media_type is not None and not JSON_TYPE.match(media_type):
        if isinstance(data, str):
            return Change(data.encode(), attributes)
        attributes.setdefault("datacontenttype", "application/json")
    return Change(written(data), attributes)


def encoded_output(output: Output, media_type: str | None) -> Output:
    """As `encoded`, for an output."""
    change = encoded(output, media_type)
    delay_ms = None if output.delay_ms is None else math.ceil(output.delay_ms)
    if delay_ms is not None and not 0 <= delay_ms < 1 << 64:
        raise ValueError(f"delay_ms must be a number from 0 on, but is {output.delay_ms}")
    return Output(change.data, change.attributes, destinations(output.to), delay_ms)


def destinations(names: Iterable[str]) -> list[str]:
    if isinstance(names, str):
        raise TypeError("the destinations must be a list, but are a string")
    return [text(name) for name in names]


def attribute(name: str, value: object) -> str | None:
    if value is None:
        return None
    if isinstance(value, bool):
        return str(value).lower()
    if isinstance(value, str | int | float):
        return text(value)
    if (usual := jsontext.usual_text(value)) is not None:
        return usual
    raise TypeError(f"the attribute {name} must be a string, number, bool, datetime or None")


def text(value: object) -> str:
    """A value as a string without lone surrogates."""
    return (value if isinstance(value, str) else str(value)).encode(errors="replace").decode()
