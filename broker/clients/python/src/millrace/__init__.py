"""Producers and workers for the Millrace event broker. Start with `Client`."""

from ._client import Client, Queue, Topic
from ._errors import (
    AuthError,
    BadAddress,
    BufferFull,
    CertificateError,
    Closed,
    EarlierEventFailed,
    Error,
    HandlersStuck,
    LeaseLost,
    NotFound,
    OutcomeUnknown,
    QueueFull,
    RateLimited,
    Refused,
    TooLarge,
    Unavailable,
)
from ._events import Accepted, EventOptions, Message
from ._handlers import Reject, Retry
from ._runtime import Future
from ._worker import Worker

__all__ = [
    "Accepted",
    "AuthError",
    "BadAddress",
    "BufferFull",
    "CertificateError",
    "Client",
    "Closed",
    "EarlierEventFailed",
    "Error",
    "EventOptions",
    "Future",
    "HandlersStuck",
    "LeaseLost",
    "Message",
    "NotFound",
    "OutcomeUnknown",
    "Queue",
    "QueueFull",
    "RateLimited",
    "Refused",
    "Reject",
    "Retry",
    "TooLarge",
    "Topic",
    "Unavailable",
    "Worker",
]
