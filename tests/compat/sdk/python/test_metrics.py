"""The parsers of the PyPI package `prometheus-client` read `/metrics` in both formats.

Its OpenMetrics parser is strict: it refuses what Prometheus itself would let pass. The broker's address comes from
MILLRACE_SERVER.
"""

import json
import os
import unittest
import urllib.error
import urllib.request
from pathlib import Path

from prometheus_client.openmetrics.parser import text_string_to_metric_families as read_openmetrics
from prometheus_client.parser import text_string_to_metric_families as read_classic

SERVER = os.environ["MILLRACE_SERVER"]
PLUGIN = Path(__file__).resolve().parents[4] / "plugins/guests/dist/field-redactor.wasm"
OPENMETRICS = "application/openmetrics-text; version=1.0.0"


def call(method, path, body=None, content_type="application/json"):
    request = urllib.request.Request(SERVER + path, body, {"content-type": content_type}, method=method)
    with urllib.request.urlopen(request, timeout=60) as answer:
        return answer.read()


def scrape(accept=None):
    headers = {"accept": accept} if accept else {}
    request = urllib.request.Request(SERVER + "/metrics", headers=headers)
    with urllib.request.urlopen(request, timeout=30) as answer:
        return answer.headers["content-type"], answer.read().decode()


class Metrics(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        """A plugin runs and fails, and a request is refused, so that every kind of series is there."""
        call("PUT", "/v1/topics/metrics", b"{}")
        call("PUT", "/v1/queues/metrics", b"{}")
        call("PUT", "/v1/plugins/metrics/versions/1.0.0", PLUGIN.read_bytes(), "application/wasm")
        config = {"rules": [{"action": "mask", "paths": ["/card"]}]}
        plugin = {"name": "metrics", "version": "1.0.0", "config": config}
        subscription = {"plugin": plugin, "to": {"queue": "metrics"}}
        call("PUT", "/v1/topics/metrics/subscriptions/all", json.dumps(subscription).encode())
        call("POST", "/v1/topics/metrics/messages", b'{"card": 1}')
        call("POST", "/v1/topics/metrics/messages", b"no JSON", "text/plain")
        try:
            call("GET", "/v1/queues/no-such-queue")
        except urllib.error.HTTPError as error:
            assert error.code == 404, error

    def families(self, read, text):
        families = list(read(text))
        names = [family.name for family in families]
        self.assertEqual(len(names), len(set(names)), "no family comes twice")
        for family in families:
            self.assertRegex(family.documentation, r"^[A-Z0-9].*[^.]\.$", family.name)
            self.assertNotEqual(family.type, "unknown", family.name)
        return {family.name: family for family in families}

    def assert_counted(self, families):
        for name, labels in [
            ("millrace_events_published", {}),
            ("millrace_plugin_events", {"plugin": "metrics@1.0.0"}),
            ("millrace_plugin_failures", {"plugin": "metrics@1.0.0"}),
            ("millrace_http_problems", {"code": "queue_not_found"}),
        ]:
            samples = families[name].samples
            found = [one for one in samples if labels.items() <= one.labels.items()]
            self.assertTrue(found and found[0].value >= 1, (name, samples))

    def test_the_default_is_the_format_of_prometheus(self):
        content_type, text = scrape()
        self.assertEqual(content_type, "text/plain; version=0.0.4; charset=utf-8")
        self.assert_counted(self.families(read_classic, text))
        self.assertIn("# TYPE millrace_events_published_total counter\n", text)
        self.assertNotIn("# EOF", text)

    def test_the_strict_parser_reads_openmetrics(self):
        content_type, text = scrape(OPENMETRICS)
        self.assertEqual(content_type, "application/openmetrics-text; version=1.0.0; charset=utf-8")
        families = self.families(read_openmetrics, text)
        self.assert_counted(families)
        seconds = families["millrace_http_request_seconds"]
        self.assertEqual(seconds.type, "histogram")
        self.assertIn("+Inf", {one.labels.get("le") for one in seconds.samples})


if __name__ == "__main__":
    unittest.main()
