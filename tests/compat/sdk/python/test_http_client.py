"""Python's own HTTP client, which writes all of a request before it looks for an answer.

The broker's address comes from MILLRACE_SERVER.
"""

import gzip
import http.client
import json
import os
import unittest
from urllib.parse import urlsplit

SERVER = urlsplit(os.environ["MILLRACE_SERVER"])


def call(method, path, body, headers=None):
    connection = http.client.HTTPConnection(SERVER.hostname, SERVER.port, timeout=30)
    try:
        connection.request(method, path, body, headers or {})
        answer = connection.getresponse()
        return answer.status, answer.headers, json.loads(answer.read())
    finally:
        connection.close()


class HttpClient(unittest.TestCase):
    def test_a_refusal_of_a_large_body_is_read(self):
        for size in (700_000, 3_900_000, 20_000_000):
            for _ in range(5):
                status, _, problem = call("POST", "/v1/topics/no-such-topic/messages", b"x" * size)
                self.assertEqual((status, problem["code"]), (404, "topic_not_found"), size)
                status, _, problem = call("POST", "/no/such/path", b"x" * size)
                self.assertEqual((status, problem["code"]), (404, "not_found"), size)

    def test_bodies_and_answers_in_gzip(self):
        headers = {"content-type": "application/json", "content-encoding": "gzip"}
        status, _, _ = call("PUT", "/v1/queues/python-gzip", gzip.compress(b"{}"), headers)
        self.assertIn(status, (200, 201))
        status, headers, problem = call("PUT", "/v1/queues/python-gzip", b"{}", {"content-encoding": "br"})
        self.assertEqual((status, problem["code"]), (415, "unsupported_encoding"))
        self.assertEqual(headers["accept-encoding"], "gzip, zstd")
        connection = http.client.HTTPConnection(SERVER.hostname, SERVER.port, timeout=30)
        connection.request("GET", "/openapi.json", headers={"accept-encoding": "gzip"})
        answer = connection.getresponse()
        self.assertEqual(answer.headers["content-encoding"], "gzip")
        self.assertTrue(json.loads(gzip.decompress(answer.read()))["openapi"].startswith("3.1"))
        connection.close()


if __name__ == "__main__":
    unittest.main()
