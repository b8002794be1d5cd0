"""Publishes, sends and receives orders with the HTTP API. Nothing but Python is needed."""

import json
import os
import urllib.request

SERVER = os.environ.get("MILLRACE_SERVER", "http://127.0.0.1:7440")


def call(method, path, body):
    """Asks the broker, and gives what it answers. A refusal raises HTTPError, which has the reason."""
    headers = {"content-type": "application/json"}
    if token := os.environ.get("MILLRACE_TOKEN"):
        headers["authorization"] = f"Bearer {token}"
    request = urllib.request.Request(SERVER + path, json.dumps(body).encode(), headers, method=method)
    with urllib.request.urlopen(request) as answer:
        return json.load(answer)


# The queue gets all events of the topic.
call("PUT", "/v1/queues/orders-py", {"visibility_seconds": 30})
call("PUT", "/v1/topics/shop-py", {})
call("PUT", "/v1/topics/shop-py/subscriptions/orders", {"to": {"queue": "orders-py"}})

call("POST", "/v1/topics/shop-py/messages", {"sku": "a-1", "count": 3})
call("POST", "/v1/queues/orders-py/messages", {"sku": "b-2", "count": 1})

# Each receive acknowledges the previous messages, and waits up to a second for more.
receipts: list[str] = []
while True:
    wanted = {"ack": receipts, "max": 10, "wait_seconds": 1}
    messages = call("POST", "/v1/queues/orders-py/receive", wanted)["messages"]
    if not messages:
        break
    for message in messages:
        print("received", message["event"]["data"])
    receipts = [message["receipt"] for message in messages]
