"""Places orders before, during and after a command, and checks what the workers did with them.

Usage: traffic.py SERVICE_URL WORKERS_OUTPUT COMMAND…

The command is expected to lower the limit of a small order from 1000 to 100.
"""

import itertools
import json
import subprocess
import sys
import time
import urllib.error
import urllib.request
from collections import Counter
from pathlib import Path
from typing import Any

service, workers_output, *command = sys.argv[1:]
totals = itertools.cycle([15, 40, 250, 80, 25, 600, 60, 2500, 120])
# The outcomes that are right for each accepted order.
expected: dict[str, set[str]] = {}


def post(order: dict[str, Any]) -> int:
    request = urllib.request.Request(f"{service}/orders", json.dumps(order).encode())
    try:
        with urllib.request.urlopen(request, timeout=120) as response:
            return int(response.status)
    except urllib.error.HTTPError as error:
        return error.code


def place_order(*limits: int) -> None:
    """Places an order that may be routed by any of these limits."""
    number, total = len(expected) + 1, next(totals)
    name, country = f"order-{number}", "DE" if number % 25 else "AQ"
    status = post({"id": name, "total": total, "country": country, "card": "4242424242424242"})
    if status != 202:
        sys.exit(f"{name} got status {status}")
    outcomes = {"reviewed" if total > limit else "shipped" for limit in limits}
    expected[name] = outcomes if country == "DE" else {"refunded"}


def handled_orders() -> list[dict[str, Any]]:
    """Waits until the workers have printed every order."""
    deadline = time.monotonic() + 120
    while True:
        # The last line is empty, or still being written.
        orders = [json.loads(line) for line in Path(workers_output).read_text().split("\n")[:-1]]
        missing = expected.keys() - {order["id"] for order in orders}
        if not missing:
            return orders
        if time.monotonic() > deadline:
            sys.exit(f"{len(missing)} orders were not handled, such as {min(missing)}")
        time.sleep(0.2)


if post({"id": "no-total", "country": "DE"}) != 422:
    sys.exit("an order without a total was not refused")
for _ in range(200):
    place_order(1000)
with subprocess.Popen(command) as change:
    while change.poll() is None:
        place_order(1000, 100)
        time.sleep(0.03)
if change.returncode != 0:
    sys.exit(change.returncode)
for _ in range(50):
    place_order(100)

handled = handled_orders()
for order in handled:
    is_routed = order["outcome"] in expected.get(order["id"], ())
    if not is_routed or order["card"] != "************4242":
        sys.exit(f"wrongly handled: {order}")
counts = Counter({order["id"]: order["outcome"] for order in handled}.values())
summary = ", ".join(f"{count} {outcome}" for outcome, count in counts.most_common())
print(f"\nAll {len(expected)} orders were handled, with masked cards: {summary}.")
