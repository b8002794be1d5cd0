"""An HTTP/1.1 proxy that records requests, and can drop, hold, delay or answer them."""

import json
import select
import socket
import threading
import time
from collections.abc import Callable
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field
from functools import cached_property
from http.client import HTTPException, HTTPResponse
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

from .brokers import HOST
from .waiting import eventually

HOP_BY_HOP = {"connection", "upgrade", "http2-settings", "transfer-encoding", "content-length"}


@dataclass(frozen=True)
class Answer:
    status: int
    body: bytes
    headers: dict[str, str]

    @property
    def json(self) -> Any:
        return json.loads(self.body)


def problem(status: int, code: str, retry_after: int | None = None) -> Answer:
    """An error as the broker writes it."""
    document = {"type": f"/docs/errors#{code}", "title": code, "status": status, "code": code}
    headers = {"content-type": "application/problem+json", "x-request-id": f"proxy-{code}"}
    if retry_after is not None:
        headers["retry-after"] = str(retry_after)
    return Answer(status, json.dumps(document | {"detail": "from the proxy"}).encode(), headers)


def success(document: object) -> Answer:
    return Answer(200, json.dumps(document).encode(), {"content-type": "application/json"})


@dataclass(eq=False)
class Exchange:
    url: str
    """The address of the proxy at which it arrived."""
    method: str
    target: str
    headers: dict[str, str]
    body: bytes
    at: float = field(default_factory=time.monotonic)
    answer: Answer | None = None
    """Set as soon as it is known, even if the client does not get it."""
    was_left: bool = False
    """Whether the client closed or half-closed its connection before the broker answered."""

    @property
    def verb(self) -> str:
        """The end of the path, such as `messages` or `ack`."""
        return self.target.partition("?")[0].rpartition("/")[2]

    @property
    def key(self) -> str | None:
        return self.headers.get("idempotency-key")

    @cached_property
    def json(self) -> Any:
        return json.loads(self.body)

    @property
    def acks(self) -> list[str]:
        return (self.json.get("receipts" if self.verb == "ack" else "ack")) or []

    def __str__(self) -> str:
        answer = f"{self.answer.status} {self.answer.body[:200]!r}" if self.answer else "open"
        return f"{self.at:.2f} {self.url}{self.target} {self.key} {self.body[:200]!r} -> {answer}"


@dataclass(eq=False)
class Rule:
    """What happens to the next `times` requests that match. The steps are in this order."""

    matches: Callable[[Exchange], bool]
    times: float = 1
    hold_request: bool = False
    """Until `release`. It is then forwarded even if its client has left."""
    answer: Answer | None = None
    """Instead of asking the broker."""
    hold_response: bool = False
    delay: float = 0
    drop: bool = False
    """Closes the connection instead of responding."""
    seen: list[Exchange] = field(default_factory=list)
    released: threading.Event = field(default_factory=threading.Event)

    def wait(self, count: int = 1) -> Exchange:
        eventually(f"{count} requests for a rule", lambda: len(self.seen) >= count)
        return self.seen[count - 1]

    def release(self) -> None:
        """Lets what is held continue, and ends the rule."""
        self.times = 0
        self.released.set()


class Proxy:
    """Has a port for each port of a broker that it is given, and one record for all."""

    def __init__(self, stack: ExitStack, ports: list[int]) -> None:
        self.record: list[Exchange] = []
        self._rules: list[Rule] = []
        self._lock = threading.Lock()
        self.urls = [self._listen(stack, port) for port in ports]
        stack.callback(lambda: [rule.release() for rule in self._rules])

    def on(self, match: str | Callable[[Exchange], bool], **effects: Any) -> Rule:
        """Adds a rule for a verb or a condition. The oldest rule that matches applies."""
        matches = match if callable(match) else lambda it: it.verb == match
        self._rules.append(rule := Rule(matches, **effects))
        return rule

    def requests(self, verb: str) -> list[Exchange]:
        return [it for it in self.record if it.verb == verb]

    def _admit(self, exchange: Exchange) -> Rule:
        with self._lock:
            self.record.append(exchange)
            for rule in self._rules:
                if rule.times > 0 and rule.matches(exchange):
                    rule.times -= 1
                    rule.seen.append(exchange)
                    return rule
        return Rule(bool)

    def _listen(self, stack: ExitStack, broker_port: int) -> str:
        server = _Server((HOST, 0), _Connection)
        server.admit, server.broker_port = self._admit, broker_port
        server.url = f"http://{HOST}:{server.server_port}"
        threading.Thread(target=server.serve_forever, args=(0.2,), daemon=True).start()
        stack.callback(server.server_close)
        stack.callback(server.shutdown)
        return server.url


class _Server(ThreadingHTTPServer):
    request_queue_size = 128
    admit: Callable[[Exchange], Rule]
    broker_port: int
    url: str


class _Connection(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    server: _Server

    def handle(self) -> None:
        # If the client or the broker goes away, the other sees its connection close.
        with suppress(OSError, HTTPException):
            super().handle()

    def relay(self) -> None:
        headers = {name.lower(): value for name, value in self.headers.items()}
        exchange = Exchange(self.server.url, self.command, self.path, headers, self._read_body())
        rule = self.server.admit(exchange)
        if rule.hold_request:
            rule.released.wait()
        answer = exchange.answer = rule.answer or self._forward(exchange, rule.hold_request)
        if rule.hold_response:
            rule.released.wait()
        time.sleep(rule.delay)
        if rule.drop:
            self.close_connection = True
        else:
            self.wfile.write(_encode(f"HTTP/1.1 {answer.status} -", answer.headers, answer.body))

    do_GET = do_HEAD = do_POST = do_PUT = do_DELETE = relay

    def _read_body(self) -> bytes:
        if "chunked" not in self.headers.get("transfer-encoding", ""):
            length = int(self.headers.get("content-length", 0))
            if len(body := self.rfile.read(length)) < length:
                raise ConnectionError("the request is incomplete")
            return body
        chunks = []
        while size := int(self.rfile.readline() or b"0", 16):
            chunks.append(self.rfile.read(size + 2)[:-2])
        self.rfile.readline()
        return b"".join(chunks)

    def _forward(self, exchange: Exchange, was_held: bool) -> Answer:
        with socket.create_connection((HOST, self.server.broker_port)) as broker:
            line = f"{exchange.method} {exchange.target} HTTP/1.1"
            broker.sendall(_encode(line, exchange.headers, exchange.body))
            # The broker ends a long poll when its client stops sending, so it has to learn that.
            poll = select.poll()
            poll.register(broker, select.POLLIN)
            poll.register(self.connection, select.POLLRDHUP)
            if not was_held and broker.fileno() not in dict(poll.poll()):
                exchange.was_left = True
                broker.shutdown(socket.SHUT_WR)
            with HTTPResponse(broker, method=exchange.method) as response:
                response.begin()
                headers = {name.lower(): value for name, value in response.getheaders()}
                return Answer(response.status, response.read(), headers)


def _encode(first_line: str, headers: dict[str, str], body: bytes) -> bytes:
    lines = [f"{name}: {value}" for name, value in headers.items() if name not in HOP_BY_HOP]
    head = "\r\n".join([first_line, *lines, f"content-length: {len(body)}", "", ""])
    return head.encode("latin-1") + body
