"""`Document`: JSON data that is read and edited by path, without parsing all of it."""

import sys
from collections.abc import Sequence
from json.encoder import encode_basestring
from typing import Any, Literal

from . import jsontext
from .failure import Reject

if sys.platform == "wasi":
    # The build links this module from `splice.wasm`.
    import _millrace_splice as splice
else:
    from . import splice

__all__ = ["Document", "JsonType", "Path", "splice"]

Path = Sequence[str | int]
"""A list or tuple of member names and array indexes. A negative index counts from the end."""

JsonType = Literal["object", "array", "string", "number", "boolean", "null"]

TYPES: dict[bytes, JsonType] = {
    b"{": "object",
    b"[": "array",
    b'"': "string",
    b"t": "boolean",
    b"f": "boolean",
    b"n": "null",
}
"""The types other than numbers, by the first byte of a value."""


class Document(jsontext.Unparsed):
    """JSON data from `Event.document`, which an output takes as its `data`.

    Of members with the same name the last one counts. An edit drops the others along its path, and
    keeps all other bytes.
    """

    __slots__ = ()

    def get(self, path: Path, default: Any = None) -> Any:
        """Returns a parsed copy of the value at `path`, or `default` if there is none."""
        value = splice.find(self._json, _encoded(path))
        return default if value is None else jsontext.parse(value.decode())

    def has(self, path: Path) -> bool:
        """Returns whether there is a value at `path`, which may be `null`."""
        return splice.find(self._json, _encoded(path)) is not None

    def type_of(self, path: Path) -> JsonType | None:
        """Returns the JSON type of the value at `path`, or `None` if there is none."""
        value = splice.find(self._json, _encoded(path))
        return None if value is None else TYPES.get(value[:1], "number")

    def set(self, path: Path, value: Any) -> None:
        """Sets the value at `path`, and creates missing parents. An array's length appends to it.

        Rejects the event (`invalid_data`) if a parent has another type than the path needs, or an
        index is out of range.
        """
        value_json = jsontext.write(value)
        if not splice.is_valid(value_json):
            raise ValueError("JSON has no NaN or Infinity")

        edited = splice.put(self._json, _encoded(path), value_json)
        if edited is None:
            raise self._obstacle(path)
        self._json = edited

    def remove(self, path: Path) -> None:
        """Removes the value at `path`, if there is one. Later elements of an array move up."""
        steps = _encoded(path)
        if not path:
            raise ValueError("the path to remove must not be empty")
        self._json = splice.remove(self._json, steps)

    def _obstacle(self, path: Path) -> Reject:
        """Explains why `path` cannot be set."""
        depth = 0
        while self.has(path[: depth + 1]):
            depth += 1

        parent = _pointer(path[:depth])
        found = self.type_of(path[:depth])
        needed = "object" if isinstance(path[depth], str) else "array"
        cause = f"{parent} is of type {found}, not {needed}"
        if found == needed:
            cause = "an index is out of range"
        return Reject("invalid_data", f"cannot set {_pointer(path)}: {cause}", parent)


def _encoded(path: Path) -> bytes:
    """Returns a path as JSON. The general encoder would cost more than the edit."""
    if not isinstance(path, (list, tuple)):
        raise _path_error(path)

    steps = []
    for step in path:
        if isinstance(step, str):
            steps.append(encode_basestring(step))
        elif isinstance(step, int) and not isinstance(step, bool):
            steps.append(int.__repr__(step))
        else:
            raise _path_error(path)
    return f"[{','.join(steps)}]".encode("utf-8", "backslashreplace")


def _path_error(path: object) -> TypeError:
    return TypeError(f'a path is a list of names and indexes, like ["items", 0], not {path!r}')


def _pointer(path: Path) -> str:
    """Returns the JSON Pointer of a path within the event."""
    return "/".join(["/data", *(str(step).replace("~", "~0").replace("/", "~1") for step in path)])
