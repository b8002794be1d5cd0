"""The shop's web service: `POST /orders` publishes an order. Usage: service.py [PORT]"""

import json
import sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import millrace

orders = millrace.Client().topic("orders")


class Handler(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        if self.path != "/orders":
            return self.respond(404, {"error": "not_found"})
        try:
            order = json.loads(self.rfile.read(int(self.headers.get("Content-Length", 0))))
            # The result arrives once the order is stored. The topic's schema validates it.
            accepted = orders.publish(order, type="order.placed").result()
        except ValueError:
            self.respond(400, {"error": "invalid_json"})
        except millrace.Error as error:
            self.respond(422 if error.status == 422 else 503, {"error": error.code})
        else:
            self.respond(202, {"sequence": accepted.sequence})

    def respond(self, status: int, body: object) -> None:
        self.send_response(status)
        self.send_header("Content-Type", "application/json")
        self.end_headers()
        self.wfile.write(json.dumps(body).encode())


if __name__ == "__main__":
    port = int(sys.argv[1]) if len(sys.argv) > 1 else 8000
    with ThreadingHTTPServer(("127.0.0.1", port), Handler) as server:
        print(f"listening on http://127.0.0.1:{server.server_port}", flush=True)
        server.serve_forever()
