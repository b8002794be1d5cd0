"""What failed calls leave behind, and headers that are refused."""

import gc
import socket
import time
import tracemalloc
import unittest

import millrace
from test_python import PATIENCE, WithQueue

EVENT_BYTES = 900_000


class Failures(WithQueue, unittest.TestCase):
    def test_failed_events_are_freed_without_a_collection(self):
        closed = socket.socket()
        self.addCleanup(closed.close)
        closed.bind(("127.0.0.1", 0))
        gc.disable()
        self.addCleanup(gc.enable)
        self.addCleanup(tracemalloc.stop)
        # No connection, no response, and the broker's refusal.
        for url in (f"http://127.0.0.1:{closed.getsockname()[1]}", self.silent_url(), None):
            with self.subTest(url), millrace.Client(url, timeout=1) as client:
                tracemalloc.start()
                sent = [client.queue(f"absent-{it}").send("x" * EVENT_BYTES) for it in range(4)]
                self.assertTrue(all(it.exception() for it in sent))
                # A connection that is closing may still have a buffer.
                deadline = time.monotonic() + PATIENCE / 10
                while max(it.size for it in tracemalloc.take_snapshot().traces) >= EVENT_BYTES:
                    self.assertLess(time.monotonic(), deadline, "an event is still in memory")
                    time.sleep(0.1)
                tracemalloc.stop()

    def test_none_leaves_a_parameter_out(self):
        page = self.client.request("GET", "/v1/queues", query={"prefix": None}).result()
        self.assertTrue(page["items"])

    def test_a_malformed_method_is_refused_at_once(self):
        with self.assertRaisesRegex(ValueError, "method"):
            self.client.request("GET ", "/v1/queues")

    def test_a_malformed_header_is_refused_at_once(self):
        for headers in ({"a b": "c"}, {"a": "b\nc"}, {"a": "b "}):
            with self.assertRaisesRegex(ValueError, "malformed"):
                self.client.request("POST", f"{self.path}/purge", headers=headers)
