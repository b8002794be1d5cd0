"""Events as producers write them and consumers read them."""

import base64
import re
import threading
import uuid
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime, timedelta, timezone
from typing import Any, TypedDict

from ._transport import decode


class EventOptions(TypedDict, total=False):
    """The attributes of an event, as keyword arguments of `publish` and `send`."""

    id: str | None
    """By default a random UUID."""
    type: str | None
    """By default `millrace.message`."""
    source: str | None
    """By default `/millrace/client`."""
    subject: str | None
    key: str | None
    """The `partitionkey`. Events with one key are stored in the order of the calls."""
    delay: float | None
    """Seconds until delivery, by this machine's clock. Even 0 overrides the queue's."""
    content_type: str | None
    """By default text for `str`, `application/octet-stream` for `bytes`, and otherwise JSON."""
    traceparent: str | None
    """By default that of OpenTelemetry's current trace, if there is one."""
    tracestate: str | None
    extensions: Mapping[str, str | int | bool] | None
    """Further attributes, such as `priority` or `deduplicationid`."""


_RENAMED = {"key": "partitionkey", "content_type": "datacontenttype"}
_OWN = {"specversion", "id", "type", "source", "subject", "datacontenttype", "data", "data_base64"}


def build_event(data: object, options: EventOptions) -> dict[str, Any]:
    """The CloudEvent in its JSON form. The broker checks the values."""
    if wrong := options.keys() - EventOptions.__optional_keys__:
        raise TypeError(f"unexpected keyword arguments {sorted(wrong)}; use `extensions`")
    extensions = options.get("extensions") or {}
    if wrong := extensions.keys() & _OWN:
        raise ValueError(f"{sorted(wrong)} cannot be extensions")
    now = datetime.now(timezone.utc)
    event: dict[str, Any] = {
        "specversion": "1.0",
        "id": str(uuid.uuid4()),
        "type": "millrace.message",
        "source": "/millrace/client",
        "time": now.isoformat(timespec="milliseconds"),
    }
    if isinstance(data, bytes | bytearray | memoryview):
        event["datacontenttype"] = "application/octet-stream"
        event["data_base64"] = base64.b64encode(data).decode()
    elif data is not None:
        is_text = isinstance(data, str)
        event["datacontenttype"] = "text/plain; charset=utf-8" if is_text else "application/json"
        event["data"] = data
    event.update(extensions)
    for name, value in options.items():
        if value is not None and name not in ("delay", "extensions"):
            event[_RENAMED.get(name, name)] = value
    if (delay := options.get("delay")) is not None:
        event["deliverat"] = (now + timedelta(seconds=delay)).isoformat(timespec="milliseconds")
    return event


def key_of(event: Mapping[str, Any]) -> str | None:
    key = event.get("partitionkey")
    return None if key is None else str(key)


@dataclass(frozen=True)
class Accepted:
    """The broker has stored the event."""

    id: str
    sequence: int
    """The event's number in its topic or queue."""
    deliveries: int | None
    """The number of messages that a topic made of it. None for a queue."""
    duplicate: bool
    """Whether deduplication recognized it. The numbers are then those of the original."""


def _data_of(event: Mapping[str, Any]) -> Any:
    if "data_base64" not in event:
        return event.get("data")
    data = base64.b64decode(event["data_base64"])
    # A producer may pass JSON as bytes. The broker does not check those, so they may stay bytes.
    if re.match(r"[^;]*[/+]json\s*(;|$)", event.get("datacontenttype") or "", re.IGNORECASE):
        with suppress(ValueError, RecursionError):
            return decode(data)
    return data


class Message:
    """A leased message."""

    def __init__(self, received: Mapping[str, Any]) -> None:
        event = received["event"]
        self.event: Mapping[str, Any] = event
        """The whole CloudEvent in its JSON form, with all extensions."""
        self.data: Any = _data_of(event)
        """Parsed JSON, `str`, `bytes` or None."""
        self.id: str = event["id"]
        self.type: str = event["type"]
        self.source: str = event["source"]
        self.subject: str | None = event.get("subject")
        self.key = key_of(event)
        self.content_type: str | None = event.get("datacontenttype")
        self.traceparent: str | None = event.get("traceparent")
        self.tracestate: str | None = event.get("tracestate")
        self.receipt: str = received["receipt"]
        self.sequence: int = received["sequence"]
        self.receive_count: int = received["receive_count"]
        """The number of this attempt, from 1."""
        self.dead_letter: Mapping[str, Any] | None = received.get("dead_letter")
        """The origin of a dead letter, with `queue`, `reason` and `detail`."""
        self.cancelled = threading.Event()
        """Set when the handler should stop. The worker then ignores its outcome."""

    def __repr__(self) -> str:
        return f"Message(id={self.id!r}, type={self.type!r}, sequence={self.sequence})"
