"""Uses the client that `run` has generated with openapi-python-client."""

import importlib
import os
import pkgutil
import unittest

import httpx
import millrace_client
from millrace_client import models
from millrace_client.api.queues import ack, get_queue, put_queue, receive, send
from millrace_client.api.topics import publish, put_subscription, put_topic

SERVER = os.environ["MILLRACE_SERVER"]
METHODS = {"get", "put", "post", "delete", "patch", "head", "options"}


def document():
    return httpx.get(f"{SERVER}/openapi.json", timeout=60).raise_for_status().json()


def event(number):
    return models.CloudEvent(
        specversion=models.CloudEventSpecversion("1.0"),
        id=str(number),
        source="/python",
        type_="order.placed",
        partitionkey=f"customer-{number}",
        data={"number": number},
    )


class Document(unittest.TestCase):
    def test_every_module_imports_and_every_operation_has_one(self):
        modules = list(pkgutil.walk_packages(millrace_client.__path__, "millrace_client."))
        for module in modules:
            importlib.import_module(module.name)
        generated = [it for it in modules if ".api." in it.name and not it.ispkg]
        paths = document()["paths"].values()
        self.assertEqual(len(generated), sum(len(METHODS & set(path)) for path in paths))

    def test_the_plain_document_keeps_all_media_types(self):
        paths = document()["paths"]
        for path in ["/v1/topics/{topic}/messages", "/v1/queues/{queue}/messages"]:
            self.assertCountEqual(
                paths[path]["post"]["requestBody"]["content"],
                [
                    "application/cloudevents+json",
                    "application/cloudevents-batch+json",
                    "application/json",
                    "application/octet-stream",
                    "text/plain",
                ],
            )


class Client(unittest.TestCase):
    def setUp(self):
        client = millrace_client.AuthenticatedClient(SERVER, os.environ["MILLRACE_TOKEN"])
        self.client = self.enterContext(client)

    def call(self, operation, *path, status=200, **arguments):
        response = operation.sync_detailed(*path, client=self.client, **arguments)
        self.assertEqual(response.status_code, status, response.content)
        return response.parsed

    def create_queue(self, name):
        body = models.QueueConfig(kind=models.QueueKind.FIFO)
        queue = self.call(put_queue, name, body=body, status=201)
        self.assertEqual((queue.name, queue.kind), (name, "fifo"))

    def consume(self, queue):
        """Receives and acknowledges the events 1 and 2, which must be all that the queue has."""
        body = models.ReceiveBody(max_=10, wait_seconds=20)
        messages = []
        while len(messages) < 2:
            received = self.call(receive, queue, body=body).messages
            self.assertTrue(received, f"{queue} lacks an event")
            messages += received
        self.assertCountEqual(
            [(it.event.id, it.event.partitionkey, it.event.data) for it in messages],
            [("1", "customer-1", {"number": 1}), ("2", "customer-2", {"number": 2})],
        )
        answer = self.call(ack, queue, body=models.AckBody([it.receipt for it in messages]))
        self.assertEqual((answer.acked, answer.failed), (2, []))
        counters = self.call(get_queue, queue).counters
        self.assertEqual((counters.ready, counters.leased), (0, 0))

    def test_published_events_reach_both_subscriptions(self):
        self.call(put_topic, "python", body=models.TopicConfig(), status=201)
        named = models.DestinationMap()
        named["eu"] = models.DestinationType0(queue="python-named")
        subscriptions = {
            "python-direct": models.DestinationsType0(queue="python-direct"),
            "python-named": models.DestinationsType2(destinations=named),
        }
        for name, to in subscriptions.items():
            self.create_queue(name)
            body = models.SubscriptionConfig(to=to)
            created = self.call(put_subscription, "python", name, body=body, status=201)
            self.assertEqual(created.to, to)

        answer = self.call(publish, "python", body=[event(1), event(2)])
        self.assertEqual([(it.id, it.deliveries) for it in answer.messages], [("1", 2), ("2", 2)])
        for name in subscriptions:
            self.consume(name)

    def test_sent_events_reach_the_queue(self):
        self.create_queue("python-sent")
        self.call(send, "python-sent", body=[event(1), event(2)])
        self.consume("python-sent")

    def test_a_wrong_token_is_refused_with_a_problem(self):
        self.client = self.enterContext(millrace_client.AuthenticatedClient(SERVER, "wrong"))
        self.assertEqual(self.call(get_queue, "python-sent", status=401).status, 401)
