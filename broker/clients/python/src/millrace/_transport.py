"""Requests to the nodes of a broker: failover, timeouts, retries and optional features."""

import asyncio
import json
import random
import re
import socket
import ssl
import time
import weakref
from collections.abc import Callable, Mapping, Sequence
from contextlib import nullcontext, suppress
from dataclasses import dataclass
from decimal import Decimal
from typing import Any

import httpx

from . import _errors as errors
from ._errors import AuthError, BadAddress, CertificateError, Error, Unavailable
from ._nodes import Nodes

FEATURE_RETRY_SECONDS = 300
# Below the broker's 75 s, so that it never closes a connection under a request.
IDLE_SECONDS = 50
CONCURRENT_REQUESTS = 32
# How long a new connection waits for the broker to accept or refuse the client's certificate.
CERTIFICATE_WAIT_SECONDS = 1


@dataclass(frozen=True, repr=False)
class Settings:
    urls: Sequence[str]
    token: str | Callable[[], str] | None
    account: str | None
    tls: ssl.SSLContext
    has_cert: bool
    timeout: float
    request_timeout: float
    buffer_bytes: int
    follow_leader: bool


def check_urls(urls: Sequence[str]) -> list[str]:
    """The errors do not quote a URL, which could contain a secret."""
    try:
        parsed = [httpx.URL(url.strip()) for url in urls]
    except httpx.InvalidURL:
        parsed = []
    if not parsed or any(
        url.scheme not in ("http", "https") or not url.host or not 0 <= (url.port or 0) < 65536
        for url in parsed
    ):
        raise BadAddress("give each node as http://HOST:PORT or https://HOST:PORT")
    if any(url.userinfo or url.query or url.fragment for url in parsed):
        raise BadAddress("a URL cannot have credentials, a query or a fragment; use `token`")
    if len({url.scheme for url in parsed}) > 1:
        raise BadAddress("the URLs mix http and https; use the same scheme for all nodes")
    return [str(url).rstrip("/") for url in parsed]


def tls_context(url: str, ca: str | None, cert: str | None) -> ssl.SSLContext:
    if url.startswith("http:"):
        return ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)  # Unused, so it need not load the roots.
    try:
        context = ssl.create_default_context(cafile=ca)
        if cert:
            context.load_cert_chain(cert)
    except OSError as error:
        raise CertificateError(f"cannot load ca={ca!r} or cert={cert!r}: {error}") from None
    return context


def encode(value: object) -> bytes:
    return json.dumps(value, separators=(",", ":"), ensure_ascii=False, allow_nan=False).encode()


def decode(text: bytes) -> Any:
    try:
        return json.loads(text)
    except ValueError:
        # Python refuses integers of over 4,300 digits, and one event must not fail a receive.
        return json.loads(text, parse_int=lambda it: int(it) if len(it) < 640 else Decimal(it))


@dataclass(frozen=True)
class Response:
    body: Any
    request_id: str | None
    retry_after: float
    error: Error | None
    leader: str = ""

    def checked(self) -> Any:
        if self.error:
            raise self.error
        return self.body

    def field(self, name: str) -> Any:
        """A member that every successful response of this route has."""
        if not isinstance(self.checked(), dict) or name not in self.body:
            raise BadAddress("the response is not that of a Millrace broker; check the URL")
        return self.body[name]


class Line:
    """A pool of connections. Requests on different lines never wait for each other."""

    def __init__(self, tls: ssl.SSLContext) -> None:
        limits = httpx.Limits(max_keepalive_connections=None, keepalive_expiry=IDLE_SECONDS)
        self.pool = httpx.AsyncHTTPTransport(verify=tls, limits=limits)
        self._streams: weakref.WeakSet[Any] = weakref.WeakSet()
        self._is_hung_up = False

    async def trace(self, event: str, info: Mapping[str, Any]) -> None:
        if event.endswith(("connect_tcp.complete", "start_tls.complete")):
            self._streams.add(info["return_value"])
        elif self._is_hung_up and event.endswith("receive_response_headers.started"):
            self._half_close()

    def hang_up(self) -> None:
        """Ends a long poll. Unlike a close, this lets a response on its way arrive."""
        self._is_hung_up = True
        self._half_close()

    def _half_close(self) -> None:
        for stream in self._streams:
            with suppress(OSError):
                stream.get_extra_info("socket").shutdown(socket.SHUT_WR)


