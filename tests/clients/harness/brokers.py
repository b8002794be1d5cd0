"""Brokers that a scenario can kill, freeze and restart.

Those of `tests/measure/launcher.py` have no log, no token, and no port that outlasts them.
"""

import json
import os
import shutil
import signal
import socket
import ssl
import subprocess
import tempfile
from contextlib import ExitStack, closing, suppress
from http.client import HTTPConnection, HTTPException, HTTPSConnection
from pathlib import Path
from typing import Any

from .waiting import PATIENCE, eventually

HOST = "127.0.0.1"
# The user's own broker, token and telemetry must not reach what the suite starts.
ENVIRONMENT = {k: v for k, v in os.environ.items() if not k.startswith(("MILLRACE_", "OTEL_"))}


def reserve_port(stack: ExitStack) -> int:
    """A port that refuses connections until a broker binds it, and that nobody else is given."""
    holder = stack.enter_context(socket.socket())
    holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    holder.bind((HOST, 0))
    return holder.getsockname()[1]


def data_folder(stack: ExitStack) -> Path:
    """In memory if there is room, because a leader resigns if a sync takes a second."""
    has_room = os.path.isdir("/dev/shm") and shutil.disk_usage("/dev/shm").free > 4 << 30
    folder = tempfile.TemporaryDirectory(prefix="clients-", dir="/dev/shm" if has_room else None)
    return Path(stack.enter_context(folder))


class Node:
    def __init__(self, stack: ExitStack, binary: str, flags: list[str], peer: int, number: int):
        self.number, self.port, folder = number, reserve_port(stack), data_folder(stack)
        self.data, self.log = folder / "data", folder / "log"
        self.is_tls, self.token = "--tls-self-signed" in flags, ""
        self.url = f"http{'s' * self.is_tls}://{HOST}:{self.port}"
        self.ca = self.data / "tls/certificate.pem"
        self._command = [binary, "serve", "--data", str(self.data), *flags]
        self._command += ["--listen", f"{HOST}:{self.port}", "--peer-listen", f"{HOST}:{peer}"]
        self.start()
        stack.callback(self.kill)

    def start(self) -> None:
        with self.log.open("ab") as log:
            self._process = subprocess.Popen(
                self._command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, env=ENVIRONMENT
            )

    def kill(self) -> None:
        self._process.kill()
        self._process.wait()

    def freeze(self) -> None:
        self._process.send_signal(signal.SIGSTOP)

    def thaw(self) -> None:
        self._process.send_signal(signal.SIGCONT)

    def wait_until_ready(self) -> None:
        def is_ready() -> bool:
            code = self._process.poll()
            assert code is None, f"the broker ended with {code}: {self.log.read_text()}"
            with suppress(OSError, HTTPException):
                return self.try_call("GET", "/readyz", None)[0] == 200
            return False

        eventually("a broker to be ready", is_ready)

    def call(self, method: str, path: str, body: object = None) -> Any:
        """Waits out an election, which a busy machine can cause at any time."""

        def answered() -> tuple[int, bytes] | None:
            answer = self.try_call(method, path, body)
            return answer if answer[0] not in (503, 504) else None

        status, text = eventually(f"{method} {path}", answered)
        assert status < 300, f"{method} {path}: {status} {text!r}"
        return json.loads(text) if text else None

    def try_call(self, method: str, path: str, body: object) -> tuple[int, bytes]:
        connection = HTTPConnection(HOST, self.port, timeout=PATIENCE)
        if self.is_tls:
            context = ssl.create_default_context(cafile=self.ca)
            connection = HTTPSConnection(HOST, self.port, timeout=PATIENCE, context=context)
        media = "cloudevents-batch+json" if isinstance(body, list) else "json"
        headers = {"content-type": f"application/{media}"}
        if self.token:
            headers["authorization"] = f"Bearer {self.token}"
        with closing(connection):
            connection.request(method, path, None if body is None else json.dumps(body), headers)
            response = connection.getresponse()
            return response.status, response.read()


def start(stack: ExitStack, binary: str, count: int = 1, *flags: str) -> list[Node]:
    """One node or a cluster, ready. It has two balanced groups unless the flags say otherwise."""
    peers = {number: reserve_port(stack) for number in range(1, count + 1)}
    members = ",".join(f"{number}={HOST}:{port}" for number, port in peers.items())
    has_layout = "--format-version-max" in flags or "--groups" in flags
    layout = [] if has_layout else ["--groups", "2", "--balance"]
    nodes = []
    for number, peer in peers.items():
        cluster = ["--node", str(number), "--cluster", members] if count > 1 else []
        nodes.append(Node(stack, binary, [*layout, *cluster, *flags], peer, number))
    for node in nodes:
        node.wait_until_ready()
    return nodes
