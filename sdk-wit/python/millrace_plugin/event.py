"""What a plugin sees of an event."""

from datetime import datetime, timezone
from functools import cached_property
from typing import TYPE_CHECKING, Any, Protocol

from . import jsontext
from .document import Document, splice
from .failure import Reject

if TYPE_CHECKING:
    from .plugin import Wishes


class Handed(Protocol):
    """An event as the broker hands it over: attributes in the order of the wishes."""

    attributes: list[str | None]
    accepted_at_ms: int
    body: bytes | None


class Attributes(dict[str, str | None]):
    """The attributes that the plugin wishes for; `None` where the event has no such attribute."""

    def __missing__(self, name: str) -> None:
        raise LookupError(f"the plugin does not wish for the attribute {name!r}")


class Event:
    """One event, reduced to what the plugin wishes for."""

    def __init__(self, wishes: "Wishes", handed: Handed) -> None:
        self._wishes, self._handed = wishes, handed
        if wishes.attributes:
            self.attributes = Attributes(zip(wishes.attributes, handed.attributes))

    @cached_property
    def attributes(self) -> Attributes:
        """The attributes that the plugin wishes for. Without any, they are rarely needed."""
        return Attributes()

    @property
    def accepted_at(self) -> datetime:
        """When the broker took the event in."""
        return datetime.fromtimestamp(self._handed.accepted_at_ms / 1000, timezone.utc)

    @property
    def body(self) -> bytes | None:
        """The data as bytes, if the event has any."""
        if not self._wishes.body:
            raise LookupError("the plugin does not wish for data: wishes = Wishes(body=True)")
        return self._handed.body

    def text(self) -> str:
        """The data as text. Rejects an event without data (`no_data`)."""
        if self.body is None:
            raise Reject("no_data", "the event carries no data", "/data")
        return self.body.decode()

    def json(self) -> Any:
        """The data, read as JSON. Rejects other data (`invalid_data`)."""
        try:
            return jsontext.parse(self.text())
        except ValueError as error:
            raise Reject("invalid_data", str(error), "/data") from error

    def document(self) -> Document:
        """A copy of the data, checked like `json`, to read and edit without parsing all of it."""
        body = self.body
        if body is not None and splice.is_valid(body):
            return Document(body)

        # The parser says what is wrong, except that it accepts these numbers.
        self.json()
        raise Reject("invalid_data", "JSON has no NaN or Infinity", "/data")

    def object(self) -> dict[str, Any]:
        """The same for data that has to be an object."""
        data = self.json()
        if isinstance(data, dict):
            return data
        raise Reject("invalid_data", "the data is not a JSON object", "/data")
