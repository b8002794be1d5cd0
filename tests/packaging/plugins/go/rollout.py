"""Takes the XML recipe through a canary, a rollback and a redo on three nodes.

`run` builds xml.wasm and wrong-xml.wasm in the current folder, and starts this.
"""

import json
import os
import socket
import subprocess
import time
import unittest
from contextlib import ExitStack
from pathlib import Path

from broker import Broker, Json, event

EVENTS_PER_NODE = 100
CANARY = {"steps": [50], "guard": {"failures_percent": 1, "seconds": 3600}}
# `apply` exits with this code while a trial runs.
STILL_RUNNING = 4


def free_ports(count: int) -> list[int]:
    with ExitStack() as stack:
        servers = [socket.create_server(("127.0.0.1", 0)) for _ in range(count)]
        return [stack.enter_context(server).getsockname()[1] for server in servers]


def wait_until_ready(node: Broker) -> None:
    for _ in range(600):
        try:
            node.get("/readyz")
            return
        except OSError:
            time.sleep(0.2)
    raise AssertionError(f"{node.url} is not ready")


def order(order_id: str) -> Json:
    address = "<address><country>de</country></address><billing><country>us</country></billing>"
    data = f"<order id='{order_id}'>{address}<item>tea</item></order>"
    return event("order", order_id, datacontenttype="application/xml", data=data)


class Rollout(unittest.TestCase):
    def setUp(self) -> None:
        ports = free_ports(6)
        peers = [f"127.0.0.1:{port}" for port in ports[3:]]
        members = ",".join(f"{number}={peer}" for number, peer in enumerate(peers, 1))

        for number, (port, peer) in enumerate(zip(ports[:3], peers, strict=True), 1):
            command = [os.environ["MILLRACE_BIN"], "serve", "--data", f"node-{number}"]
            command += ["--node", str(number), "--cluster", members, "--groups", "2"]
            command += ["--listen", f"127.0.0.1:{port}", "--peer-listen", peer]
            with open(f"node-{number}.log", "wb") as log:
                process = subprocess.Popen(command, stdout=log, stderr=log)
            self.addCleanup(process.wait)
            self.addCleanup(process.kill)

        self.nodes = [Broker(f"http://127.0.0.1:{port}") for port in ports[:3]]
        for node in self.nodes:
            wait_until_ready(node)
        self.published: list[str] = []

    def apply(self, subscription: Json, *flags: str, code: int = 0) -> None:
        project = {
            "project": "orders",
            "topics": {"orders": {}},
            "queues": {"orders": {}},
            "subscriptions": {"orders/xml": subscription | {"to": {"queue": "orders"}}},
        }
        Path("orders.json").write_text(json.dumps(project))

        # Each node compiles the component before it gets events.
        version = f"{Path(subscription['wasm']).stem}@1.0.0"
        self.nodes[0].run("plugin", "push", version, subscription["wasm"])
        for node in self.nodes:
            path = f"/v1/plugins/{version.replace('@', '/versions/')}/try"
            node.post(path, {"cases": [{"event": order("trial")}]})

        self.nodes[0].run("apply", "orders.json", *flags, codes=(code,))

    def publish(self, phase: str) -> None:
        for number, node in enumerate(self.nodes):
            ids = [f"{phase}-{number}-{position}" for position in range(EVENTS_PER_NODE)]
            node.publish("orders", [order(order_id) for order_id in ids])
            self.published += ids

    def wrong_count(self) -> int:
        """The number of waiting messages with the wrong country."""
        shown = self.nodes[0].run("queue", "peek", "orders", "--limit", "1000", "--output", "json")
        return shown.replace(" ", "").count('"country":"us"')

    def test_a_redo_corrects_what_a_canary_got_wrong(self) -> None:
        self.apply({"wasm": "xml.wasm"})
        self.publish("before")

        self.apply({"wasm": "wrong-xml.wasm", "rollout": CANARY}, "--wait", "0", code=STILL_RUNNING)
        self.publish("canary")
        wrong_count = self.wrong_count()
        self.assertTrue(0 < wrong_count < 3 * EVENTS_PER_NODE, wrong_count)

        self.nodes[1].run("rollback", "--project", "orders", "--reason", "Wrong country")
        self.publish("after")
        self.assertEqual(self.wrong_count(), wrong_count)

        print(self.nodes[2].run("redo", "--project", "orders"))
        received = self.nodes[0].receive("orders", len(self.published))
        expected = [{"id": each, "country": "de", "items": ["tea"]} for each in self.published]
        self.assertCountEqual([each["data"] for each in received], expected)
        print(f"{len(received)} events arrived once; the redo corrected {wrong_count}")


if __name__ == "__main__":
    unittest.main(verbosity=2)
