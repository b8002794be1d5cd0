"""Prometheus scrapes three nodes: each panel of the dashboard has data, no alert fires, and a node that is killed does
fire the alert for it."""

import http.server
import itertools
import json
import os
import re
import socket
import subprocess
import tempfile
import threading
import time
import unittest
import urllib.error
import urllib.parse
import urllib.request
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
MONITORING = ROOT / "examples/monitoring"
PLUGIN = ROOT / "plugins/guests/dist/field-redactor.wasm"
# Longest wait for anything, in seconds: a slow machine needs most of it to start three brokers.
PATIENCE = 60
# Below the ephemeral range, so that no other socket gets a port before its process binds it.
PORTS = iter(range(11_000 + os.getpid() % 8_000, 20_000))


def is_free(port):
    try:
        socket.create_server(("127.0.0.1", port)).close()
    except OSError:
        return False
    return True


def free_ports(count):
    return list(itertools.islice(filter(is_free, PORTS), count))


def call(method, url, body=None, content_type="application/json"):
    """The status and the answer."""
    request = urllib.request.Request(url, body, {"content-type": content_type}, method=method)
    try:
        with urllib.request.urlopen(request, timeout=30) as answer:
            return answer.status, answer.read()
    except urllib.error.HTTPError as error:
        return error.code, error.read()


def wait(what, is_done):
    """Waits until `is_done` gives something true, and gives it back."""
    end = time.monotonic() + PATIENCE
    while time.monotonic() < end:
        try:
            if done := is_done():
                return done
        except OSError:
            pass
        time.sleep(0.2)
    raise AssertionError(f"waited {PATIENCE} s for {what}")


class Endpoint(http.server.BaseHTTPRequestHandler):
    """Takes what a queue pushes."""

    def do_POST(self):
        self.rfile.read(int(self.headers["content-length"]))
        self.send_response(204)
        self.end_headers()

    def log_message(self, *_):
        pass


