"""One HTTP/1.1 connection, with one request at a time. httptools parses the responses."""

import asyncio
import socket
import ssl
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field
from typing import cast

import httptools

from ._loop import monotonic

# Below the broker's 75 s, so that it never closes a connection under a request.
IDLE_SECONDS = 50
PIECE_BYTES = 64 << 10


class NotHttp(OSError):
    """The other side speaks another protocol."""


@dataclass(slots=True)
class RawResponse:
    status: int = 0
    headers: dict[bytes, bytes] = field(default_factory=dict)
    pieces: list[bytes] = field(default_factory=list)

    def header(self, name: bytes) -> str:
        return self.headers.get(name, b"").decode("latin-1").strip()


class Connection(asyncio.Protocol):
    """Fails with an `OSError`, which is a `TimeoutError` after too long a silence."""

    transport: asyncio.Transport

    def __init__(self, tls: ssl.SSLContext | None = None) -> None:
        self.tls = tls
        self.failure: OSError | None = None
        """Why it has ended."""
        self.on_close: Callable[[Connection], object] | None = None
        self._loop = asyncio.get_running_loop()
        self._parser: httptools.HttpResponseParser | None = None
        self._waiter: asyncio.Future[RawResponse] | None = None
        self._response = RawResponse()
        self._method, self._unsent, self._sent = "", b"", 0
        self._is_paused = self._is_hung_up = self._speaks_http = False
        # The timer is not moved when the deadline becomes later, which saves one per request.
        self._timer: asyncio.TimerHandle | None = None
        self._deadline = self._silence = self._allowance = 0.0

    @property
    def is_reusable(self) -> bool:
        # The timer has not fired yet in a process that was suspended.
        return not self.failure and monotonic() < self._deadline

    def exchange(
        self, method: str, request: bytes, silence: float, allowance: float = 0
    ) -> "asyncio.Future[RawResponse]":
        """`allowance` adds to `silence` until the response begins: buffers hide an upload."""
        waiter = self._waiter = self._loop.create_future()
        if self.failure:
            waiter.set_exception(self.failure)
            return waiter
        self._parser, self._response = httptools.HttpResponseParser(self), RawResponse()
        self._silence, self._allowance = silence, allowance
        self._method, self._unsent, self._sent = method, request, 0
        self._write()
        return waiter

    def hang_up(self) -> None:
        """Ends a long poll. Unlike a close, this lets a response on its way arrive."""
        self._is_hung_up = True
        if not self.failure and (raw := self.transport.get_extra_info("socket")):
            with suppress(OSError):
                raw.shutdown(socket.SHUT_WR)

    def close(self, failure: OSError | None = None) -> None:
        if self.failure:
            return
        self.failure = failure or ConnectionError("the connection broke")
        waiter = self._waiter
        self._parser, self._waiter, self._unsent = None, None, b""
        if waiter and not waiter.done():
            waiter.set_exception(self.failure)
        if self._timer:
            self._timer.cancel()
        if self.on_close:
            self.on_close(self)
        self.transport.abort()

    def hand_over(self) -> asyncio.Transport:
        """Gives up the transport, for TLS to take over."""
        if self.failure:
            raise self.failure
        if self._timer:
            self._timer.cancel()
        return self.transport

    def _write(self) -> None:
        self._expire_in(self._silence + self._allowance)
        while self._unsent and not self._is_paused and not self.transport.is_closing():
            piece = self._unsent[self._sent : self._sent + PIECE_BYTES]
            self._sent += PIECE_BYTES
            if self._sent >= len(self._unsent):
                self._unsent = b""
            self.transport.write(piece)

    def _expire_in(self, seconds: float) -> None:
        self._deadline = monotonic() + seconds
        if self._timer and self._timer.when() <= self._deadline:
            return
        if self._timer:
            self._timer.cancel()
        self._timer = self._loop.call_at(self._deadline, self._check_deadline)

    def _check_deadline(self) -> None:
        if monotonic() < self._deadline:
            self._timer = self._loop.call_at(self._deadline, self._check_deadline)
        else:
            self.close(TimeoutError("timed out"))

    def _complete(self, *, keep: bool) -> None:
        waiter, response = self._waiter, self._response
        self._parser, self._waiter, self._response = None, None, RawResponse()
        if waiter and not waiter.done():
            waiter.set_result(response)
        # A response can arrive before the whole request has left.
        if keep and not (self._unsent or self._is_paused or self._is_hung_up):
            self._expire_in(IDLE_SECONDS)
        else:
            self.close()

    # The callbacks of asyncio.

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast(asyncio.Transport, transport)
        if not self.failure:
            self.transport.set_write_buffer_limits(PIECE_BYTES)
            self._expire_in(IDLE_SECONDS)

    def pause_writing(self) -> None:
        self._is_paused = True

    def resume_writing(self) -> None:
        self._is_paused = False
        if self._waiter:
            self._write()

    def data_received(self, data: bytes) -> None:
        if not (parser := self._parser):
            return self.close()
        self._expire_in(self._silence)
        try:
            parser.feed_data(data)
        except (httptools.HttpParserError, httptools.HttpParserUpgrade):
            # The parser's error is dropped, since a response may echo the token.
            broken = ConnectionError("the response is malformed")
            self.close(broken if self._speaks_http or data.startswith(b"HTTP/") else NotHttp())

    def eof_received(self) -> None:
        framing = self._response.headers.keys() & {b"content-length", b"transfer-encoding"}
        if self._response.status >= 200 and not framing:
            self._complete(keep=False)
        self.close()

    def connection_lost(self, exc: Exception | None) -> None:
        self.close(exc if isinstance(exc, OSError) else None)

    # The callbacks of the parser.

    def on_header(self, name: bytes, value: bytes) -> None:
        self._speaks_http = True
        self._response.headers[name.lower()] = value

    def on_headers_complete(self) -> None:
        if not self._parser:  # A second response to one request.
            return self.close()
        self._response.status = self._parser.get_status_code()
        if self._method in ("HEAD", "CONNECT") and self._response.status >= 200:
            # The parser does not know the method, and may expect a body that ends with the close.
            says_close = b"close" in self._response.headers.get(b"connection", b"").lower()
            is_old = self._parser.get_http_version() == "1.0"
            self._complete(keep=self._method == "CONNECT" or not (says_close or is_old))

    def on_body(self, body: bytes) -> None:
        if not self._parser:
            return self.close()
        self._response.pieces.append(body)

    def on_message_complete(self) -> None:
        if self._parser and self._response.status >= 200:
            self._complete(keep=self._parser.should_keep_alive())
        else:
            self._response = RawResponse()
