"""The runner's end of the protocol in ../README.md."""

import itertools
import json
import queue
import subprocess
import tempfile
import threading
from collections.abc import Callable
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from .brokers import ENVIRONMENT
from .waiting import eventually


class Program:
    """A process that ends with the scenario, and whose standard error is kept."""

    def __init__(self, stack: ExitStack, path: Path, variables: dict[str, str], **pipes: Any):
        self._log = Path(stack.enter_context(tempfile.TemporaryDirectory()), "log")
        with self._log.open("ab") as log:
            streams = {"stdin": subprocess.DEVNULL, "stdout": log, "stderr": log} | pipes
            self.process = subprocess.Popen([path], env=ENVIRONMENT | variables, **streams)
        stack.callback(self.kill)

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def log(self) -> str:
        return self._log.read_text(errors="replace")


@dataclass
class Reply:
    """The reply to a command, which may not have arrived yet."""

    driver: "Driver"
    op: str
    line: dict[str, Any] | None = None

    def ok(self) -> Any:
        line = self.driver.until(f"the reply to {self.op}", lambda: self.line)
        assert "error" not in line, f"{self.op} failed: {line['error']}"
        return line.get("ok")

    def error(self, kind: str, code: str = "") -> dict[str, Any]:
        line = self.driver.until(f"the reply to {self.op}", lambda: self.line)
        error = line.get("error") or {}
        assert error.get("kind") == kind, f"{self.op} should fail with {kind}: {line}"
        assert code in ("", error.get("code")), f"{self.op} should fail with {code}: {line}"
        return error


@dataclass
class Call:
    """A call of the handler, which runs until `finish`."""

    driver: "Driver"
    number: int
    messages: list[dict[str, Any]]
    running: list[str]
    """The ids of the other messages whose handlers had not been told to finish at its start."""
    is_cancelled: bool = False
    is_finished: bool = False

    @property
    def message(self) -> dict[str, Any]:
        return self.messages[0]

    @property
    def id(self) -> str:
        return self.message["id"]

    @property
    def ids(self) -> list[str]:
        return [message["id"] for message in self.messages]

    def finish(self, outcome: str = "ack", **fields: Any) -> None:
        self.is_finished = True
        self.driver.ask("finish", call=self.number, outcome=outcome, **fields)

    def wait_for_cancellation(self) -> None:
        self.driver.until("the handler's cancellation", lambda: self.is_cancelled)


class Driver(Program):
    def __init__(self, stack: ExitStack, path: Path, variables: dict[str, str]) -> None:
        super().__init__(stack, path, variables, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        self.calls: list[Call] = []
        self.failures: list[tuple[str, str]] = []
        """The event's id and the error's text, for each call of the hook `on_error`."""
        self.on_call: Callable[[Call], None] = lambda _: None
        self._refs = itertools.count(1)
        self._replies: dict[int, Reply] = {}
        self._failure = ""
        # A driver stops reading while its buffer is full, which must not block the scenario.
        self._input: queue.SimpleQueue[bytes] = queue.SimpleQueue()
        stack.callback(self._input.put, b"")
        for target in (self._write, self._read):
            threading.Thread(target=target, daemon=True).start()

    def ask(self, op: str, **fields: Any) -> Reply:
        ref = next(self._refs)
        reply = self._replies[ref] = Reply(self, op)
        self._input.put(json.dumps({"ref": ref, "op": op, **fields}).encode() + b"\n")
        return reply

    def publish(self, to: dict[str, str], event_id: str, **event: Any) -> Reply:
        return self.ask("publish", **to, event={"id": event_id, **event})

    def call(self, count: int) -> Call:
        """Waits for the handler's call with this number, from 1."""
        self.until(f"call {count} of the handler", lambda: len(self.calls) >= count)
        return self.calls[count - 1]

    def until(self, what: str, condition: Callable[[], Any]) -> Any:
        """Like `eventually`, but fails at once if the driver has ended."""

        def checked() -> Any:
            failure, result = self._failure, condition()
            assert result or not failure, f"waiting for {what}: {failure}"
            return result

        return eventually(what, checked)

    def _write(self) -> None:
        with suppress(OSError), self.process.stdin as pipe:
            while line := self._input.get():
                pipe.write(line)
                pipe.flush()

    def _read(self) -> None:
        with self.process.stdout as pipe:
            for text in pipe:
                try:
                    self._take(json.loads(text))
                except (ValueError, LookupError, TypeError) as error:
                    self._failure = f"the driver wrote {text[:200]!r}: {error!r}"
        self._failure = self._failure or "the driver has ended"

    def _take(self, line: dict[str, Any]) -> None:
        if "ref" in line:
            self._replies.pop(line["ref"]).line = line
        elif "cancelled" in line:
            {it.number: it for it in self.calls}[line["cancelled"]].is_cancelled = True
        elif "failure" in line:
            self.failures.append((line["id"], line["failure"]))
        else:
            running = [it.id for it in self.calls if not it.is_finished]
            messages = line.get("messages") or [line["message"]]
            self.calls.append(call := Call(self, line["call"], messages, running))
            self.on_call(call)
