"""Event Grid namespaces, with the SDK for Python.

The broker's address comes from MILLRACE_SERVER, and its token from MILLRACE_OPERATOR_TOKENS.
"""

import json
import os
import time
import unittest
import urllib.request
from pathlib import Path

from azure.core.credentials import AzureKeyCredential
from azure.core.exceptions import (
    ClientAuthenticationError,
    HttpResponseError,
    ResourceNotFoundError,
)
from azure.core.messaging import CloudEvent
from azure.eventgrid import EventGridConsumerClient, EventGridPublisherClient

SERVER = os.environ["MILLRACE_SERVER"]
TOKEN = Path(os.environ["MILLRACE_OPERATOR_TOKENS"]).read_text().split()[-1]


def put(path, body):
    """Creates something by the native API."""
    headers = {"content-type": "application/json", "authorization": f"Bearer {TOKEN}"}
    request = urllib.request.Request(
        SERVER + path, json.dumps(body).encode(), headers, method="PUT"
    )
    urllib.request.urlopen(request, timeout=30).close()


def clients(topic, subscription="all", key=TOKEN):
    """A client that publishes, and one that consumes."""
    key = AzureKeyCredential(key)
    publisher = EventGridPublisherClient(SERVER, key, namespace_topic=topic, retry_total=0)
    consumer = EventGridConsumerClient(
        SERVER, key, namespace_topic=topic, subscription=subscription, retry_total=0
    )
    return publisher, consumer


def set_up(topic, **config):
    """A topic whose events all go to a queue."""
    put(f"/v1/queues/{topic}", config)
    put(f"/v1/topics/{topic}", {})
    put(f"/v1/topics/{topic}/subscriptions/all", {"to": {"queue": topic}})
    return clients(topic)


class EventGrid(unittest.TestCase):
    def test_events_come_out_as_they_went_in(self):
        publisher, consumer = set_up("python")
        sent = [
            CloudEvent("/shop", "order", data={"a": [1, "é"]}, subject="s", extensions={"x": "y"}),
            CloudEvent("/shop", "bytes", data=b"\x00\x01"),
            CloudEvent("/shop", "text", data="plain"),
            CloudEvent("/shop", "none", data=None),
        ]
        publisher.send(sent)
        publisher.send(sent[0])
        got = consumer.receive(max_events=100, max_wait_time=10)
        self.assertEqual([it.event.id for it in got], [it.id for it in [*sent, sent[0]]])
        self.assertEqual([it.event.data for it in got[:4]], [it.data for it in sent])
        self.assertEqual((got[0].event.subject, got[0].event.extensions), ("s", {"x": "y"}))
        self.assertEqual({it.broker_properties.delivery_count for it in got}, {1})
        tokens = [it.broker_properties.lock_token for it in got]
        done = consumer.acknowledge(lock_tokens=[*tokens, "no token"])
        self.assertEqual(done.succeeded_lock_tokens, tokens)
        self.assertEqual([it.lock_token for it in done.failed_lock_tokens], ["no token"])
        self.assertEqual(done.failed_lock_tokens[0].error.code, "receipt_invalid")

    def test_locks_are_released_renewed_and_rejected(self):
        put("/v1/queues/locks-dead", {})
        dead_letter = {"queue": "locks-dead", "max_receives": 9}
        # If a stall of the machine outlasts the lock, the steps run again with a longer one.
        for seconds in (2, 16):
            topic = f"locks-{seconds}"
            publisher, consumer = set_up(topic, visibility_seconds=seconds, dead_letter=dead_letter)
            publisher.send(CloudEvent("/shop", "order", data=1))
            began = time.monotonic()
            first = consumer.receive(max_wait_time=10)[0].broker_properties.lock_token
            released = consumer.release(lock_tokens=[first])
            second = consumer.receive(max_wait_time=10)[0].broker_properties.lock_token
            put(f"/v1/queues/{topic}", {"visibility_seconds": 600, "dead_letter": dead_letter})
            renewed = consumer.renew_locks(lock_tokens=[second])
            if time.monotonic() - began < seconds - 0.1:
                break
        self.assertEqual(released.succeeded_lock_tokens, [first])
        self.assertEqual(renewed.succeeded_lock_tokens, [second])
        # The lock outlasts its first term.
        time.sleep(seconds + 0.5)
        self.assertEqual(consumer.renew_locks(lock_tokens=[second]).succeeded_lock_tokens, [second])
        self.assertEqual(len(consumer.acknowledge(lock_tokens=[first]).failed_lock_tokens), 1)
        self.assertEqual(consumer.reject(lock_tokens=[second]).succeeded_lock_tokens, [second])
        put(f"/v1/topics/{topic}/subscriptions/dead", {"to": {"queue": "locks-dead"}})
        letters = clients(topic, "dead")[1].receive(max_wait_time=10)
        self.assertEqual([it.event.data for it in letters], [1])

    def test_mistakes_raise_what_the_sdk_has_for_them(self):
        publisher, consumer = set_up("mistakes")
        event = CloudEvent("/shop", "order", data=1)
        with self.assertRaises(ResourceNotFoundError):
            clients("absent")[0].send(event)
        with self.assertRaises(ResourceNotFoundError) as missing:
            clients("mistakes", "absent")[1].receive()
        self.assertEqual(missing.exception.error.code, "subscription_not_found")
        with self.assertRaises(ClientAuthenticationError):
            clients("mistakes", key="wrong")[0].send(event)
        with self.assertRaises(HttpResponseError) as refused:
            consumer.receive(max_events=101)
        self.assertIn("must be 1 to 100", refused.exception.message)
        with self.assertRaises(HttpResponseError) as refused:
            publisher.send(CloudEvent("/shop", "order", data="x" * 1_048_577))
        self.assertEqual(refused.exception.status_code, 413)
