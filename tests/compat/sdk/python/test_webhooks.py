"""The PyPI package `standardwebhooks` verifies what a queue pushes.

The broker's address comes from MILLRACE_SERVER. It must be allowed to push to this machine, and
trust `localhost.pem`.
"""

import json
import os
import queue
import ssl
import threading
import unittest
import urllib.request
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

from standardwebhooks import Webhook, WebhookVerificationError

SERVER = os.environ["MILLRACE_SERVER"]
OLD = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw"
CERTIFICATE = Path(__file__).with_name("localhost.pem")
NEW = "whsec_C2FVsBQIhrscChlQIMV+b5sSYspob7oD"


def call(method, path, body):
    headers = {"content-type": "application/json"}
    request = urllib.request.Request(SERVER + path, json.dumps(body).encode(), headers, method=method)
    with urllib.request.urlopen(request, timeout=30) as answer:
        return json.load(answer)


class Endpoint(BaseHTTPRequestHandler):
    posted = queue.Queue()

    def do_POST(self):
        body = self.rfile.read(int(self.headers["content-length"]))
        self.posted.put((body, dict(self.headers)))
        self.send_response(204)
        self.end_headers()

    def log_message(self, *_):
        pass


def serve(tls=None):
    """An endpoint on a free port."""
    server = HTTPServer(("127.0.0.1", 0), Endpoint)
    if tls:
        server.socket = tls.wrap_socket(server.socket, server_side=True)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return server


class Webhooks(unittest.TestCase):
    def test_a_push_to_https_is_encrypted(self):
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(CERTIFICATE)
        server = serve(tls)
        url = f"https://localhost:{server.server_port}/"
        call("PUT", "/v1/queues/python-https", {"push": {"url": url}})
        call("POST", "/v1/queues/python-https/messages", {"secret": 1})
        body, _ = Endpoint.posted.get(timeout=30)
        self.assertEqual(json.loads(body), {"secret": 1})
        server.shutdown()

    def test_either_key_verifies_a_push_and_another_does_not(self):
        server = serve()
        url = f"http://127.0.0.1:{server.server_port}/"
        call("PUT", "/v1/queues/python-hook", {"push": {"url": url, "secrets": [OLD, NEW]}})
        call("POST", "/v1/queues/python-hook/messages", {"grüße": [1, 2.50]})
        body, headers = Endpoint.posted.get(timeout=30)
        for secret in (OLD, NEW):
            self.assertEqual(Webhook(secret).verify(body, headers), {"grüße": [1, 2.5]})
        with self.assertRaises(WebhookVerificationError):
            Webhook("whsec_" + "A" * 32).verify(body, headers)
        server.shutdown()
