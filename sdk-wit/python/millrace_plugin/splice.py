"""Reads and edits JSON text by path, for tests in CPython.

The sandbox has the same functions in Rust, as `splice.wasm`; `javascript/native/paths` documents
them. A path is a JSON array of names and indexes. Only `is_valid` takes text that may be invalid.
"""

import json
import re
from collections.abc import Iterator, Sequence
from typing import NamedTuple

Step = str | int
Span = tuple[int, int]

WHITESPACE = b" \t\n\r"
SPACE = rb"[ \t\n\r]*+"
STRING = rb'"(?:[^"\\\x00-\x1f]++|\\["\\/bfnrt]|\\u[0-9a-fA-F]{4})*+"'
NUMBER = rb"-?(?:0|[1-9][0-9]*)(?:\.[0-9]+)?(?:[eE][+-]?[0-9]+)?"

LEAF = re.compile(rb"%s|%s|true|false|null|\{%s\}|\[%s\]" % (STRING, NUMBER, SPACE, SPACE))
NAME = re.compile(rb"(%s)%s:%s" % (STRING, SPACE, SPACE))
PUNCTUATION = re.compile(rb"%s([][{},])%s" % (SPACE, SPACE))

CLOSERS = {b"{": b"}", b"[": b"]"}


class Entry(NamedTuple):
    """A member of an object, or an element of an array."""

    start: int
    key: Step
    value: Span
    next: int | None
    """The start of the following entry."""


class Selection(NamedTuple):
    """What a step finds in a container."""

    entry: Entry | None
    duplicates: list[Span]
    """The earlier members with the same name, each with its comma."""
    others_end: int
    """The end of the last entry that the step does not match, or else of the opening bracket."""
    length: int


def is_valid(text: bytes) -> bool:
    start, end = _root(text)
    try:
        text.decode()
        return _value_end(text, start) == end
    except ValueError:
        return False


def find(text: bytes, path: bytes) -> bytes | None:
    start, end = _root(text)
    for step in json.loads(path):
        selection = _select(text, start, step)
        if selection is None or selection.entry is None:
            return None
        start, end = selection.entry.value
    return text[start:end]


def put(text: bytes, path: bytes, value: bytes) -> bytes | None:
    steps = json.loads(path)
    cuts: list[Span] = []
    target = _root(text)

    for depth, step in enumerate(steps):
        selection = _select(text, target[0], step)
        if selection is None:
            return None
        cuts += selection.duplicates
        if selection.entry is not None:
            target = selection.entry.value
            continue

        parents = steps[depth + 1 :]
        if not _can_append(step, selection.length):
            return None
        if not all(_can_append(parent, 0) for parent in parents):
            return None

        comma = b"," if selection.length > 0 else b""
        addition = comma + _nested([step, *parents], value)[1:-1]
        return _splice(text, cuts, (selection.others_end, selection.others_end), addition)

    return _splice(text, cuts, target, value)


def remove(text: bytes, path: bytes) -> bytes:
    cuts: list[Span] = []
    parent, _ = _root(text)
    target = (len(text), len(text))

    for step in json.loads(path):
        selection = _select(text, parent, step)
        if selection is None or selection.entry is None:
            target = (len(text), len(text))
            break
        cuts += selection.duplicates

        # An entry takes the comma after it along, and the last one that before it.
        start, _, (parent, end), following = selection.entry
        target = (selection.others_end, end) if following is None else (start, following)

    return _splice(text, [cut for cut in cuts if cut[1] <= target[0]], target, b"")


def _root(text: bytes) -> Span:
    return len(text) - len(text.lstrip(WHITESPACE)), len(text.rstrip(WHITESPACE))


def _can_append(step: Step, length: int) -> bool:
    return isinstance(step, str) or step == length


def _nested(steps: Sequence[Step], value: bytes) -> bytes:
    for step in reversed(steps):
        if isinstance(step, str):
            name = json.dumps(step, ensure_ascii=False).encode(errors="backslashreplace")
            value = b"{%s:%s}" % (name, value)
        else:
            value = b"[%s]" % value
    return value


def _splice(text: bytes, cuts: Sequence[Span], target: Span, replacement: bytes) -> bytes:
    pieces = []
    copied = 0
    for start, end in cuts:
        pieces.append(text[copied:start])
        copied = end
    return b"".join([*pieces, text[copied : target[0]], replacement, text[target[1] :]])


def _select(text: bytes, start: int, step: Step) -> Selection | None:
    """Applies a step to the value at `start`. Returns `None` if its type does not suit the step."""
    if not text.startswith(b"{" if isinstance(step, str) else b"[", start):
        return None

    entries = list(_entries(text, start))
    if isinstance(step, int) and step < 0:
        step += len(entries)

    matches = [entry for entry in entries if entry.key == step]
    duplicates = [(entry.start, entry.next) for entry in matches[:-1] if entry.next]
    others_end = max((entry.value[1] for entry in entries if entry.key != step), default=start + 1)
    return Selection(matches[-1] if matches else None, duplicates, others_end, len(entries))


def _entries(text: bytes, container: int) -> Iterator[Entry]:
    if LEAF.match(text, container):
        return

    start: int | None = _expect(PUNCTUATION, text, container).end()
    index = 0
    while start is not None:
        name = NAME.match(text, start)
        value_start = name.end() if name else start
        value_end = _value_end(text, value_start)

        separator = _expect(PUNCTUATION, text, value_end)
        following = separator.end() if separator[1] == b"," else None
        key = json.loads(name[1].decode()) if name else index
        yield Entry(start, key, (value_start, value_end), following)
        start = following
        index += 1


def _value_end(text: bytes, at: int) -> int:
    """Skips a value of any depth, without recursion. Raises `ValueError` if it is invalid."""
    closers: list[bytes] = []
    while True:
        if closers and closers[-1] == b"}":
            at = _expect(NAME, text, at).end()

        leaf = LEAF.match(text, at)
        if leaf is None:
            opening = _expect(PUNCTUATION, text, at)
            if opening[1] not in CLOSERS:
                raise ValueError(f"no value at {at}")
            closers.append(CLOSERS[opening[1]])
            at = opening.end()
            continue

        # Close containers until one has another entry.
        at = leaf.end()
        while closers and (separator := _expect(PUNCTUATION, text, at))[1] != b",":
            if separator[1] != closers.pop():
                raise ValueError(f"wrong bracket at {at}")
            at = separator.end(1)
        if not closers:
            return at
        at = separator.end()


def _expect(pattern: re.Pattern[bytes], text: bytes, at: int) -> re.Match[bytes]:
    match = pattern.match(text, at)
    if match is None:
        raise ValueError(f"invalid JSON at {at}")
    return match
