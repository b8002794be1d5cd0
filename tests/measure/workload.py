"""Publishes orders to a topic of one broker, for the scripts that measure its CPU per event."""

import json
import re
import time
from contextlib import closing
from typing import Any

import launcher

TOPIC = "/v1/topics/t"
BATCH = "cloudevents-batch+json"
TIMEOUT_SECONDS = 600
ITEM = {"sku": "SKU-0042", "name": "Example product", "quantity": 2, "price": 19.99}
CUSTOMER = {"id": 90211, "name": "Test Customer", "email": "test@example.com"}
ORDER = {"total": 249.9, "secret": "s3cr3t", "customer": CUSTOMER, "items": [ITEM] * 6}


def compact(value: object) -> bytes:
    return json.dumps(value, separators=(",", ":")).encode()


def orders(count: int, size: int = 1024, extra: dict[str, str] | None = None) -> bytes:
    """A batch for the tenant `t1`, with `size` bytes of data in each event."""
    attributes = {"specversion": "1.0", "source": "/", "type": "order", "tenant": "t1"}
    events = []
    for number in range(count):
        data = {"id": number, **(extra or {}), **ORDER, "note": ""}
        data["note"] = "x" * (size - len(compact(data)))
        events.append({**attributes, "id": str(number), "data": data})
    return compact(events)


class Node:
    """A broker with the topic `t` and the queue `q`."""

    def __init__(self, broker: launcher.Broker):
        self.broker = broker
        self.call("PUT", TOPIC, {})
        self.call("PUT", "/v1/queues/q", {})

    def call(self, method: str, path: str, body: object = None, media: str = "json") -> Any:
        """Waits for plugins that are still compiling."""
        while True:
            with closing(self.broker.connect()) as connection:
                connection.timeout = TIMEOUT_SECONDS
                try:
                    return launcher.call(connection, method, path, body, media)
                except ConnectionError as error:
                    if not re.search('"compiling"|still being compiled', str(error)):
                        raise
            time.sleep(1)

    def publish(self, batch: bytes, path: str = TOPIC, times: int = 1) -> None:
        for _ in range(times):
            response = self.call("POST", f"{path}/messages", batch, BATCH)
            for result in response["messages"]:
                if "error" in result:
                    raise ConnectionError(result)

    def subscribe(self, name: str, topic: str = TOPIC, queue: str = "q", **config: object) -> None:
        self.call("PUT", f"{topic}/subscriptions/{name}", {"to": {"queue": queue}, **config})

    def cpu_micros(self) -> float:
        """Reads the clock of clock_getcpuclockid(3), since ticks are too coarse for short runs."""
        return time.clock_gettime(~self.broker.process.pid << 3 | 2) * 1e6