class Transport:
    """Lives on the I/O thread."""

    def __init__(self, settings: Settings) -> None:
        self.settings = settings
        self.line = Line(settings.tls)
        self._turns = asyncio.Semaphore(CONCURRENT_REQUESTS)
        self._nodes = Nodes(len(settings.urls), settings.follow_leader)
        self._lookups: set[asyncio.Task[None]] = set()
        self._dropped: dict[str, float] = {}
        self._awaits_acceptance = settings.has_cert

    def supports(self, feature: str) -> bool:
        return self._dropped.get(feature, 0) <= time.monotonic()

    def drop_if_unsupported(self, feature: str, error: Error) -> bool:
        """Stops using a feature for a while if the error is that of an older broker."""
        if error.code not in ("unknown_field", "unknown_parameter", "not_found", "upgrade_first"):
            return False
        self._dropped[feature] = time.monotonic() + FEATURE_RETRY_SECONDS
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
        line: Line | None = None,
    ) -> Response:
        """Sends a request to one node. Raises if there is no response from a broker.

        `wait` is the time that the broker may take on purpose.
        """
        limit = timeout or self.settings.request_timeout
        timeouts = {"connect": limit, "write": limit, "read": limit + wait}
        fields = httpx.Headers({"content-type": "application/json"} if body else {})
        if self.settings.account:
            fields["millrace-account"] = self.settings.account
        fields.update(headers)
        async with nullcontext() if line or wait else self._turns:
            token = await self._token(limit)
            response = await self._send(method, path, body, fields, token, timeouts, line)
            # The token may have been rotated while the request was on its way.
            is_refused = response.error and response.error.status == 401
            if is_refused and (newer := await self._token(limit)) != token:
                response = await self._send(method, path, body, fields, newer, timeouts, line)
        return response

    async def _token(self, timeout: float) -> str | None:
        token = self.settings.token
        if callable(token):
            try:
                call = asyncio.get_running_loop().run_in_executor(None, token)
                token = await asyncio.wait_for(call, timeout)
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

    async def _send(
        self,
        method: str,
        path: str,
        body: bytes | None,
        headers: httpx.Headers,
        token: str | None,
        timeouts: Mapping[str, float],
        line: Line | None,
    ) -> Response:
        if token:
            headers["authorization"] = f"Bearer {token}"
        untried = self._nodes.tries(path)
        while True:
            node = self._nodes.choose(path)
            try:
                response = await self._exchange(node, method, path, body, headers, timeouts, line)
            except Error as error:
                self._nodes.failed(node)
                # One node with a bad certificate is no reason to give up on the others.
                untried -= 1
                if error._transient or not untried:
                    raise
                continue
            failure = response.error
            if failure and ((failure.status or 0) >= 500 or isinstance(failure, BadAddress)):
                self._nodes.failed(node)
            elif not failure:
                for unknown in self._nodes.hinted(node, path, response.leader):
                    self._lookups.add(task := asyncio.create_task(self._look_up(unknown, headers)))
                    task.add_done_callback(self._lookups.discard)
            return response

    async def _look_up(self, node: int, sent: httpx.Headers) -> None:
        """Asks a URL for its node's number, with the credentials of a request that succeeded."""
        headers = {it: sent[it] for it in ("authorization", "millrace-account") if it in sent}
        timeouts = dict.fromkeys(("connect", "write", "read"), self.settings.request_timeout)
        with suppress(Error):
            response = await self._exchange(node, "GET", "/v1/me", None, headers, timeouts, None)
            self._nodes.identified(node, response.field("node"))

    async def _exchange(
        self,
        node: int,
        method: str,
        path: str,
        body: bytes | None,
        headers: Mapping[str, str],
        timeouts: Mapping[str, float],
        line: Line | None,
    ) -> Response:
        async def trace(event: str, info: Mapping[str, Any]) -> None:
            if self._awaits_acceptance and event.endswith("start_tls.complete"):
                await self._await_acceptance(info["return_value"])
            if line:
                await line.trace(event, info)

        url, is_traced = self.settings.urls[node], line or self._awaits_acceptance
        extensions = {"timeout": timeouts} | ({"trace": trace} if is_traced else {})
        request = httpx.Request(
            method, url + path, content=body, headers=headers, extensions=extensions
        )
        try:
            answer = await (line or self.line).pool.handle_async_request(request)
            try:
                await answer.aread()
            finally:
                await answer.aclose()
        except (httpx.RequestError, OSError) as cause:
            error = _connection_error(url, cause)
            errors.drop_tracebacks(cause)
        else:
            return _read(url, method, answer)
        # Outside the handler, since a parser's error holds raw bytes, which may echo the token.
        raise error

    async def _await_acceptance(self, stream: Any) -> None:
        """Raises the alert with which TLS 1.3 refuses a certificate after the handshake.

        A write would fail first, and asyncio would then discard the alert, which leaves the request
        in doubt. A broker that accepts the certificate sends session tickets instead.
        """
        if stream.get_extra_info("ssl_object").version() != "TLSv1.3":
            return
        deadline = time.monotonic() + CERTIFICATE_WAIT_SECONDS
        try:
            while not stream.get_extra_info("is_readable"):
                if time.monotonic() > deadline:
                    self._awaits_acceptance = False  # Some proxies send no tickets.
                    return
                await asyncio.sleep(0.002)
            with suppress(asyncio.TimeoutError):
                await asyncio.wait_for(stream.read(1), 0.005)
        except BaseException:
            await stream.aclose()
            raise


