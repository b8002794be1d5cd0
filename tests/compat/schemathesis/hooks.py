"""Pins every address in the fuzzer's requests to a loopback port that this process holds."""

import socket

import schemathesis

# Bound and never listening: connections are refused, and no other program can take the port.
CLOSED = socket.socket()
CLOSED.bind(("127.0.0.1", 0))
ADDRESS = f"127.0.0.1:{CLOSED.getsockname()[1]}"

# Fields that the broker connects to. `slack` and `webhook` may be a URL in invalid requests.
TARGETS = {
    "address": ADDRESS,
    "url": f"http://{ADDRESS}/",
    "urls": f"http://{ADDRESS}/",
    "slack": f"http://{ADDRESS}/",
    "webhook": f"http://{ADDRESS}/",
}


def pinned(value, field=None):
    if isinstance(value, dict):
        return {key: pinned(item, key) for key, item in value.items()}
    if isinstance(value, list):
        return [pinned(item, field) for item in value]
    if isinstance(value, str):
        return TARGETS.get(field, value)
    return value


@schemathesis.hook
def before_call(_context, case, _kwargs):
    case.body = pinned(case.body)
