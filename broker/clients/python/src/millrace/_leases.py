"""The requests that take and settle leases, with their fallbacks for older brokers."""

from collections.abc import Mapping, Sequence
from typing import Any

from ._connections import Progress
from ._errors import Error, Refused, Unavailable
from ._events import Message
from ._json import decode_verbatim, encode
from ._transport import Response, Retries, Transport

# A younger poll is left alone: the broker may be leasing, which a repetition can miss.
POLL_AGE_MIN = 1
RECEIPTS_MAX = 1000
REASON_BYTES = 256
LOST = ("receipt_expired", "receipt_invalid")


def cut(reason: str | None) -> str | None:
    """The broker refuses a longer reason."""
    return reason and reason.encode(errors="replace")[:REASON_BYTES].decode(errors="ignore")


class Leases:
    """The leases of one queue. `timeout` bounds each attempt."""

    def __init__(self, transport: Transport, path: str, timeout: float | None = None) -> None:
        self.path = path
        self._transport = transport
        self._timeout = timeout
        self.kind = ""
        """The queue's kind, once a receive has named it."""
        self.is_reachable: bool | None = None
        """Whether a broker served the latest attempt. None until the first has ended."""

    async def post(
        self,
        verb: str,
        fields: Mapping[str, Any],
        progress: Progress | None = None,
        *,
        is_urgent: bool = False,
    ) -> Response:
        """Makes one attempt. Fields that are None are left out."""
        body = encode({name: value for name, value in fields.items() if value is not None})
        try:
            response = await self._transport.attempt(
                "POST",
                f"{self.path}/{verb}",
                body,
                timeout=self._timeout,
                wait=fields.get("wait_seconds") or 0,
                progress=progress,
                is_urgent=is_urgent,
            )
        except Error:
            self.is_reachable = False
            raise
        self.is_reachable = not response.error or isinstance(response.error, Refused)
        return response

    async def receive(
        self,
        fields: Mapping[str, Any],
        progress: Progress | None = None,
        *,
        is_urgent: bool = False,
    ) -> tuple[list[Message], list[Any]]:
        """Makes one attempt. Returns the messages, and the acks that failed."""
        response = await self.post("receive", fields, progress, is_urgent=is_urgent)
        messages = [Message(it) for it in response.field("messages")]
        self.kind = response.queue_kind
        if messages and (decoder := self._transport.settings.decoder):
            exact = decode_verbatim(response.content)["messages"]
            for message, it in zip(messages, exact, strict=True):
                message._decode_with(decoder, it["event"])
        return messages, response.body.get("failed", [])

    async def count_ready(self) -> int:
        """Makes one attempt. A caller that may not read the queue gets 0."""
        try:
            response = await self._transport.attempt("GET", self.path, None, timeout=self._timeout)
            return int(response.field("counters")["ready"])
        except Error as error:
            if error.status == 403:
                return 0
            self.is_reachable = isinstance(error, Refused)
            raise

    async def settle(
        self, verb: str, receipts: Sequence[str], fields: Mapping[str, Any], retries: Retries
    ) -> dict[str, str]:
        """Repeats the request until each receipt has a result. Returns the codes of lost leases."""
        remaining, lost = list(receipts), {}
        while remaining:
            part = remaining[:RECEIPTS_MAX]
            route, body, feature = self._request(verb, fields, retries.in_doubt)
            try:
                failed = (await self.post(route, {"receipts": part, **body})).field("failed")
                lost.update({it["receipt"]: it["code"] for it in failed if it["code"] in LOST})
                again = [it for it in failed if it["code"] not in LOST]
                remaining[: len(part)] = [it["receipt"] for it in again]
                if again:
                    error = Unavailable("some messages are unavailable", again[0]["code"])
                    error._in_doubt = any(it["code"] == "outcome_unknown" for it in again)
                    raise error
            except Error as error:
                if not (feature and self._transport.drop_if_unsupported(feature, error)):
                    await retries.after(error)
        return lost

    def _request(
        self, verb: str, fields: Mapping[str, Any], in_doubt: bool
    ) -> tuple[str, Mapping[str, Any], str | None]:
        """The route and fields to use now, and the optional feature that they need."""
        supports = self._transport.supports
        if verb == "ack" and in_doubt:
            return verb, {"late": True}, None
        if verb == "release":
            return (verb, {}, verb) if supports(verb) else ("nack", {"delay_seconds": 0}, None)
        if verb == "nack" and fields.get("reason") is not None:
            if supports("reason"):
                return verb, fields, "reason"
            return verb, {**fields, "reason": None}, None
        return verb, fields, None