class Monitoring(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.folder = Path(cls.enterClassContext(tempfile.TemporaryDirectory()))
        cls.brokers, cls.servers = cls.start_brokers()
        cls.prometheus = cls.start_prometheus()
        cls.is_over = threading.Event()
        cls.addClassCleanup(cls.is_over.set)
        cls.set_up_topic()
        threading.Thread(target=cls.use_the_broker, daemon=True).start()

    @classmethod
    def start(cls, name, words):
        log = open(cls.folder / f"{name}.log", "wb")
        process = subprocess.Popen(words, stdout=log, stderr=log, stdin=subprocess.DEVNULL)
        log.close()
        cls.addClassCleanup(process.wait)
        cls.addClassCleanup(process.kill)
        return process

    @classmethod
    def start_brokers(cls):
        clients, peers = free_ports(3), free_ports(3)
        members = ",".join(f"{node}=127.0.0.1:{port}" for node, port in enumerate(peers, 1))
        flags = ["--groups", "2", "--push-allow", "127.0.0.0/8", "--cluster", members]
        brokers = [
            cls.start(
                f"node-{node}",
                [os.environ["MILLRACE_BIN"], "serve", "--data", cls.folder / f"node-{node}", "--node", str(node)]
                + ["--listen", f"127.0.0.1:{port}", "--peer-listen", f"127.0.0.1:{peer}"]
                + flags,
            )
            for node, (port, peer) in enumerate(zip(clients, peers), 1)
        ]
        servers = [f"127.0.0.1:{port}" for port in clients]
        for server in servers:
            wait(server, lambda: call("GET", f"http://{server}/readyz")[0] == 200)
        return brokers, servers

    @classmethod
    def start_prometheus(cls):
        """With the files of the example, but quicker, and with the ports of these brokers."""
        config = (MONITORING / "prometheus.yml").read_text()
        config = re.sub(r"targets: \[.*7440.*\]", f"targets: {json.dumps(cls.servers)}", config)
        (cls.folder / "prometheus.yml").write_text(re.sub(r"_interval: 15s", "_interval: 1s", config))
        # The disk of this machine may be nearly full.
        alerts = (MONITORING / "alerts.yml").read_text().replace("free_ratio < 0.15", "free_ratio < 0")
        (cls.folder / "alerts.yml").write_text(re.sub(r"for: .*", "for: 2s", alerts))
        address = f"127.0.0.1:{free_ports(1)[0]}"
        words = ["prometheus", f"--config.file={cls.folder}/prometheus.yml", f"--web.listen-address={address}"]
        cls.start("prometheus", words + [f"--storage.tsdb.path={cls.folder}/prometheus"])
        wait("Prometheus", lambda: call("GET", f"http://{address}/-/ready")[0] == 200)
        return f"http://{address}"

    @classmethod
    def set_up_topic(cls):
        """A topic with a plugin, and a queue that pushes."""
        endpoint = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Endpoint)
        threading.Thread(target=endpoint.serve_forever, daemon=True).start()
        cls.addClassCleanup(endpoint.server_close)
        cls.addClassCleanup(endpoint.shutdown)
        plugin = {"name": "redactor", "version": "1.0.0"}
        plugin["config"] = {"rules": [{"action": "mask", "paths": ["/card"]}]}
        push = {"push": {"url": f"http://127.0.0.1:{endpoint.server_port}/"}}
        for path, body, content_type in [
            ("topics/t", b"{}", "application/json"),
            ("queues/q", b"{}", "application/json"),
            ("queues/pushed", json.dumps(push).encode(), "application/json"),
            ("plugins/redactor/versions/1.0.0", PLUGIN.read_bytes(), "application/wasm"),
            ("topics/t/subscriptions/s", json.dumps({"plugin": plugin, "to": {"queue": "q"}}).encode(), "application/json"),
            ("topics/t/subscriptions/p", json.dumps({"to": {"queue": "pushed"}}).encode(), "application/json"),
        ]:
            # A busy machine can cause an election.
            for _ in range(PATIENCE):
                status, answer = call("PUT", f"http://{cls.servers[0]}/v1/{path}", body, content_type)
                if status not in (503, 504):
                    break
                time.sleep(1)
            assert status in (200, 201), (path, answer)

    @classmethod
    def use_the_broker(cls):
        """Publishes, receives, and does something wrong, again and again."""
        server = f"http://{cls.servers[0]}/v1"
        while not cls.is_over.wait(0.1):
            try:
                call("POST", f"{server}/topics/t/messages", b'{"card": 1}')
                call("POST", f"{server}/topics/t/messages", b"no JSON", "text/plain")
                call("POST", f"{server}/queues/q/receive", b'{"max": 10}')
                call("GET", f"{server}/queues/none")
            except OSError:
                pass

    def ask(self, query):
        """What Prometheus answers: labels and value of each series."""
        query = query.replace("$job", "millrace").replace("$__rate_interval", "10s")
        status, answer = call("GET", f"{self.prometheus}/api/v1/query?" + urllib.parse.urlencode({"query": query}))
        self.assertEqual(status, 200, (query, answer))
        return [(one["metric"], one["value"][1]) for one in json.loads(answer)["data"]["result"]]

    def test_1_each_panel_has_data(self):
        dashboard = json.loads((MONITORING / "dashboard.json").read_text())
        panels = [panel for panel in dashboard["panels"] if panel["type"] != "row"]
        self.assertGreater(len(panels), 20)
        for panel in panels:
            for target in panel["targets"]:
                has_data = lambda: [value for _, value in self.ask(target["expr"]) if value != "NaN"]
                wait(f"data of {panel['title']}: {target['expr']}", has_data)

    def test_2_only_what_is_wrong_fires(self):
        """The plugin fails on purpose."""
        expected = {"MillraceEventsParked", "MillracePluginFails"}
        fired = lambda: {labels["alertname"] for labels, _ in self.ask('ALERTS{alertstate="firing"}')}
        wait("the alerts", lambda: fired() >= expected)
        self.assertEqual(fired(), expected)

    def test_3_a_node_that_is_killed_fires(self):
        self.brokers[2].kill()
        alert = 'ALERTS{alertstate="firing",alertname="MillraceNodeDown"}'
        fired = wait("the alert", lambda: self.ask(alert))
        self.assertEqual([labels["instance"] for labels, _ in fired], [self.servers[2]])


if __name__ == "__main__":
    unittest.main(verbosity=2)
