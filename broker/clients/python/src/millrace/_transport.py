"""Requests to the nodes of a broker: failover, timeouts, retries and optional features."""

import asyncio
import random
import re
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

from . import _errors as errors
from ._addresses import Address
from ._connections import USER_AGENT, Connections, Progress, Request
from ._errors import AuthError, BadAddress, CertificateError, Error, Unavailable
from ._http import RawResponse
from ._json import Decoder, decode
from ._log import warn_of
from ._loop import monotonic, within
from ._nodes import Nodes
from ._tls import Tls

FEATURE_RETRY_SECONDS = 300
CONCURRENT_REQUESTS = 32


@dataclass(frozen=True, repr=False)
class Settings:
    addresses: Sequence[Address]
    token: str | Callable[[], str] | None
    account: str | None
    tls: Tls | None
    timeout: float
    request_timeout: float
    buffer_bytes: int
    follow_leader: bool
    decoder: Decoder | None


class Contact:
    """Whether a broker has answered. From then on, a foreign response is a proxy's in an outage."""

    has_answered = False

    def judge(self, error: Error) -> Error:
        if self.has_answered and isinstance(error, BadAddress) and error._outage:
            error._outage._url = error._url
            return error._outage
        return error


@dataclass(slots=True)
class Response:
    url: str
    content: bytes
    body: Any
    request_id: str | None
    retry_after: float
    error: Error | None
    leader: str
    queue_kind: str
    contact: "Contact"

    def checked(self) -> Any:
        if self.error:
            raise self.error
        return self.body

    def field(self, name: str) -> Any:
        """A member that every successful response of this route has."""
        if not isinstance(self.checked(), dict) or name not in self.body:
            raise self.contact.judge(_foreign_success(self.url))
        self.contact.has_answered = True
        return self.body[name]


class Transport:
    """Lives on the I/O thread."""

    def __init__(self, settings: Settings) -> None:
        self.settings = settings
        self._connections = [Connections(it, settings.tls) for it in settings.addresses]
        self._headers = {"user-agent": USER_AGENT}
        if settings.account:
            self._headers["millrace-account"] = settings.account
        self._turns = asyncio.Semaphore(CONCURRENT_REQUESTS)
        self._nodes = Nodes(len(settings.addresses), settings.follow_leader)
        self._lookups: set[asyncio.Task[None]] = set()
        self._dropped: dict[str, float] = {}
        self._contact = Contact()

    def close(self) -> None:
        for connections in self._connections:
            connections.close()

    def supports(self, feature: str) -> bool:
        return self._dropped.get(feature, 0) <= monotonic()

    def drop_if_unsupported(self, feature: str, error: Error) -> bool:
        """Stops using a feature for a while if the error is that of an older broker."""
        if error.code not in ("unknown_field", "unknown_parameter", "not_found", "upgrade_first"):
            return False
        self._dropped[feature] = monotonic() + FEATURE_RETRY_SECONDS
        return True

    async def attempt(
        self,
        method: str,
        path: str,
        body: bytes | None,
        headers: Mapping[str, str] | None = None,
        *,
        timeout: float | None = None,
        wait: float = 0,
        progress: Progress | None = None,
        is_urgent: bool = False,
        expects_object: bool = True,
    ) -> Response:
        """Sends a request to one node. Raises if there is no response from a broker.

        `wait` is the time that the broker may take on purpose. Such a request, and an urgent one,
        does not queue behind others.
        """
        fields = self._headers | ({"content-type": "application/json"} if body else {})
        fields.update(headers or ())
        limit = timeout or self.settings.request_timeout
        progress = progress or Progress()
        request = Request(method, path, body, fields, limit, wait, progress, expects_object)
        if is_urgent or wait:
            return await self._authenticate(request)
        async with self._turns:
            return await self._authenticate(request)

    async def _authenticate(self, request: Request) -> Response:
        """Tries once more if the token or a certificate was refused, and has been renewed."""
        tls, token = self.settings.tls, await self._token(request.timeout)
        context = tls and tls.context()

        def is_renewed() -> bool:
            return tls is not None and tls.context(look_now=True) is not context

        try:
            response = await self._send(request, token)
        except CertificateError:
            if not is_renewed():
                raise
        else:
            if not (response.error and response.error.status == 401):
                return response
            refused, token = token, await self._token(request.timeout)
            if not is_renewed() and token == refused:
                return response
        return await self._send(request, token)

    async def _token(self, timeout: float) -> str | None:
        token = self.settings.token
        if callable(token):
            try:
                token = await within(timeout, asyncio.to_thread(token))
            except Exception as cause:  # noqa: BLE001 - its text could contain the token
                error = AuthError(f"getting the token failed with {type(cause).__name__}")
                error._transient = True
                raise error from None
            # A file that is rewritten in place is empty for a moment.
            if isinstance(token, str) and not token.strip():
                error = AuthError("the token is empty; check its file or function")
                error._transient = True
                raise error
        if token is not None and not (isinstance(token, str) and re.match(r"\s*[!-~]+\s*$", token)):
            raise AuthError("a token must be a string of visible ASCII characters")
        return token and token.strip()

    async def _send(self, request: Request, token: str | None) -> Response:
        path, headers = request.path, request.headers
        if token:
            headers["authorization"] = f"Bearer {token}"
        untried = self._nodes.tries(path)
        while True:
            node = self._nodes.choose(path)
            try:
                response = await self._exchange(node, request)
            except Error as error:
                self._nodes.failed(node)
                # One node with a bad certificate is no reason to give up on the others.
                untried -= 1
                if error._transient or not untried:
                    raise
                warn_of("a request", error)
                continue
            failure = response.error
            if isinstance(failure, Unavailable | BadAddress):
                self._nodes.failed(node)
            elif not failure:
                for unknown in self._nodes.hinted(node, path, response.leader):
                    self._lookups.add(task := asyncio.create_task(self._look_up(unknown, headers)))
                    task.add_done_callback(self._lookups.discard)
            return response

    async def _look_up(self, node: int, sent: Mapping[str, str]) -> None:
        """Asks a URL for its node's number, with the credentials of a request that succeeded."""
        names = ("authorization", "millrace-account", "user-agent")
        headers, timeout = (
            {it: sent[it] for it in names if it in sent},
            self.settings.request_timeout,
        )
        request = Request("GET", "/v1/me", None, headers, timeout, 0, Progress())
        with suppress(Error):
            self._nodes.identified(node, (await self._exchange(node, request)).field("node"))

    async def _exchange(self, node: int, request: Request) -> Response:
        connections = self._connections[node]
        try:
            raw = await connections.send(request)
        except BadAddress as error:
            raise self._contact.judge(error) from None
        return _read(connections.url, request, raw, self._contact)


