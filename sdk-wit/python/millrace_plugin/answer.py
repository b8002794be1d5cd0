"""What plugins answer that change events."""

import math
import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import date, time
from decimal import Decimal
from typing import TYPE_CHECKING, Any

from . import jsontext
from .document import Document

if TYPE_CHECKING:
    from uuid import UUID

SAME: Any = object()
"""In place of data: the event keeps its own."""

AttributeValue = str | int | float | bool | date | time | Decimal | None

EncodedChange = tuple[bytes | None, dict[str, str | None]]
"""New data or `None`, and attributes. Tuples cost each event much less than dataclasses."""

EncodedOutput = tuple[list[str], EncodedChange, int | None]
"""Destinations, change and delay."""

USUAL_MEDIA_TYPES = (None, "application/json")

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

    def __init__(
        self,
        data: Any = SAME,
        attributes: Mapping[str, "AttributeValue | UUID"] | None = None,
        to: Sequence[str] = (),
        delay_ms: int | None = None,
    ) -> None:
        # The generated method of a frozen dataclass makes a slow call for each field.
        fields = self.__dict__
        fields["data"] = data
        fields["attributes"] = {} if attributes is None else attributes
        fields["to"] = to
        fields["delay_ms"] = delay_ms


def written(data: Any) -> bytes:
    """Data as bytes."""
    if isinstance(data, bytes):
        return data
    return jsontext.write(data)


def encoded(change: Change, media_type: str | None) -> EncodedChange:
    """A change with its data as bytes and its attributes as text. `media_type` is the event's.

    A value of the wrong type must raise here, since it would crash the interpreter later.
    """
    data = change.data
    if type(data) is Document and not change.attributes and media_type in USUAL_MEDIA_TYPES:
        return data._json, {}

    attributes = {text(name): attribute(name, one) for name, one in change.attributes.items()}
    if data is SAME:
        return None, attributes
    if isinstance(data, (bytes, bytearray, memoryview)):
        return bytes(data), attributes

    media_type = attributes.get("datacontenttype", media_type)
    if not (media_type in USUAL_MEDIA_TYPES or JSON_TYPE.match(media_type or "")):
        if isinstance(data, str):
            return data.encode(), attributes
        attributes.setdefault("datacontenttype", "application/json")
    return jsontext.write(data), attributes


def encoded_output(output: Output, media_type: str | None) -> EncodedOutput:
    """As `encoded`, for an output."""
    change = encoded(output, media_type)
    if output.delay_ms is None and output.to == ():
        return [], change, None

    delay_ms = None if output.delay_ms is None else math.ceil(output.delay_ms)
    if delay_ms is not None and not 0 <= delay_ms < 1 << 64:
        raise ValueError(f"delay_ms must be a number from 0 on, but is {output.delay_ms}")
    return destinations(output.to), change, delay_ms


def destinations(names: Iterable[str]) -> list[str]:
    if isinstance(names, str):
        raise TypeError("the destinations must be a list, but are a string")
    return [text(name) for name in names]


def attribute(name: str, value: object) -> str | None:
    if value is None:
        return None
    if isinstance(value, bool):
        return str(value).lower()
    if isinstance(value, (str, int, float)):
        return text(value)
    if (usual := jsontext.usual_text(value)) is not None:
        return usual
    raise TypeError(f"the attribute {name} must be a string, number, bool, datetime or None")


def text(value: object) -> str:
    """A value as a string without lone surrogates."""
    if type(value) is str and value.isascii():
        return value
    return (value if isinstance(value, str) else str(value)).encode(errors="replace").decode()
