"""Compares `Document` with parsing the whole text, on generated data and edits.

It needs no `unittest`, so that the build of a plugin can run it in the sandbox's interpreter.
"""

import json
from contextlib import suppress
from copy import deepcopy
from random import Random
from typing import Any

from millrace_plugin import Document, Reject, jsontext
from millrace_plugin import document as implementation

NAMES = ["a", "b", "0", "", "a.b", "a/b", 'q"\\', "é😀", "\n", "\ud800", "a long member name"]
SCALARS = ["0", "-0", "19.90", "1E+400", "12345678901234567890", "true", "false", "null"]
SPACES = ["", "", "", " ", "\n\t", "\r "]
DAMAGE = b'{}[]",:\\ \x00\x1f\x0c\xff\xc30-+.eux'

MISSING = object()


def string_text(random: Random, value: str) -> str:
    """Spells a string in one of several ways."""
    if random.random() < 0.2:
        units = value.encode("utf-16-be", "surrogatepass").hex(" ", 2).split()
        return '"' + "".join(f"\\u{unit.upper()}" for unit in units) + '"'
    return json.dumps(value, ensure_ascii=random.random() < 0.5).replace("/", "\\/")


def value_text(random: Random, depth: int) -> str:
    """Generates JSON with white space and duplicate names."""
    kind = random.choice("{{[" if depth == 3 else "{{[s0" if depth > 0 else "s0")
    count = random.randrange(5)
    if kind == "{":
        names = [padded(random, string_text(random, random.choice(NAMES))) for _ in range(count)]
        members = [f"{name}:{value_text(random, depth - 1)}" for name in names]
        text = "{" + padded(random, ",".join(members)) + "}"
    elif kind == "[":
        elements = [value_text(random, depth - 1) for _ in range(count)]
        text = "[" + padded(random, ",".join(elements)) + "]"
    else:
        text = string_text(random, random.choice(NAMES)) if kind == "s" else random.choice(SCALARS)
    return padded(random, text)


def padded(random: Random, text: str) -> str:
    return random.choice(SPACES) + text + random.choice(SPACES)


def random_path(random: Random, value: Any) -> list[str | int]:
    """Mostly follows `value`."""
    path: list[str | int] = []
    for _ in range(random.randint(1, 3)):
        steps: list[str | int] = [*NAMES, 0, 0, 1, -1]
        if isinstance(value, dict) and value and random.random() < 0.8:
            steps = list(value)
        elif isinstance(value, list):
            steps = list(range(-len(value) - 1, len(value) + 2))
        path.append(random.choice(steps))
        value = parsed_get(value, path[-1:])
    return path


def suits(value: Any, step: str | int) -> bool:
    return isinstance(value, dict if isinstance(step, str) else list)


def parsed_get(value: Any, path: list[str | int]) -> Any:
    for step in path:
        try:
            value = value[step] if suits(value, step) else MISSING
        except LookupError:
            return MISSING
    return value


def parsed_set(parent: Any, path: list[str | int], value: Any) -> Any:
    """Returns the edited `parent`. Raises `LookupError` if the path does not suit it."""
    if not path:
        return value

    step = path[0]
    if parent is MISSING:
        parent = {} if isinstance(step, str) else []
    if not suits(parent, step):
        raise LookupError(step)

    child = parsed_set(parsed_get(parent, [step]), path[1:], value)
    if step == len(parent):
        parent.append(child)
    else:
        parent[step] = child
    return parent


def edit(random: Random, document: Document, parsed: Any) -> Any:
    """Makes the same edit in both, and returns the edited `parsed`."""
    path = random_path(random, parsed)
    old_value = parsed_get(parsed, path)
    assert document.get(path, MISSING) == old_value, path
    assert document.has(path) == (old_value is not MISSING), path

    if random.random() < 0.5:
        document.remove(path)
        if old_value is not MISSING:
            del parsed_get(parsed, path[:-1])[path[-1]]
        return parsed

    value = jsontext.parse(value_text(random, 1))
    try:
        edited = parsed_set(deepcopy(parsed), path, value)
    except LookupError:
        with suppress(Reject):
            document.set(path, value)
            raise AssertionError(f"{path} was set") from None
        return parsed
    document.set(path, value)
    return edited


def is_json(text: bytes) -> bool:
    try:
        json.loads(text.decode())
    except ValueError:
        return False
    return True


def check(seed: int) -> list[bytes]:
    """Checks one document, and returns its text after each edit."""
    random = Random(seed)
    text = value_text(random, 3).encode(errors="backslashreplace")

    for _ in range(5):
        at = random.randrange(len(text))
        addition = bytes(random.choices(DAMAGE, k=random.randrange(2)))
        damaged = text[:at] + addition + text[at + random.randrange(2) :]
        assert implementation.splice.is_valid(damaged) == is_json(damaged), damaged

    assert implementation.splice.is_valid(text), text
    document = Document(text)
    parsed = json.loads(text)
    texts = []
    for _ in range(5):
        parsed = edit(random, document, parsed)
        texts.append(jsontext.write(document))
        assert json.loads(texts[-1]) == parsed, (text, texts)
    return texts
