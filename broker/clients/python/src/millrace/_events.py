"""Events as producers write them and consumers read them."""

import base64
import threading
import uuid
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime, timedelta, timezone
from typing import TYPE_CHECKING, Any, TypedDict

from . import _json
from ._options import to_seconds, unknown_option

if TYPE_CHECKING:
    from typing_extensions import Unpack


class EventOptions(TypedDict, total=False):
    """The attributes of an event, as keyword arguments of `publish` and `send`."""

    id: str | uuid.UUID | None
    """By default a random UUID."""
    type: str | None
    """By default `millrace.message`."""
    source: str | None
    """By default `/millrace/client`."""
    subject: str | uuid.UUID | None
    key: str | uuid.UUID | None
    """The `partitionkey`. Events with one key are stored in the order of the calls."""
    delay: float | timedelta | None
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


def build_event(
    data: object, options: EventOptions, encoder: _json.Encoder | None = None
) -> tuple[dict[str, Any], bytes | None]:
    """The CloudEvent without `data`, and the JSON text of that. The broker checks the values."""
    for name in options.keys() - EventOptions.__optional_keys__:
        raise unknown_option(name, EventOptions.__optional_keys__, "use `extensions`")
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
    text, is_json = None, _json.is_media_type(options.get("content_type"))
    if isinstance(data, bytes | bytearray | memoryview):
        event["datacontenttype"] = "application/octet-stream"
        if is_json and _json.is_valid(content := bytes(data)):
            text = content
        else:
            event["data_base64"] = base64.b64encode(data).decode()
    elif isinstance(data, str):
        event["datacontenttype"] = "text/plain; charset=utf-8"
        is_document = is_json and data.lstrip().startswith(("{", "["))
        is_encoded = is_document and _json.is_valid(data.encode())
        text = data.encode() if is_encoded else _json.encode(data)
    elif data is not None:
        event["datacontenttype"] = "application/json"
        text = _json.encode_with(encoder, data)
    event.update(extensions)
    for name, value in options.items():
        if value is not None and name not in ("delay", "extensions"):
            event[_RENAMED.get(name, name)] = value
    # An attribute's integer has 32 bits, and the ids of a database often have more.
    if isinstance(key := event.get("partitionkey"), int) and not -(2**31) <= key < 2**31:
        event["partitionkey"] = str(key)
    if (delay := options.get("delay")) is not None:
        due = now + timedelta(seconds=to_seconds(delay))
        event["deliverat"] = due.isoformat(timespec="milliseconds")
    return event, text


def encode_event(event: Mapping[str, Any], data: bytes | None) -> bytes:
    attributes = _json.encode(event)
    return attributes if data is None else b'%b,"data":%b}' % (attributes[:-1], data)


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
    if _json.is_media_type(event.get("datacontenttype")):
        with suppress(ValueError, RecursionError):
            return _json.decode(data)
    return data


class _Cancellation(threading.Event):
    """`if message.cancelled:` would always be true for a plain event."""

    def __bool__(self) -> bool:
        return self.is_set()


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
        self.cancelled: threading.Event = _Cancellation()
        """Set when the handler should stop. The worker then ignores its outcome."""

    @classmethod
    def of(
        cls, data: object = None, *, receive_count: int = 1, **options: "Unpack[EventOptions]"
    ) -> "Message":
        """The message that `send(data, **options)` would deliver, for a test of a handler."""
        event = _json.decode(encode_event(*build_event(data, options)))
        return cls({"event": event, "receipt": "", "sequence": 1, "receive_count": receive_count})

    def _decode_with(self, decoder: _json.Decoder, exact: Mapping[str, Any]) -> None:
        """Leaves JSON data to its first use, so that an error fails only this message."""
        if isinstance(self.data, bytes) or not _json.is_media_type(self.content_type or "/json"):
            return
        if "data_base64" in exact:
            text = base64.b64decode(exact["data_base64"]).decode(errors="replace")
        elif "data" in exact:
            text = _json.verbatim(exact["data"])
        else:
            return
        del self.data
        self._undecoded = (decoder, text)

    if not TYPE_CHECKING:  # Type checkers would accept any attribute.

        def __getattr__(self, name: str) -> Any:
            if name != "data":
                raise AttributeError(f"'Message' object has no attribute {name!r}")
            decoder, text = self._undecoded
            self.data = decoder(text)
            return self.data

    def __getstate__(self) -> dict[str, Any]:
        state = {name: it for name, it in vars(self).items() if name != "_undecoded"}
        return state | {"data": self.data, "cancelled": self.cancelled.is_set()}

    def __setstate__(self, state: Mapping[str, Any]) -> None:
        """A copy does not learn of a later cancellation."""
        vars(self).update(state, cancelled=_Cancellation())
        if state["cancelled"]:
            self.cancelled.set()

    def __copy__(self) -> "Message":
        copy = object.__new__(type(self))
        vars(copy).update(vars(self))
        return copy

    def __repr__(self) -> str:
        return f"Message(id={self.id!r}, type={self.type!r}, sequence={self.sequence})"