def _read(url: str, method: str, answer: httpx.Response) -> Response:
    status, request_id = answer.status_code, answer.headers.get("x-request-id")
    after = answer.headers.get("retry-after", "")
    retry_after = float(after) if after.isdecimal() else 0.0
    body: Any = answer.content or None
    if body and "json" in answer.headers.get("content-type", ""):
        with suppress(ValueError):
            body = decode(body)
    error = None
    if status >= 400 and isinstance(body, dict) and isinstance(body.get("code"), str):
        error = errors.from_problem(body | {"status": status}, request_id, retry_after)
    elif status >= 400 and method == "HEAD":
        detail = "a response to HEAD has no details; use GET to see them"
        problem = {"code": f"http_{status}", "status": status, "detail": detail}
        error = errors.from_problem(problem, request_id, retry_after)
    elif status >= 500 or status in (401, 403, 408, 413, 429):
        problem = {"code": f"http_{status}", "status": status, "detail": f"a proxy at {url} failed"}
        error = errors.from_problem(problem, request_id, retry_after)
        # Only the broker's own 503 promises that nothing has happened.
        error._in_doubt = status >= 500
    elif status >= 300 and status != 304:
        detail = f"{url} answers {status}, and not as a Millrace broker; check the URL"
        error = BadAddress(detail, status=status)
    return Response(body, request_id, retry_after, error, answer.headers.get("millrace-leader", ""))


def _connection_error(url: str, failure: BaseException) -> Error:
    cause, reason = failure, str(failure)
    while not isinstance(cause, ssl.SSLError) and (inner := cause.__cause__ or cause.__context__):
        cause = inner
        reason = str(cause) if isinstance(cause, OSError) and cause.errno else reason
    if isinstance(cause, ssl.SSLCertVerificationError):
        return CertificateError(f"the certificate of {url} is not trusted: {reason}; check `ca`")
    is_tls = isinstance(cause, ssl.SSLError)
    if is_tls and re.search("ALERT.*(CERT|_CA|DECRYPT)", reason):
        return CertificateError(f"{url} refused the client's certificate: {reason}; check `cert`")
    is_unsent = isinstance(failure, httpx.ConnectError | httpx.ConnectTimeout)
    if is_tls and is_unsent and re.search("WRONG_VERSION|RECORD_LAYER_FAILURE", reason):
        return BadAddress(f"{url} does not speak TLS; check the scheme and the port")
    if isinstance(failure, httpx.RemoteProtocolError) and re.match(r"illegal \w+ line", reason):
        return BadAddress(f"{url} does not speak HTTP; check the port, or use https")
    if isinstance(failure, httpx.TimeoutException):
        reason = "timed out"
    if is_unsent:
        return Unavailable(f"cannot connect to {url}: {reason}")
    error = Unavailable(f"no response from {url}: {reason or 'the connection broke'}")
    error._in_doubt = True
    return error


def backoff(failures: int) -> float:
    """The pause after so many failures in a row: from 50 ms up to 2 s, with jitter."""
    return min(0.025 * 2.0 ** min(failures, 7), 2) * random.uniform(0.5, 1)


class Retries:
    """The attempts of one request. None starts after the deadline."""

    def __init__(self, seconds: float, *, has_effect: bool = True) -> None:
        self._deadline = time.monotonic() + seconds
        self._has_effect = has_effect
        self._failures = 0
        self.in_doubt = False

    async def after(self, error: Error) -> None:
        """Waits until the next attempt is due, or raises the final error."""
        self.in_doubt |= error._in_doubt and self._has_effect
        self._failures += 1
        pause = max(backoff(self._failures), error._asked_pause)
        if error._transient and time.monotonic() + pause < self._deadline:
            await asyncio.sleep(pause)
            # A suspended process may wake up after the broker has forgotten the request.
            if time.monotonic() < self._deadline:
                return
        raise errors.unknown(error) if self.in_doubt else error
