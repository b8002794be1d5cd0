"""What can lie between a client and a broker: a forward proxy, a slow link, and a dead end."""

import base64
import socket
import ssl
import threading
import time
from collections.abc import Callable
from contextlib import ExitStack, suppress
from http.client import HTTPException, parse_headers
from io import BufferedReader
from socketserver import ThreadingTCPServer
from urllib.parse import urlsplit

from .brokers import HOST

PIECE_BYTES = 8 << 10
CHALLENGE = b'407 Proxy Authentication Required\r\nproxy-authenticate: Basic realm="suite"'


class ForwardProxy:
    """Takes `CONNECT` and absolute URLs, and reaches only the brokers that `route` was given."""

    def __init__(self, stack: ExitStack, credentials: str = "") -> None:
        self.record: list[tuple[str, str]] = []
        """The method and `HOST:PORT` of the first authorized request on each connection."""
        self._ports: dict[str, int] = {}
        encoded = base64.b64encode(credentials.encode()).decode()
        self._authorization = f"Basic {encoded}" if credentials else ""
        self.url = _listen(stack, self._serve)

    def route(self, url: str, port: int) -> str:
        """Forwards the requests for `url` to this port, and returns `url`."""
        self._ports[urlsplit(url).netloc] = port
        return url

    def _serve(self, client: socket.socket, reader: BufferedReader) -> None:
        while line := reader.readline():
            method, target, _ = line.decode().split()
            headers = parse_headers(reader)
            if headers.get("proxy-authorization", "") != self._authorization:
                reader.read(int(headers.get("content-length", 0)))
                client.sendall(b"HTTP/1.1 %b\r\ncontent-length: 0\r\n\r\n" % CHALLENGE)
                continue
            address = target if method == "CONNECT" else urlsplit(target).netloc
            self.record.append((method, address))
            if address not in self._ports:
                client.sendall(b"HTTP/1.1 502 Bad Gateway\r\ncontent-length: 0\r\n\r\n")
                return
            with socket.create_connection((HOST, self._ports[address])) as broker:
                if method == "CONNECT":
                    client.sendall(b"HTTP/1.1 200 OK\r\n\r\n")
                else:
                    # The broker accepts absolute URLs, so later requests need no rewriting.
                    fields = "".join(f"{name}: {value}\r\n" for name, value in headers.items())
                    broker.sendall(line + fields.encode("latin-1") + b"\r\n")
                _join(client, reader, broker, 0)
            return


def slow_link(stack: ExitStack, url: str, bytes_per_second: int) -> str:
    """Returns a URL that leads to `url` at this steady rate, in each direction."""

    def serve(client: socket.socket, reader: BufferedReader) -> None:
        with socket.create_connection((HOST, urlsplit(url).port)) as server:
            _join(client, reader, server, 1 / bytes_per_second)

    return _listen(stack, serve)


def dead_end(stack: ExitStack, tls: ssl.SSLContext | None = None) -> str:
    """Returns the https URL of a server that closes each connection during the TLS handshake.

    With `tls`, the server completes the handshake and closes once the request starts to arrive.
    """

    def serve(client: socket.socket, reader: BufferedReader) -> None:
        if tls is None:
            reader.read1(PIECE_BYTES)
            return
        with tls.wrap_socket(client.dup(), server_side=True) as secured:
            secured.recv(PIECE_BYTES)

    return _listen(stack, serve).replace("http", "https")


def _listen(stack: ExitStack, serve: Callable[[socket.socket, BufferedReader], None]) -> str:
    def handle(client: socket.socket, *_: object) -> None:
        with suppress(OSError, HTTPException), client.makefile("rb") as reader:
            serve(client, reader)

    server = ThreadingTCPServer((HOST, 0), handle)
    server.daemon_threads = True
    threading.Thread(target=server.serve_forever, args=(0.2,), daemon=True).start()
    stack.callback(server.server_close)
    stack.callback(server.shutdown)
    return f"http://{HOST}:{server.server_address[1]}"


def _join(
    client: socket.socket, reader: BufferedReader, server: socket.socket, seconds_per_byte: float
) -> None:
    """Copies in both directions until both have ended."""

    def copy(read: Callable[[int], bytes], to: socket.socket) -> None:
        with suppress(OSError):
            to.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while piece := read(PIECE_BYTES):
                time.sleep(len(piece) * seconds_per_byte)
                to.sendall(piece)
        with suppress(OSError):
            to.shutdown(socket.SHUT_WR)

    upload = threading.Thread(target=copy, args=(reader.read1, server), daemon=True)
    upload.start()
    copy(server.recv, client)
    upload.join()
