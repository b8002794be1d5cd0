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
from ._future import Future
from ._handlers import BatchHandler, Handler
from ._jobs import Counts
from ._producer import Report
from ._verdicts import Reject, Retry
from ._version import __version__
from ._worker import Worker, run

__all__ = [
    "Accepted",
    "AuthError",
    "BadAddress",
    "BatchHandler",
    "BufferFull",
    "CertificateError",
    "Client",
    "Closed",
    "Counts",
    "EarlierEventFailed",
    "Error",
    "EventOptions",
    "Future",
    "Handler",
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
    "Report",
    "Retry",
    "TooLarge",
    "Topic",
    "Unavailable",
    "Worker",
    "__version__",
    "run",
]
