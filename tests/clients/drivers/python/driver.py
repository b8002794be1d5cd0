"""Drives the Python library for the conformance suite. ../../README.md has the protocol."""

import base64
import builtins
import itertools
import json
import os
import queue
import sys
import threading
from collections.abc import Callable
from concurrent.futures import Future
from dataclasses import asdict
from decimal import Decimal
from functools import partial
from pathlib import Path
from typing import Any

import millrace

output = threading.Lock()
numbers = itertools.count(1)
calls: dict[int, queue.SimpleQueue[dict[str, Any]]] = {}
client: millrace.Client
worker: millrace.Worker


def emit(**line: object) -> None:
    with output:
        print(json.dumps(line), flush=True)


def reply(ref: int, get: Callable[[], object]) -> None:
    try:
        emit(ref=ref, ok=get())
    except millrace.Error as it:
        fields = {"code": it.code, "status": it.status, "request_id": it.request_id}
        fields["pointer"] = it.pointer
        emit(ref=ref, error={"kind": type(it).__name__, "text": str(it), **fields})
    except ValueError as it:
        emit(ref=ref, error={"kind": "InvalidArgument", "text": str(it)})


def show(message: millrace.Message) -> dict[str, object]:
    names = "id type source subject key content_type traceparent tracestate"
    shown = {it: getattr(message, it) for it in f"{names} receipt sequence receive_count".split()}
    if isinstance(message.data, bytes):
        shown["base64"] = base64.b64encode(message.data).decode()
    elif isinstance(message.data, str) and "/json" not in (message.content_type or "/json"):
        shown["text"] = message.data
    elif message.data is not None:
        shown["json"] = json.dumps(message.data)
    return shown | {"attributes": {k: v for k, v in message.event.items() if k != "data"}}


def handle(source: millrace.Queue, given: millrace.Message | list[millrace.Message]) -> None:
    number = next(numbers)
    calls[number] = queue.SimpleQueue()
    first = given[0] if isinstance(given, list) else given

    def report_cancellation() -> None:
        while number in calls:
            if first.cancelled.wait(1):
                return emit(cancelled=number)

    if isinstance(given, list):
        emit(call=number, messages=[show(message) for message in given])
    else:
        emit(call=number, message=show(given))
    threading.Thread(target=report_cancellation, daemon=True).start()
    order = calls[number].get()
    del calls[number]

    for step in order.get("steps", []):
        take_step(source, **step)
    if error := error_for(order, given if isinstance(given, list) else [given]):
        raise wrapped(error) if order.get("wrapped") else error


def take_step(source: millrace.Queue, op: str, look: bool = False, **fields: Any) -> None:
    if op != "publish":
        getattr(source, op)(*fields.pop("receipts"), **fields)
    elif look:
        publish(**fields).exception()
    else:
        publish(**fields)


def error_for(order: dict[str, Any], messages: list[millrace.Message]) -> Exception | None:
    match order["outcome"]:
        case "fail":
            return RuntimeError(order["reason"])
        case "retry":
            return millrace.Retry(order.get("reason"), seconds=order.get("delay"))
        case "reject":
            named = next((it for it in messages if it.id == order.get("names")), None)
            return millrace.Reject(order.get("reason"), message=named)
    return None


def wrapped(error: Exception) -> Exception:
    """Python 3.10 has no exception groups."""
    group = getattr(builtins, "ExceptionGroup", None)
    return group("a task failed", [error]) if group else error


def create_worker(queue: str, **options: Any) -> millrace.Worker:
    if options.pop("on_error", False):
        options["on_error"] = lambda error, message: emit(failure=str(error), id=message.id)
    if options.get("ordered") is False:
        options["unordered"] = True

    source = client.queue(queue)
    if "batch_max" not in options:
        return source.work(partial(handle, source), **options)
    options = {name.removeprefix("batch_"): value for name, value in options.items()}
    return source.work_batch(partial(handle, source), **options)


def connect(urls: list[str] | None = None, token_file: str = "", **options: Any) -> None:
    global client
    if token_file:
        options["token"] = Path(token_file).read_text
    client = millrace.Client(urls, **options)


def publish(event: dict[str, Any], topic: str = "", queue: str = "") -> Future[millrace.Accepted]:
    data = event.pop("text", None)
    if "json" in event:
        data = json.loads(event.pop("json"), parse_float=Decimal)
    elif "base64" in event:
        data = base64.b64decode(event.pop("base64"))
    return (client.topic(topic).publish if topic else client.queue(queue).send)(data, **event)


def counts(report: millrace.Report) -> dict[str, int]:
    return {"failed": report.failed, "pending": report.pending}


def begin(op: str, fields: dict[str, Any]) -> Future[Any] | Callable[[], object] | None:
    """Returns a future, a function that blocks, or None if the command is done."""
    global worker
    match op:
        case "connect":
            connect(**fields)
        case "publish":
            return publish(**fields)
        case "flush" | "close":
            end = client.flush if op == "flush" else client.close
            return (lambda: counts(end(fields["limit"]))) if "limit" in fields else end
        case "status":
            names = ("running", "connected", "paused")
            return lambda: {name: getattr(worker, name) for name in names}
        case "counts":
            return lambda: asdict(worker.counts)
        case "pause" | "resume":
            getattr(worker, op)()
        case "work":
            worker = create_worker(**fields)
            return worker.run
        case "finish":
            calls[fields["call"]].put(fields)
        case "stop":
            worker.stop(fields.get("grace"))
        case "receive":
            received = client.queue(fields.pop("queue")).receive(**fields)
            return lambda: [show(it) for it in received.result()]
        case "ack" | "nack" | "reject" | "extend" | "release":
            settle = getattr(client.queue(fields.pop("queue")), op)
            settled: Future[None] = settle(*fields.pop("receipts"), **fields)
            return settled
        case "request":
            headers = dict([fields.pop("header").split(": ")]) if "header" in fields else None
            return client.request(**fields, headers=headers)
    return None


def obey(ref: int, op: str, **fields: Any) -> None:
    def result(future: Future[Any]) -> object:
        return asdict(future.result()) if op == "publish" else future.result()

    try:
        begun = begin(op, fields)
    except (millrace.Error, ValueError) as error:
        begun = Future()
        begun.set_exception(error)
    if isinstance(begun, Future):
        begun.add_done_callback(lambda it: reply(ref, lambda: result(it)))
    elif begun:
        threading.Thread(target=reply, args=(ref, begun), daemon=True).start()
    else:
        emit(ref=ref, ok=None)


for text in sys.stdin.buffer:
    obey(**json.loads(text))
os._exit(0)
