"""A broker, as the tests of Go plugins use it."""

import json
import os
import subprocess
import urllib.request
from typing import Any

Json = dict[str, Any]

_opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def event(event_type: str, event_id: object, **members: Any) -> Json:
    return {"specversion": "1.0", "source": "/", "id": str(event_id), "type": event_type} | members


class Broker:
    def __init__(self, url: str) -> None:
        self.url = url

    def run(self, *words: str, codes: tuple[int, ...] = (0,)) -> str:
        """Runs a command of the CLI, and returns all that it prints."""
        command = [os.environ["MILLRACE_BIN"], *words, "--server", self.url]
        done = subprocess.run(command, text=True, capture_output=True, check=False)
        assert done.returncode in codes, f"{words}: {done.returncode}\n{done.stdout}{done.stderr}"
        return done.stdout + done.stderr

    def get(self, path: str) -> str:
        with _opener.open(self.url + path) as response:
            return response.read().decode()

    def post(self, path: str, body: Any, media_type: str = "application/json") -> Json:
        headers = {"content-type": media_type}
        request = urllib.request.Request(self.url + path, json.dumps(body).encode(), headers)
        with _opener.open(request) as response:
            return json.load(response)

    def publish(self, topic: str, events: list[Json]) -> Json:
        path = f"/v1/topics/{topic}/messages"
        return self.post(path, events, "application/cloudevents-batch+json")

    def receive(self, queue: str, count: int) -> list[Json]:
        """Waits for `count` events, and returns them with any others that are in the queue."""
        events: list[Json] = []
        while True:
            wait_seconds = 20 if len(events) < count else 0
            options = {"max": 100, "wait_seconds": wait_seconds}
            messages = self.post(f"/v1/queues/{queue}/receive", options)["messages"]
            if not messages:
                return events
            events += [message["event"] for message in messages]

    def metric(self, name: str) -> float:
        """The sum of all series of a metric."""
        samples = [line.rpartition(" ") for line in self.get("/metrics").splitlines()]
        return sum(float(value) for series, _, value in samples if series.split("{")[0] == name)
