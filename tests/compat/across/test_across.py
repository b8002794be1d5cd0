"""What comes in by one protocol goes out by each other one."""

import json

from clients import Case, account, http, sqs
from cmq.queue import Message
from cmq.topic import Message as Published

BODIES = [
    "hello 世界 & = %+",
    '{"a": 1, "b": [2]}',
    "[1]",
    "{no JSON}",
    "@all",
    " x ",
    "tab\tand\nline",
    "7",
]


class Across(Case):
    def setUp(self):
        for name in ("across", "across-sqs", "across-tags"):
            http("PUT", f"/v1/queues/{name}", {})
        http("PUT", "/v1/topics/across", {})
        http("PUT", "/v1/topics/across/subscriptions/sqs", {"to": {"queue": "across-sqs"}})
        tagged = {"to": {"queue": "across-tags"}, "filter": {"tags": ["b"]}}
        http("PUT", "/v1/topics/across/subscriptions/tags", tagged)

    def native(self, queue):
        """The messages of a queue, by the native API."""
        return http("POST", f"/v1/queues/{queue}/receive", {"max": 100})["messages"]

    def test_messages_of_cmq_are_events_and_messages_of_sqs(self):
        topic = account().get_topic("across")
        sent = [topic.publish_message(Published(body, ["a", "b"]), "x.y") for body in BODIES]
        got = []
        while messages := sqs(
            "ReceiveMessage",
            QueueUrl="across-sqs",
            MaxNumberOfMessages=10,
            MessageAttributeNames=["All"],
        ).get("Messages"):
            got += messages
        self.assertEqual([it["Body"] for it in got], BODIES)
        for it in got:
            attributes = {
                name: value["StringValue"] for name, value in it["MessageAttributes"].items()
            }
            self.assertEqual(attributes, {"tags": "a,b", "routingkey": "x.y"})
        events = [it["event"] for it in self.native("across-tags")]
        texts = [
            it["data"] if isinstance(it["data"], str) else json.dumps(it["data"]) for it in events
        ]
        self.assertEqual(texts, BODIES)
        self.assertEqual([it["id"] for it in events], [it.msgId for it in sent])
        self.assertEqual({(it["tags"], it["routingkey"]) for it in events}, {("a,b", "x.y")})

    def test_messages_of_others_are_messages_of_cmq(self):
        queue = account().get_queue("across")
        for body in BODIES:
            sqs("SendMessage", QueueUrl="across", MessageBody=body)
        self.assertEqual([it.msgBody for it in queue.batch_receive_message(16)], BODIES)
        for body in BODIES:
            http("POST", "/v1/queues/across/messages", body, {"content-type": "text/plain"})
        self.assertEqual([json.loads(it.msgBody) for it in queue.batch_receive_message(16)], BODIES)
        http("POST", "/v1/queues/across/messages", {"n": 1}, {"content-type": "application/json"})
        self.assertEqual(queue.receive_message().msgBody, '{"n": 1}')
        event = {
            "specversion": "1.0",
            "id": "7",
            "source": "/a",
            "type": "b",
            "data_base64": "AAE=",
        }
        http(
            "POST",
            "/v1/queues/across/messages",
            event,
            {"content-type": "application/cloudevents+json"},
        )
        one = queue.receive_message()
        self.assertEqual((one.msgId, one.msgBody), ("7", "AAE="))

    def test_tags_of_sqs_count_for_filters(self):
        tags = {"tags": {"DataType": "String", "StringValue": "b"}}
        sqs("SendMessage", QueueUrl="across", MessageBody="x", MessageAttributes=tags)
        event = self.native("across")[0]["event"]
        self.assertEqual(event["tags"], "b")
        queue = account().get_queue("across")
        queue.send_message(Message("y"))
        self.assertEqual(sqs("ReceiveMessage", QueueUrl="across")["Messages"][0]["Body"], "y")
