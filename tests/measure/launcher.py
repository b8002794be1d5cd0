"""Starts brokers on free loopback ports and calls them, for the measuring scripts."""

import json
import os
import re
import socket
import ssl
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager, suppress
from http.client import HTTPConnection, HTTPSConnection
from pathlib import Path
from subprocess import DEVNULL, Popen, check_output
from typing import Any

import delay

HOST = "127.0.0.1"


def environment() -> dict[str, str]:
    """That of the file `variables`, except that measured brokers see the real cores and disk."""
    found = {}
    for line in (Path(__file__).parents[1] / "support/variables").read_text().splitlines():
        # They also compile their own plugins.
        if "{target}" in line:
            continue
        name, is_set, value = line.partition("=")
        if not name.startswith(("#", "MILLRACE_TEST_")) and (is_set or name in os.environ):
            found[name] = value if is_set else os.environ[name]
    return found


class Broker:
    """A process that `stack` kills on exit. Without `data`, it gets a temporary directory."""

    def __init__(
        self,
        stack: ExitStack,
        program: list[str],
        port: int,
        *flags: str,
        data: str = "",
        variables: dict[str, str] | None = None,
    ):
        self.port, self.peer, self.ca = port, "", ""
        self.data = data or stack.enter_context(tempfile.TemporaryDirectory())
        command = [*program, "serve", "--data", self.data, "--listen", f"{HOST}:{port}", *flags]
        self.process = stack.enter_context(
            Popen(command, stdout=DEVNULL, stderr=DEVNULL, env=environment() | (variables or {}))
        )
        stack.callback(self.process.kill)

    def connect(self) -> HTTPConnection:
        if not self.ca:
            return HTTPConnection(HOST, self.port, timeout=30)
        tls = ssl.create_default_context(cadata=self.ca)
        return HTTPSConnection(HOST, self.port, timeout=30, context=tls)

    def call(self, method: str, path: str, body: object = None, media: str = "json") -> Any:
        with closing(self.connect()) as connection:
            return call(connection, method, path, body, media)

    def bench(self, command: Sequence[str]) -> Any:
        """Runs a `millrace bench` command against this broker, and returns its report."""
        server = f"http://{HOST}:{self.port}"
        command = [*command, "--server", server, "--output=json"]
        return json.loads(check_output(command, env=environment()))

    def cpu_seconds(self, with_children: bool = False) -> float:
        """User and system time: fields 14 to 17 of `stat` in proc(5). Children count once ended."""
        fields = Path(f"/proc/{self.process.pid}/stat").read_text().rpartition(")")[2].split()
        ticks = fields[11:15] if with_children else fields[11:13]
        return sum(map(int, ticks)) / os.sysconf("SC_CLK_TCK")

    def mebibytes(self, field: str) -> int:
        status = Path(f"/proc/{self.process.pid}/status").read_text()
        return int(re.findall(rf"{field}:\s+(\d+)", status)[0]) >> 10


def call(via: HTTPConnection, method: str, path: str, body: object, media: str = "json") -> Any:
    """Sends bytes as they are and other bodies as JSON. Returns parsed JSON, or else text."""
    encoded = body if body is None or isinstance(body, bytes) else json.dumps(body)
    via.request(method, path, encoded, {"content-type": f"application/{media}"})
    response = via.getresponse()
    text = response.read().decode()
    if response.status >= 300:
        raise ConnectionError(f"{method} {path}: {text}")
    return json.loads(text) if "json" in response.getheader("content-type", "") else text


def wait(attempt: Callable[[], Any], failure: str, seconds: float, pause: float) -> Any:
    """Returns the first true result. Failed calls are retried, since nodes may be starting."""
    deadline = time.monotonic() + seconds
    while time.monotonic() < deadline:
        with suppress(OSError):
            if result := attempt():
                return result
        time.sleep(pause)
    raise SystemExit(failure)


def free_ports(count: int) -> list[int]:
    with ExitStack() as stack:
        taken = [stack.enter_context(socket.create_server((HOST, 0))) for _ in range(count)]
        return [it.getsockname()[1] for it in taken]


@contextmanager
def single(
    binary: str,
    *flags: str,
    data: str = "",
    under: Sequence[str] = (),
    variables: dict[str, str] | None = None,
) -> Iterator[Broker]:
    """A single node that is ready. There is no deadline, since a large restart can take long."""
    with ExitStack() as stack:
        port = free_ports(1)[0]
        broker = Broker(stack, [*under, binary], port, *flags, data=data, variables=variables)
        while broker.process.poll() is None:
            with suppress(OSError):
                if "--tls-self-signed" in flags:
                    broker.ca = Path(broker.data, "tls/certificate.pem").read_text()
                broker.call("GET", "/readyz")
                break
            time.sleep(0.02)
        else:
            raise SystemExit("the broker did not start")
        yield broker


@contextmanager
def cluster(
    binary: str,
    flags: dict[int, list[str]],
    join: str = "",
    delay_ms: float = 0,
    under: dict[int, list[str]] | None = None,
) -> Iterator[dict[int, Broker]]:
    """The nodes of `flags`, not yet ready. They form a cluster, or join that of a peer address."""
    ports, brokers = free_ports(2 * len(flags)), {}
    peers = {node: f"{HOST}:{ports.pop()}" for node in flags}
    with ExitStack() as stack:

        def delayed(peer: str) -> str:
            proxy = delay.proxy(int(peer.split(":")[1]), delay_ms / 1000)
            return f"{HOST}:{stack.enter_context(proxy)}" if delay_ms else peer

        members = ",".join(f"{node}={delayed(peer)}" for node, peer in peers.items())
        shared = ["--join", join] if join else ["--cluster", members] if len(flags) > 1 else []
        for node, peer in peers.items():
            line = ["--node", str(node), "--peer-listen", peer, *shared, *flags[node]]
            program = [*(under or {}).get(node, []), binary]
            brokers[node] = Broker(stack, program, ports.pop(), *line)
            brokers[node].peer = peer
        yield brokers
