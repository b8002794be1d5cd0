"""The connections to one node: opening, reusing, and the errors of both."""

import asyncio
import os
import re
import ssl
from dataclasses import dataclass

from . import _errors as errors
from ._addresses import Address, ip_address, join
from ._errors import CertificateError, Error, Unavailable
from ._http import Connection, NotHttp, RawResponse
from ._loop import monotonic, within
from ._tls import Tls
from ._version import __version__

USER_AGENT = f"millrace-python/{__version__}"
# How long a new connection waits for the broker to accept or refuse the client's certificate.
CERTIFICATE_WAIT_SECONDS = 1
# The wait for a response gets one more second for so many bytes of the request's body.
UPLOAD_BYTES_PER_SECOND = 32 << 10


@dataclass(slots=True)
class Progress:
    """The state of a request that its caller can see, across its attempts."""

    connection: Connection | None = None
    """Set from when an attempt is written until it ends."""
    timeouts: int = 0
    is_hung_up: bool = False

    def hang_up(self) -> None:
        """Ends a long poll, also one that has not been written yet."""
        self.is_hung_up = True
        if self.connection:
            self.connection.hang_up()


@dataclass(slots=True, repr=False)
class Request:
    method: str
    path: str
    body: bytes | None
    headers: dict[str, str]
    timeout: float
    """How long the node may be silent."""
    wait: float
    """The time that the broker may take on purpose."""
    progress: Progress
    expects_object: bool = True
    """Whether the broker's successful response is always a JSON object."""


class Connections:
    """Lives on the I/O thread. A request never waits for another's connection."""

    def __init__(self, address: Address, tls: Tls | None) -> None:
        self.url, self._address, self._tls = address.url, address, tls
        # The newest is used first, so that those of a burst expire.
        self._idle: dict[Connection, None] = {}
        self._awaits_acceptance = bool(tls and tls.has_cert)
        self._head = f"host: {address.authority}\r\n"
        if address.proxy and not address.is_tls:
            self._head += address.proxy.authorization

    def close(self) -> None:
        for connection in list(self._idle):
            connection.close()

    async def send(self, request: Request) -> RawResponse:
        tls, progress = self._tls.context() if self._tls else None, request.progress
        connection = None
        try:
            connection = self._reuse(tls) or await within(
                request.timeout, self._open(tls, request.timeout)
            )
            allowance = len(request.body or b"") // UPLOAD_BYTES_PER_SECOND << progress.timeouts
            silence, progress.connection = request.timeout + request.wait, connection
            waiter = connection.exchange(request.method, self._encode(request), silence, allowance)
            if progress.is_hung_up:
                connection.hang_up()
            response = await waiter
        except OSError as cause:
            if connection and isinstance(cause, TimeoutError):
                progress.timeouts = min(progress.timeouts + 1, 10)
                # What has cut this connection silently has probably cut the idle ones too.
                self.close()
            error = self._error(cause, is_sent=connection is not None)
            errors.drop_tracebacks(cause)
        except BaseException:
            if connection:
                connection.close()
            raise
        else:
            if not connection.failure:
                self._idle[connection] = None
            return response
        finally:
            progress.connection = None
        raise error

    def _encode(self, request: Request) -> bytes:
        head = f"{request.method} {self._address.prefix}{request.path} HTTP/1.1\r\n{self._head}"
        head += "".join([f"{name}: {value}\r\n" for name, value in request.headers.items()])
        body = request.body or b""
        if body or request.method in ("POST", "PUT", "PATCH"):
            head += f"content-length: {len(body)}\r\n"
        return f"{head}\r\n".encode() + body

    def _reuse(self, tls: ssl.SSLContext | None) -> Connection | None:
        while self._idle:
            connection, _ = self._idle.popitem()
            if connection.is_reusable and connection.tls is tls:
                return connection
            connection.close()
        return None

    async def _open(self, tls: ssl.SSLContext | None, timeout: float) -> Connection:
        loop, address = asyncio.get_running_loop(), self._address
        peer = address.proxy or address
        delay = None if ip_address(peer.host) else 0.25
        _, connection = await loop.create_connection(
            Connection, peer.host, peer.port, happy_eyeballs_delay=delay
        )
        try:
            if tls:
                if address.proxy:
                    await self._tunnel(connection, address.proxy.authorization, timeout)
                plain, connection = connection.hand_over(), Connection(tls)
                connection.transport = plain
                secure = await loop.start_tls(plain, connection, tls, server_hostname=address.host)
                if secure:
                    connection.connection_made(secure)
                await self._await_acceptance(connection)
            if connection.failure:
                raise connection.failure
        except BaseException:
            connection.close()
            raise
        connection.on_close = lambda it: self._idle.pop(it, None)
        return connection

    async def _tunnel(self, connection: Connection, authorization: str, timeout: float) -> None:
        target = join(self._address.host, self._address.port)
        head = f"CONNECT {target} HTTP/1.1\r\nhost: {target}\r\nuser-agent: {USER_AGENT}\r\n"
        request = f"{head}{authorization}\r\n".encode()
        status = (await connection.exchange("CONNECT", request, timeout)).status
        if status >= 300:
            raise ConnectionError(f"the proxy answers {status}; check MILLRACE_PROXY")

    async def _await_acceptance(self, connection: Connection) -> None:
        """Waits for the alert with which TLS 1.3 refuses a certificate after the handshake.

        A write would fail first, and asyncio would then discard the alert, which leaves the request
        in doubt. A broker that accepts the certificate sends session tickets instead.
        """
        if not self._awaits_acceptance or connection.failure:
            return
        tls = connection.transport.get_extra_info("ssl_object")
        if tls and tls.version() not in ("TLSv1.3", None):
            return
        deadline = monotonic() + CERTIFICATE_WAIT_SECONDS
        while not (connection.failure or (tls and tls.session and tls.session.has_ticket)):
            if monotonic() > deadline:
                self._awaits_acceptance = False  # Some proxies send no tickets.
                return
            await asyncio.sleep(0.002)

    def _error(self, cause: OSError, *, is_sent: bool) -> Error:
        url, reason = self.url, str(cause) or "the connection broke"
        if proxy := self._address.proxy:
            url += f" through the proxy {join(proxy.host, proxy.port)}"
        if isinstance(cause, ssl.SSLCertVerificationError):
            detail = f"the certificate of {url} is not trusted: {reason}; check `ca`"
            return CertificateError(detail)
        if isinstance(cause, ssl.SSLError):
            if re.search("ALERT.*(CERT|_CA|DECRYPT)", reason):
                detail = f"{url} refused the client's certificate: {reason}; check `cert`"
                return CertificateError(detail)
            if not is_sent and re.search("WRONG_VERSION|RECORD_LAYER_FAILURE", reason):
                return errors.foreign(f"{url} does not speak TLS; check the scheme and the port")
        elif isinstance(cause, NotHttp):
            detail = f"{url} does not speak HTTP; check the port, or use https"
            return errors.foreign(detail, in_doubt=True)
        elif isinstance(cause, ConnectionError) and cause.errno:
            reason = os.strerror(cause.errno)
        if not is_sent:
            return Unavailable(f"cannot connect to {url}: {reason}")
        error = Unavailable(f"no response from {url}: {reason}")
        error._in_doubt = True
        return error
