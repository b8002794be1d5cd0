"""The errors of the library, and how the broker's problem documents map to them."""

from collections.abc import Mapping, Sequence
from typing import Any


class Error(Exception):
    """The base of all errors. `status` and `request_id` are None if there was no response."""

    code = "error"
    """The broker's error code, or one of the library's."""
    pointer: str | None = None
    """The field, header or parameter that the broker refused, such as `/delay_seconds`."""
    retry_after = 0.0
    """The seconds that the broker asked to wait."""
    _transient = False
    _in_doubt = False
    _url = ""

    def __init__(
        self, detail: str, code: str = "", status: int | None = None, request_id: str | None = None
    ) -> None:
        super().__init__(detail)
        self.code, self.status, self.request_id = code or self.code, status, request_id

    @property
    def _asked_pause(self) -> float:
        """A 503 speaks for one node only, and a full queue may have room at any moment."""
        return 0 if self.status == 503 or self.code == "queue_full" else self.retry_after

    def __str__(self) -> str:
        request = f" (request {self.request_id})" if self.request_id else ""
        return f"{self.code}: {self.args[0]}{request}"


class BadAddress(Error):
    """A URL is invalid, or what answers there is not a Millrace broker."""

    code = "bad_address"
    # What it means instead at an address that is known to be right.
    _outage: "Unavailable | None" = None


class CertificateError(Error):
    """A certificate cannot be read, or the client or the broker does not trust the other's."""

    code = "bad_certificate"


class AuthError(Error):
    """The token is missing or invalid, or lacks a permission."""

    code = "bad_token"


class Unavailable(Error):
    """No node could be reached, or none could serve the request. It had no effect."""

    code = "unreachable"
    _transient = True


class OutcomeUnknown(Error):
    """The request may have taken effect. Repeating it as a new request can make a duplicate."""

    code = "outcome_unknown"


class Refused(Error):
    """The broker refused the request or the event, and `code` says why."""


class NotFound(Refused):
    """The topic, queue or other resource does not exist."""


class TooLarge(Refused):
    """The event or request is too large."""


class QueueFull(Refused):
    """A queue stayed full until the client's timeout."""


class RateLimited(Refused):
    """A rate limit or quota lasts longer than the client's timeout."""


class LeaseLost(Refused):
    """The leases of `receipts` have ended. The other messages of the call were settled."""

    receipts: Sequence[str] = ()


class EarlierEventFailed(Error):
    """The event was not stored, since it would have overtaken a failed event with its key."""

    code = "earlier_event_failed"


class BufferFull(Error):
    """Code on an event loop keeps publishing without awaiting the results."""

    code = "buffer_full"


class HandlersStuck(Error):
    """Handlers that ignore their cancellation occupy the whole worker."""

    code = "handlers_stuck"


class Closed(Error):
    """The client is closed."""

    code = "closed"


def from_problem(problem: Mapping[str, Any], request_id: str | None, retry_after: float) -> Error:
    """The error of a response, or of one event in it."""
    code, status = problem["code"], problem["status"]
    kinds = {401: AuthError, 403: AuthError, 404: NotFound, 413: TooLarge, 429: RateLimited}
    by_code = {"queue_full": QueueFull, "too_many_wrong_tokens": AuthError}
    kind = by_code.get(code) or kinds.get(status) or (Unavailable if status >= 500 else Refused)
    detail = "; ".join(
        it.get("detail", "") + (f" (at {it['pointer']})" if it.get("pointer") else "")
        for it in (problem, *(problem.get("errors") or [])[1:])
    )
    error = kind(detail, code, status, request_id)
    error.pointer, error.retry_after = problem.get("pointer") or None, retry_after
    error._transient = kind is not AuthError and (status in (408, 429) or status >= 500)
    error._in_doubt = status >= 500 and status not in (503, 507)
    return error


def foreign(detail: str, status: int | None = None, *, in_doubt: bool = False) -> BadAddress:
    """The error for a response that is not a broker's. `detail` ends with advice after a `;`."""
    error = BadAddress(detail, status=status)
    error._outage = Unavailable(detail.rpartition(";")[0], status=status)
    error._outage._in_doubt = in_doubt
    return error


def unknown(last: Error) -> OutcomeUnknown:
    """The final error of a request of which an attempt may have taken effect."""
    detail = f"the request may have taken effect; it ended with {last.code}: {last.args[0]}"
    error = OutcomeUnknown(detail, status=last.status, request_id=last.request_id)
    error.__cause__, error._url = last, last._url
    return error


def drop_tracebacks(error: BaseException | None) -> None:
    """Their frames hold a request's bytes, in cycles that only a full collection would free."""
    while error:
        error.__traceback__ = None
        error = error.__cause__ or error.__context__
