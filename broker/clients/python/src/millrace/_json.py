"""JSON for Python's everyday types, with all digits of their numbers."""

import dataclasses
import enum
import json
import math
import re
import secrets
from collections.abc import Callable
from datetime import date, time
from decimal import Decimal
from functools import partial
from typing import Any, NoReturn
from uuid import UUID

Encoder = Callable[[Any], str | bytes]
Decoder = Callable[[str], Any]
# `json` cannot write a number from its digits. It writes a marked string, which loses its quotes.
_MARK = secrets.token_hex(16)
_MARKED = re.compile(f'"{_MARK}([^"]*)"')
_MEDIA_TYPE = re.compile(r"[^;/]*/([^;]*\+)?json\s*(;|$)", re.IGNORECASE)


def _simplify(value: Any) -> object:
    if isinstance(value, Decimal):
        if not value.is_finite():
            raise ValueError(f"JSON has no number {value}")
        return f"{_MARK}{value}"
    if isinstance(value, date | time):
        return value.isoformat()
    if isinstance(value, UUID):
        return str(value)
    if isinstance(value, enum.Enum):
        return value.value
    if not isinstance(value, type):
        if serializer := getattr(value, "__pydantic_serializer__", None):
            # pydantic's dataclasses have aliases and excluded fields too, but no `model_dump`.
            dump = getattr(value, "model_dump", None) or partial(serializer.to_python, value)
            return _restore(*(dump(mode=it, by_alias=True) for it in ("python", "json")))
        if dataclasses.is_dataclass(value):
            return {it.name: getattr(value, it.name) for it in dataclasses.fields(value)}
    name = type(value).__name__
    raise TypeError(f"{name} has no JSON form; convert it, or give the client an `encoder`")


def _restore(original: Any, dumped: Any) -> object:
    """pydantic writes a decimal as a string, and may write NaN as null and a secret as stars."""
    if isinstance(original, dict) and isinstance(dumped, dict) and len(original) == len(dumped):
        return dict(zip(dumped, map(_restore, original.values(), dumped.values()), strict=True))
    is_list = isinstance(original, list | tuple) and isinstance(dumped, list)
    if is_list and len(original) == len(dumped):
        return list(map(_restore, original, dumped))
    if isinstance(original, Decimal) and dumped == str(original):
        return original
    if isinstance(original, float) and not math.isfinite(original) and dumped is None:
        return original
    if hasattr(original, "get_secret_value") and dumped == "**********":
        raise ValueError("a secret field would be sent as stars; exclude it, or serialize it")
    return dumped


_encoder = json.JSONEncoder(
    separators=(",", ":"), ensure_ascii=False, allow_nan=False, default=_simplify
)


def encode(value: object) -> bytes:
    text = _encoder.encode(value)
    return (_MARKED.sub(r"\1", text) if _MARK in text else text).encode()


def encode_with(encoder: Encoder | None, value: object) -> bytes:
    if not encoder:
        return encode(value)
    text = encoder(value)
    content = text.encode() if isinstance(text, str) else text
    # Anything else would spoil the other events of its batch.
    if not (isinstance(content, bytes) and is_valid(content)):
        raise ValueError("the encoder must return JSON text, as str or bytes")
    return content


def decode(text: bytes) -> Any:
    try:
        return json.loads(text)
    except ValueError:
        # Python refuses integers of over 4,300 digits, and one event must not fail a receive.
        return json.loads(text, parse_int=lambda it: int(it) if len(it) < 640 else Decimal(it))


def decode_verbatim(text: bytes) -> Any:
    """A document whose parts `verbatim` turns back into text, with the same digits."""
    return json.loads(text, parse_int=_MARK.__add__, parse_float=_MARK.__add__)


def verbatim(part: object) -> str:
    return _MARKED.sub(r"\1", json.dumps(part, separators=(",", ":")))


def _refuse(constant: str) -> NoReturn:
    raise ValueError(constant)


_validator = json.JSONDecoder(parse_int=len, parse_float=len, parse_constant=_refuse)


def is_valid(text: bytes) -> bool:
    try:
        _validator.decode(text.decode())
    except (ValueError, RecursionError):
        return False
    return True


def is_media_type(content_type: object) -> bool:
    return isinstance(content_type, str) and bool(_MEDIA_TYPE.match(content_type))
