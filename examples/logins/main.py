"""Publishes failed logins, and checks what two subscriptions with the plugin event-counter make of them."""

import json
import os
import random
import sys
import time
import urllib.request
from collections import Counter

SERVER = os.environ["MILLRACE_SERVER"]
USERS = ["ann", "bob", "eve", "Ann", "EVE"]
LOGINS = "/v1/topics/logins"
SUBSCRIPTIONS = {
    # One alert an hour for each user.
    "alerts": {"by": "subject", "at_most": 1, "within_seconds": 3600},
    # Each event tells which attempt of its user it is: at the fifth one, somebody may lock the account.
    "attempts": {"by": "subject", "attribute": "attempt"},
}


def call(method, path, body=None, kind="application/json"):
    """Sends a request, and gives the answer."""
    data = body if body is None else json.dumps(body).encode()
    request = urllib.request.Request(SERVER + path, data, {"content-type": kind}, method=method)
    with urllib.request.urlopen(request, timeout=60) as answer:
        return json.load(answer)


def plugin(config):
    return {"name": "event-counter", "version": "1.0.0", "config": config}


def wait(is_over):
    while not is_over():
        time.sleep(0.05)


def fail(count):
    """Publishes failed logins of random users, and waits until all are counted. Gives the users."""
    users = random.choices(USERS, k=count)
    event = {"specversion": "1.0", "source": "/login", "type": "login.failed"}
    events = [event | {"id": f"{time.time_ns()}-{at}", "subject": user} for at, user in enumerate(users)]
    call("POST", f"{LOGINS}/messages", events, "application/cloudevents-batch+json")
    for name in SUBSCRIPTIONS:
        wait(lambda: call("GET", f"{LOGINS}/subscriptions/{name}/cursor")["lag"] == 0)
    return users


def receive(queue):
    """All events of a queue."""
    events = []
    while messages := call("POST", f"/v1/queues/{queue}/receive", {"max": 1000})["messages"]:
        events += [message["event"] for message in messages]
        call("POST", f"/v1/queues/{queue}/ack", {"receipts": [message["receipt"] for message in messages]})
    return events


def attempts():
    return [(event["subject"], int(event["attempt"])) for event in receive("attempts")]


def numbered(users, before, same=str):
    """What the subscription `attempts` is to say. `same` gives users that are one the same name."""
    counts = Counter(before)
    for user in users:
        counts[same(user)] += 1
        yield user, counts[same(user)]


def ignore_case():
    """From now on Ann and ann are one user: the plugin adds up what it has counted of both."""
    path = f"{LOGINS}/subscriptions/attempts/deployments"
    config = SUBSCRIPTIONS["attempts"] | {"ignore_case": True}
    begun = call("POST", path, {"plugin": plugin(config), "state": "migrate"})
    wait(lambda: call("GET", f"{path}/{begun['id']}")["state"] != "running")
    return call("GET", f"{path}/latest")["reason"]


def main():
    call("PUT", LOGINS, {})
    for name, config in SUBSCRIPTIONS.items():
        call("PUT", f"/v1/queues/{name}", {})
        subscription = {"run": "from_events", "plugin": plugin(config), "to": {"queue": name}}
        call("PUT", f"{LOGINS}/subscriptions/{name}", subscription)

    users = fail(500)
    alerts = [event["subject"] for event in receive("alerts")]
    are_alerted = sorted(alerts) == sorted(set(users))
    are_counted = attempts() == list(numbered(users, {}))
    print(f"{len(users)} failed logins, {len(alerts)} alerts: one for each user: {are_alerted}")
    print(f"the attempts of each user are numbered: {are_counted}")

    print(f"users are the same whatever the case of their letters: {ignore_case()}")
    before = Counter(user.lower() for user in users)
    users = fail(100)
    are_added = attempts() == list(numbered(users, before, str.lower))
    print(f"their attempts go on together from what was counted apart: {are_added}")
    return 0 if are_alerted and are_counted and are_added else 1


if __name__ == "__main__":
    sys.exit(main())