def _foreign_success(url: str) -> BadAddress:
    detail = f"{url} does not respond as a Millrace broker; check the URL"
    return errors.foreign(detail, in_doubt=True)


def _read(url: str, request: Request, raw: RawResponse, contact: Contact) -> Response:
    status, request_id = raw.status, raw.header(b"x-request-id") or None
    after, content = raw.header(b"retry-after"), b"".join(raw.pieces)
    retry_after = float(after) if after.isdecimal() else 0.0
    body: Any = content or None
    if body and "json" in raw.header(b"content-type"):
        with suppress(ValueError):
            body = decode(body)
    error = None
    if status >= 400 and isinstance(body, dict) and isinstance(body.get("code"), str):
        error = errors.from_problem(body | {"status": status}, request_id, retry_after)
    elif status >= 400 and request.method == "HEAD":
        detail = "a response to HEAD has no details; use GET to see them"
        problem = {"code": f"http_{status}", "status": status, "detail": detail}
        error = errors.from_problem(problem, request_id, retry_after)
    elif status >= 500 or status in (401, 403, 408, 413, 429):
        problem = {"code": f"http_{status}", "status": status, "detail": f"a proxy at {url} failed"}
        error = errors.from_problem(problem, request_id, retry_after)
        # Only the broker's own 503 promises that nothing has happened.
        error._in_doubt = status >= 500
    elif status == 407:
        detail = f"the proxy for {url} answers 407; check the credentials in MILLRACE_PROXY"
        error = BadAddress(detail, status=status)
    elif status >= 300 and status != 304:
        detail = f"{url} answers {status}, and not as a Millrace broker; check the URL"
        error = errors.foreign(detail, status)
    elif request.expects_object and not isinstance(body, dict):
        error = _foreign_success(url)

    if request_id and isinstance(body, dict) and (not error or error.code == body.get("code")):
        contact.has_answered = True
    if error:
        error._url = url
        error = contact.judge(error)

    leader = raw.header(b"millrace-leader")
    kind = raw.header(b"millrace-queue-kind")
    return Response(url, content, body, request_id, retry_after, error, leader, kind, contact)


def backoff(failures: int) -> float:
    """The pause after so many failures in a row: from 50 ms up to 2 s, with jitter."""
    return min(0.025 * 2.0 ** min(failures, 7), 2) * random.uniform(0.5, 1)


class Retries:
    """The attempts of one request. None starts after the deadline."""

    def __init__(self, subject: str, seconds: float, *, has_effect: bool = True) -> None:
        """`subject` names the request in the log."""
        self._subject, self.progress = subject, Progress()
        self._deadline = monotonic() + seconds
        self._has_effect = has_effect
        self._failures = 0
        self.in_doubt = False

    async def after(self, error: Error) -> None:
        """Logs the failure. Waits until the next attempt is due, or raises the final error."""
        warn_of(self._subject, error)
        self.in_doubt |= error._in_doubt and self._has_effect
        self._failures += 1
        pause = max(backoff(self._failures), error._asked_pause)
        if error._transient and monotonic() + pause < self._deadline:
            await asyncio.sleep(pause)
            # A suspended process may wake up after the broker has forgotten the request.
            if monotonic() < self._deadline:
                return
        raise errors.unknown(error) if self.in_doubt else error
