"""Whatever is sent by one protocol is received by each other one, as it was."""

import json
import time
import unittest
import urllib.request
from pathlib import Path

import boto3
from azure.core.credentials import AzureKeyCredential
from azure.core.messaging import CloudEvent
from azure.eventgrid import EventGridConsumerClient, EventGridPublisherClient
from clients import SERVER, account, http
from cmq.topic import Message as Published
from hypothesis import given, settings
from hypothesis import strategies as st

KEY = {"aws_access_key_id": "any", "aws_secret_access_key": "any", "region_name": "eu-west-1"}
SQS, SNS = (boto3.client(name, endpoint_url=SERVER, **KEY) for name in ("sqs", "sns"))
TOPIC = "arn:aws:sns:eu-west-1:000000000000:"
ROUTER = Path("plugins/guests/dist/content-router.wasm")

# What AWS takes: XML 1.0 less the control characters, which the tests of SQS have.
TEXTS = st.text(
    st.characters(codec="utf-8", exclude_categories=["Cc"], exclude_characters="\ufffe\uffff"),
    min_size=1,
    max_size=60,
)
VALUES = st.recursive(
    st.none() | st.booleans() | st.integers(-(2**53), 2**53) | TEXTS,
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(TEXTS, inner, max_size=3),
    max_leaves=6,
)
DOCUMENTS = VALUES.filter(lambda it: isinstance(it, (dict, list))).map(json.dumps)


def value(text):
    """The data of an event for a body: JSON if the body is an object or an array."""
    if not text or text[0] not in "{[" or text[-1] not in "}]":
        return text
    try:
        return json.loads(text)
    except json.JSONDecodeError:
        return text


def grid(kind, **options):
    return kind(SERVER, AzureKeyCredential("any"), namespace_topic="all", **options)


def members(body):
    """The members of an event that a body is: text is told from a string of JSON by its type."""
    kind = "text/plain" if isinstance(value(body), str) else "application/json"
    return {"data": value(body), "datacontenttype": kind}


def publish_native(body):
    event = {"specversion": "1.0", "id": "1", "source": "/a", "type": "b", **members(body)}
    headers = {"content-type": "application/cloudevents+json"}
    http("POST", "/v1/topics/all/messages", event, headers)


def receive_native(queue):
    message = http("POST", f"/v1/queues/{queue}/receive", {"wait_seconds": 10})["messages"][0]
    http("POST", f"/v1/queues/{queue}/ack", {"receipts": [message["receipt"]]})
    return message["event"]["data"]


def receive_sqs(queue):
    message = SQS.receive_message(QueueUrl=queue, WaitTimeSeconds=10)["Messages"][0]
    SQS.delete_message(QueueUrl=queue, ReceiptHandle=message["ReceiptHandle"])
    return message["Body"]


def receive_cmq(queue):
    queue = account().get_queue(queue)
    message = queue.receive_message(10)
    queue.delete_message(message.receiptHandle)
    return message.msgBody


def receive_grid(queue):
    consumer = grid(EventGridConsumerClient, subscription=queue)
    detail = consumer.receive(max_events=1, max_wait_time=10)[0]
    consumer.acknowledge(lock_tokens=[detail.broker_properties.lock_token])
    return detail.event.data


SENDERS = {
    "native": publish_native,
    "sns": lambda body: SNS.publish(TopicArn=TOPIC + "all", Message=body),
    "cmq": lambda body: account().get_topic("all").publish_message(Published(body), ""),
    "grid": lambda body: grid(EventGridPublisherClient).send(CloudEvent("/a", "b", **members(body))),
}
RECEIVERS = {
    "native": receive_native,
    "sqs": receive_sqs,
    "cmq": receive_cmq,
    "grid": receive_grid,
}


class Matrix(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        http("PUT", "/v1/topics/all", {})
        for name in RECEIVERS:
            http("PUT", f"/v1/queues/{name}", {})
            http("PUT", f"/v1/topics/all/subscriptions/{name}", {"to": {"queue": name}})

    @settings(max_examples=25, deadline=None, database=None, derandomize=True)
    @given(TEXTS | DOCUMENTS)
    def test_each_body_comes_out_as_it_went_in(self, body):
        for name in RECEIVERS:
            http("POST", f"/v1/queues/{name}/purge", {})
        for sender, send in SENDERS.items():
            send(body)
            for receiver, receive in RECEIVERS.items():
                got, way = receive(receiver), f"from {sender} to {receiver}"
                # Those who deal in text keep every space of it.
                if {sender, receiver} <= {"sns", "sqs", "cmq"}:
                    self.assertEqual(got, body, way)
                self.assertEqual(value(got) if isinstance(got, str) else got, value(body), way)

    def test_a_message_passes_a_plugin_a_dead_letter_queue_and_a_redrive(self):
        """SNS publishes, a plugin routes, the native API rejects, SQS redrives, CMQ receives."""
        http("PUT", "/v1/queues/dead", {})
        dead_letter = {"queue": "dead", "max_receives": 3}
        http("PUT", "/v1/queues/eu", {"dead_letter": dead_letter})
        http("PUT", "/v1/queues/rest", {})
        http("PUT", "/v1/topics/routed", {})
        upload("/v1/plugins/content-router/versions/1.0.0", ROUTER.read_bytes())
        rules = [{"attributes": {"region": "eu"}, "data": {"/n": 1}, "to": ["eu"]}]
        plugin = {"name": "content-router", "version": "1.0.0"}
        plugin["config"] = {"rules": rules, "default": ["rest"]}
        to = {"destinations": {"eu": {"queue": "eu"}, "rest": {"queue": "rest"}}}
        http("PUT", "/v1/topics/routed/subscriptions/router", {"plugin": plugin, "to": to})

        for region in ("eu", "us"):
            attributes = {"region": {"DataType": "String", "StringValue": region}}
            SNS.publish(TopicArn=TOPIC + "routed", Message='{"n": 1}', MessageAttributes=attributes)
        self.assertEqual(receive_sqs("rest"), '{"n": 1}')
        message = http("POST", "/v1/queues/eu/receive", {"wait_seconds": 10})["messages"][0]
        http("POST", "/v1/queues/eu/reject", {"receipts": [message["receipt"]]})
        source = "arn:aws:sqs:eu-west-1:000000000000:dead"
        SQS.start_message_move_task(SourceArn=source)
        queue = account().get_queue("eu")
        again = queue.receive_message(10)
        self.assertEqual((again.msgBody, again.msgId), ('{"n": 1}', message["event"]["id"]))
        queue.delete_message(again.receiptHandle)
        for name in ("eu", "dead"):
            self.assertEqual(entries(name), 0, name)


def upload(path, component):
    """Stores a plugin, and waits until it is compiled."""
    headers = {"content-type": "application/wasm"}
    request = urllib.request.Request(SERVER + path, component, headers, method="PUT")
    urllib.request.urlopen(request, timeout=120).close()


def entries(queue):
    """How many messages a queue holds, once what was under way has arrived."""
    time.sleep(0.2)
    shown = http("GET", f"/v1/queues/{queue}")["counters"]
    return shown["ready"] + shown["leased"] + shown["delayed"]
