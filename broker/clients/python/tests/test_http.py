"""Forms of HTTP that the broker does not use, but a proxy in front of it may."""

import socket
import unittest

import millrace
from test_python import PATIENCE

OK = b"HTTP/1.1 200 OK\r\ncontent-type: application/json\r\n"
SIZED = OK + b"content-length: 3\r\n\r\n[1]"


class Http(unittest.TestCase):
    def setUp(self):
        self.server = socket.create_server(("127.0.0.1", 0))
        self.addCleanup(self.server.close)
        self.server.settimeout(PATIENCE)
        url = f"http://127.0.0.1:{self.server.getsockname()[1]}"
        self.client = millrace.Client(url, timeout=3 * PATIENCE, request_timeout=PATIENCE)
        self.addCleanup(self.client.close, 0)

    def accept(self):
        connection = self.server.accept()[0]
        self.addCleanup(connection.close)
        connection.settimeout(PATIENCE)
        return connection

    def respond(self, connection, response):
        request = b""
        while not request.endswith(b"\r\n\r\n"):
            self.assertTrue(piece := connection.recv(4096), "the client closed the connection")
            request += piece
        connection.sendall(response)

    def test_one_connection_carries_all_framings(self):
        connection = None
        for method, response, expected in (
            ("POST", SIZED, [1]),
            ("HEAD", SIZED.removesuffix(b"[1]"), None),
            ("POST", b"HTTP/1.1 103 Early Hints\r\nlink: </a>\r\n\r\n" + SIZED, [1]),
            ("POST", b"HTTP/1.1 204 No Content\r\n\r\n", None),
            ("POST", OK + b"transfer-encoding: chunked\r\n\r\n1\r\n[\r\n1\r\n]\r\n0\r\n\r\n", []),
        ):
            result = self.client.request(method, "/v1/any")
            connection = connection or self.accept()
            self.respond(connection, response)
            self.assertEqual(result.result(PATIENCE), expected)

    def test_a_truncated_response_leaves_the_request_in_doubt(self):
        for response in (SIZED[:-1], OK, OK + b"transfer-encoding: chunked\r\n\r\n1\r\n1\r\n"):
            result = self.client.request("POST", "/v1/any")
            with self.accept() as connection:
                self.respond(connection, response)
            self.assertRaises(millrace.OutcomeUnknown, result.result, PATIENCE)

    def test_a_surplus_response_closes_the_connection(self):
        result = self.client.request("POST", "/v1/any")
        self.respond(connection := self.accept(), SIZED + SIZED.replace(b"[1]", b"[2]"))
        self.assertEqual((result.result(PATIENCE), connection.recv(1)), ([1], b""))
