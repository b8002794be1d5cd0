"""Every action of SNS that the broker has, as AWS's own SDK for Python asks for it."""

import json
import queue
import threading
import time
import unittest
import urllib.error
import urllib.request
from http.server import BaseHTTPRequestHandler, HTTPServer

import boto3
import botocore.exceptions

from access import client, lose_first_answer, millrace, statement, user


class Endpoint(HTTPServer):
    """An endpoint of the web that answers everything with one status, and remembers it."""

    status = 200

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self):
            body = self.rfile.read(int(self.headers["Content-Length"]))
            self.server.taken.put((self.headers, body.decode()))
            self.send_response(self.server.status)
            self.end_headers()

        def log_message(self, *_):
            pass

    def __init__(self):
        super().__init__(("127.0.0.1", 0), self.Handler)
        self.taken = queue.Queue()
        self.url = f"http://127.0.0.1:{self.server_port}/hook"
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def next(self):
        return self.taken.get(timeout=10)


class Sns(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.key = user("news", "developer")
        cls.sns, cls.sqs = client("sns", cls.key), client("sqs", cls.key)

    def topic(self, name, **attributes):
        arn = self.sns.create_topic(Name=name, Attributes=attributes)["TopicArn"]
        self.addCleanup(self.sns.delete_topic, TopicArn=arn)
        return arn

    def queue(self, name, **attributes):
        url = self.sqs.create_queue(QueueName=name, Attributes=attributes)["QueueUrl"]
        self.addCleanup(self.sqs.delete_queue, QueueUrl=url)
        names = ["QueueArn"]
        shown = self.sqs.get_queue_attributes(QueueUrl=url, AttributeNames=names)
        return url, shown["Attributes"]["QueueArn"]

    def subscribe(self, topic, endpoint, protocol="sqs", **attributes):
        subscribed = self.sns.subscribe(
            TopicArn=topic, Protocol=protocol, Endpoint=endpoint, Attributes=attributes
        )
        return subscribed["SubscriptionArn"]

    def receive(self, url):
        received = self.sqs.receive_message(
            QueueUrl=url,
            MaxNumberOfMessages=10,
            AttributeNames=["All"],
            MessageAttributeNames=["All"],
        )
        return received.get("Messages", [])

    def refused(self, code, action, **arguments):
        with self.assertRaises(botocore.exceptions.ClientError) as refused:
            action(**arguments)
        self.assertEqual(refused.exception.response["Error"]["Code"], code)
        return refused.exception.response["Error"]["Message"]

    def test_queues_get_notifications_or_the_message_itself(self):
        topic, (wrapped, one), (raw, two) = self.topic("news"), self.queue("one"), self.queue("two")
        subscription = self.subscribe(topic, one)
        self.assertEqual(self.subscribe(topic, one), subscription)
        self.subscribe(topic, two, RawMessageDelivery="true")
        attributes = {
            "Store-Id": {"DataType": "Number", "StringValue": "7.50"},
            "raw": {"DataType": "Binary", "BinaryValue": b"\x00\xff"},
        }
        published = self.sns.publish(
            TopicArn=topic, Message='{"a": 1}', Subject="New", MessageAttributes=attributes
        )
        [message] = self.receive(raw)
        self.assertEqual(message["Body"], '{"a": 1}')
        self.assertEqual(message["MessageAttributes"], attributes)
        [message] = self.receive(wrapped)
        self.assertNotIn("MessageAttributes", message)
        told = json.loads(message["Body"])
        self.assertEqual((told["Type"], told["Subject"]), ("Notification", "New"))
        self.assertEqual((told["MessageId"], told["TopicArn"]), (published["MessageId"], topic))
        self.assertEqual(told["Message"], '{"a": 1}')
        self.assertEqual(told["MessageAttributes"]["Store-Id"], {"Type": "Number", "Value": "7.50"})
        self.assertIn(subscription, told["UnsubscribeURL"])
        self.sns.unsubscribe(SubscriptionArn=subscription)
        self.sns.unsubscribe(SubscriptionArn=subscription)
        self.sns.publish(TopicArn=topic, Message="later")
        self.assertEqual((self.receive(wrapped), len(self.receive(raw))), ([], 1))

    def test_filters_look_at_attributes_or_at_the_body(self):
        topic, (url, arn) = self.topic("filtered"), self.queue("filtered")
        policy = {"price": [{"numeric": [">", 10]}], "Kind": ["a", {"prefix": "b-"}]}
        subscription = self.subscribe(topic, arn, FilterPolicy=json.dumps(policy))

        def publish(message, price, kind):
            attributes = {
                "price": {"DataType": "Number", "StringValue": price},
                "Kind": {"DataType": "String", "StringValue": kind},
            }
            self.sns.publish(TopicArn=topic, Message=message, MessageAttributes=attributes)

        for message in [("yes", "11", "b-1"), ("too little", "9", "a"), ("other", "11", "c")]:
            publish(*message)
        bodies = [json.loads(message["Body"])["Message"] for message in self.receive(url)]
        self.assertEqual(bodies, ["yes"])
        change = {"SubscriptionArn": subscription, "AttributeName": "FilterPolicyScope"}
        self.sns.set_subscription_attributes(**change, AttributeValue="MessageBody")
        publish('{"price": 11, "Kind": "a"}', "0", "none")
        publish('{"price": "11", "Kind": "a"}', "11", "a")
        self.assertEqual(len(self.receive(url)), 1)
        shown = self.sns.get_subscription_attributes(SubscriptionArn=subscription)["Attributes"]
        self.assertEqual(json.loads(shown["FilterPolicy"]), policy)
        self.assertEqual(shown["FilterPolicyScope"], "MessageBody")
        change["AttributeName"] = "FilterPolicy"
        wrong = {"AttributeValue": '{"a": [{"numeric": ["<"]}]}'}
        why = self.refused(
            "InvalidParameter", self.sns.set_subscription_attributes, **change, **wrong
        )
        self.assertIn("Value of < must be numeric", why)

    def test_a_subscription_outlives_its_queue(self):
        topic, (letters, dead) = self.topic("lasting"), self.queue("letters")
        missing = dead.replace("letters", "later")
        subscription = self.subscribe(topic, missing, RawMessageDelivery="true")
        self.sns.publish(TopicArn=topic, Message="too early")
        url = self.sqs.create_queue(QueueName="later")["QueueUrl"]
        self.sns.publish(TopicArn=topic, Message="in time")
        self.assertEqual([message["Body"] for message in self.receive(url)], ["in time"])
        policy = json.dumps({"deadLetterTargetArn": dead})
        change = {"AttributeName": "RedrivePolicy", "AttributeValue": policy}
        self.sns.set_subscription_attributes(SubscriptionArn=subscription, **change)
        self.sqs.delete_queue(QueueUrl=url)
        self.sns.publish(TopicArn=topic, Message="too late")
        self.assertEqual([message["Body"] for message in self.receive(letters)], ["too late"])
        shown = self.sns.list_subscriptions_by_topic(TopicArn=topic)["Subscriptions"]
        self.assertEqual([it["SubscriptionArn"] for it in shown], [subscription])

    def test_a_queue_of_another_account_has_to_let_the_topic_in(self):
        topic = self.topic("abroad")
        abroad = "arn:aws:sqs:us-east-1:333333333333:orders"
        for _ in range(2):
            self.assertEqual(self.subscribe(topic, abroad), "pending confirmation")
        shown = self.sns.get_topic_attributes(TopicArn=topic)["Attributes"]
        self.assertEqual(shown["SubscriptionsPending"], "1")
        self.sns.publish(TopicArn=topic, Message="for nobody")

    def test_there_are_no_phones(self):
        self.assertEqual(self.sns.list_platform_applications()["PlatformApplications"], [])
        number = {"phoneNumber": "+447428545375"}
        self.assertFalse(self.sns.check_if_phone_number_is_opted_out(**number)["isOptedOut"])
        why = self.refused(
            "InvalidParameter", self.sns.publish, PhoneNumber="+447428545375", Message="x"
        )
        self.assertIn("does not support SMS", why)

    def test_fifo_topics_keep_order_and_know_duplicates(self):
        topic = self.topic("order.fifo", FifoTopic="true", ContentBasedDeduplication="true")
        url, arn = self.queue("order.fifo", FifoQueue="true")
        self.subscribe(topic, arn)
        sent = [
            self.sns.publish(TopicArn=topic, Message=message, MessageGroupId="g")
            for message in ["a", "b", "b"]
        ]
        first, second = (json.loads(message["Body"]) for message in self.receive(url))
        self.assertEqual((first["Message"], second["Message"]), ("a", "b"))
        self.assertLess(first["SequenceNumber"], second["SequenceNumber"])
        # The duplicate got the id and the number of the first one.
        for answer in sent[1:]:
            self.assertEqual(answer["MessageId"], second["MessageId"])
            self.assertEqual(answer["SequenceNumber"], second["SequenceNumber"])
        publish = self.sns.publish
        self.refused("InvalidParameter", publish, TopicArn=topic, Message="x")
        plain = self.topic("plain")
        self.refused("InvalidParameter", self.subscribe, topic=plain, endpoint=arn)

    def test_batches_and_texts_for_single_protocols(self):
        topic, (url, arn) = self.topic("batches"), self.queue("batches")
        self.subscribe(topic, arn, RawMessageDelivery="true")
        texts = json.dumps({"default": "all", "sqs": "queues"})
        entries = [
            {"Id": "one", "Message": "1"},
            {"Id": "two", "Message": texts, "MessageStructure": "json"},
        ]
        batch = self.sns.publish_batch
        done = batch(TopicArn=topic, PublishBatchRequestEntries=entries)
        self.assertEqual([it["Id"] for it in done["Successful"]], ["one", "two"])
        self.assertEqual(done["Failed"], [])
        self.assertEqual(sorted(it["Body"] for it in self.receive(url)), ["1", "queues"])
        arguments = {"TopicArn": topic, "PublishBatchRequestEntries": entries + entries[:1]}
        self.refused("BatchEntryIdsNotDistinct", batch, **arguments)
        arguments["PublishBatchRequestEntries"] = []
        self.refused("EmptyBatchRequest", batch, **arguments)

    def test_a_message_that_the_sdk_publishes_again_can_be_accepted_once(self):
        topic = self.topic("again", **{"Millrace.RetryDeduplication": "true"})
        url, arn = self.queue("again")
        self.subscribe(topic, arn, RawMessageDelivery="true")
        sns = client("sns", self.key, tries=2)
        lose_first_answer(sns, "Publish")
        sns.publish(TopicArn=topic, Message="x")
        self.assertEqual([message["Body"] for message in self.receive(url)], ["x"])

    def test_settings_of_topics(self):
        topic = self.topic("settings", DisplayName="News")
        create = self.sns.create_topic
        # What a topic has anyway may be named as well.
        for same in ({}, {"SignatureVersion": "1", "DisplayName": "News"}):
            self.assertEqual(create(Name="settings", Attributes=same)["TopicArn"], topic)
        self.refused("InvalidParameter", create, Name="settings", Attributes={"DisplayName": "x"})
        change = {"TopicArn": topic, "AttributeName": "SignatureVersion", "AttributeValue": "2"}
        self.sns.set_topic_attributes(**change)
        shown = self.sns.get_topic_attributes(TopicArn=topic)["Attributes"]
        self.assertEqual((shown["DisplayName"], shown["SignatureVersion"]), ("News", "2"))
        self.assertEqual(shown["SubscriptionsConfirmed"], "0")
        self.assertIn({"TopicArn": topic}, self.sns.list_topics()["Topics"])
        tags = [{"Key": "team", "Value": "a"}, {"Key": "cost", "Value": "b"}]
        self.sns.tag_resource(ResourceArn=topic, Tags=tags)
        self.sns.untag_resource(ResourceArn=topic, TagKeys=["cost"])
        self.assertEqual(self.sns.list_tags_for_resource(ResourceArn=topic)["Tags"], tags[:1])
        accounts = {"AWSAccountId": ["111111111111"], "ActionName": ["Publish"]}
        self.sns.add_permission(TopicArn=topic, Label="all", **accounts)
        policy = self.sns.get_topic_attributes(TopicArn=topic)["Attributes"]["Policy"]
        self.assertEqual(json.loads(policy)["Statement"][1]["Action"], "SNS:Publish")
        self.sns.remove_permission(TopicArn=topic, Label="all")

    def test_policies_let_users_and_topics_in(self):
        key, topic, (url, arn) = user("reader"), self.topic("shared"), self.queue("shared")
        reader = client("sns", key)
        message = {"TopicArn": topic, "Message": "x"}
        self.refused("AuthorizationError", reader.publish, **message)
        actions = ["sns:Publish", "sns:Subscribe", "sns:GetTopicAttributes"]
        policy = {"Version": "2012-10-17", "Statement": [statement("Allow", "reader", actions, topic)]}
        text = json.dumps(policy)
        change = {"TopicArn": topic, "AttributeName": "Policy", "AttributeValue": text}
        self.sns.set_topic_attributes(**change)
        shown = self.sns.get_topic_attributes(TopicArn=topic)["Attributes"]
        self.assertEqual(json.loads(shown["Policy"]), policy)
        reader.publish(**message)
        subscribe = {"TopicArn": topic, "Protocol": "sqs", "Endpoint": arn}
        self.refused("AuthorizationError", reader.subscribe, **subscribe)
        # As AWS shows it in its guide for queues that are subscribed to topics.
        allow = {
            "Effect": "Allow",
            "Principal": {"Service": "sns.amazonaws.com"},
            "Action": "sqs:SendMessage",
            "Resource": arn,
            "Condition": {"ArnEquals": {"aws:SourceArn": topic}},
        }
        attributes = {"Policy": json.dumps({"Version": "2012-10-17", "Statement": [allow]})}
        self.sqs.set_queue_attributes(QueueUrl=url, Attributes=attributes)
        reader.subscribe(**subscribe)
        reader.publish(**message)
        self.assertEqual(len(self.receive(url)), 1)
        self.refused("AccessDenied", client("sqs", key).send_message, QueueUrl=url, MessageBody="x")

    def test_lists_have_pages(self):
        topic, (_, arn) = self.topic("pages"), self.queue("pages")
        for number in range(101):
            millrace("subscription", "create", "pages", f"s{number:03}", "--to", "pages")
        subscribed = self.subscribe(topic, arn)
        pages = self.sns.get_paginator("list_subscriptions_by_topic").paginate(TopicArn=topic)
        found = [page["Subscriptions"] for page in pages]
        self.assertEqual([len(page) for page in found], [100, 2])
        self.assertIn(subscribed, [it["SubscriptionArn"] for page in found for it in page])
        every = self.sns.get_paginator("list_subscriptions").paginate()
        own = [it for page in every for it in page["Subscriptions"] if it["TopicArn"] == topic]
        self.assertEqual(len(own), 102)

    def test_an_endpoint_gets_messages_once_it_has_confirmed(self):
        topic, endpoint = self.topic("web"), Endpoint()
        self.addCleanup(endpoint.server_close)
        self.assertEqual(self.subscribe(topic, endpoint.url, "http"), "pending confirmation")
        headers, body = endpoint.next()
        self.assertEqual(headers["x-amz-sns-message-type"], "SubscriptionConfirmation")
        self.assertEqual(headers["content-type"], "text/plain; charset=UTF-8")
        self.sns.publish(TopicArn=topic, Message="too early")
        listed = self.sns.list_subscriptions_by_topic(TopicArn=topic)["Subscriptions"]
        self.assertEqual(listed[0]["SubscriptionArn"], "PendingConfirmation")
        question = json.loads(body)
        wrong = question["SubscribeURL"][:-1] + "x"
        with self.assertRaises(urllib.error.HTTPError) as refused:
            urllib.request.urlopen(wrong)
        self.assertEqual(refused.exception.code, 400)
        # Whoever follows the link signs nothing.
        urllib.request.urlopen(question["SubscribeURL"]).read()
        self.sns.publish(TopicArn=topic, Message="now")
        headers, body = endpoint.next()
        self.assertEqual(headers["x-amz-sns-message-type"], "Notification")
        told = json.loads(body)
        self.assertEqual((told["Message"], told["TopicArn"]), ("now", topic))
        self.assertEqual((told["SignatureVersion"], len(told["Signature"])), ("2", 344))
        certificate = urllib.request.urlopen(told["SigningCertURL"]).read()
        self.assertTrue(certificate.startswith(b"-----BEGIN CERTIFICATE-----"))
        subscription = headers["x-amz-sns-subscription-arn"]
        urllib.request.urlopen(told["UnsubscribeURL"]).read()
        headers, body = endpoint.next()
        self.assertEqual(headers["x-amz-sns-message-type"], "UnsubscribeConfirmation")
        # The endpoint takes it back.
        token = json.loads(body)["Token"]
        again = self.sns.confirm_subscription(TopicArn=topic, Token=token)
        self.assertEqual(again["SubscriptionArn"], subscription)
        change = {"SubscriptionArn": subscription, "AttributeName": "RawMessageDelivery"}
        self.sns.set_subscription_attributes(**change, AttributeValue="true")
        self.sns.publish(TopicArn=topic, Message="raw")
        headers, body = endpoint.next()
        self.assertEqual((headers["x-amz-sns-rawdelivery"], body), ("true", "raw"))
        self.sns.unsubscribe(SubscriptionArn=subscription)
        self.assertEqual(millrace("queue", "list", "--prefix", "sns-")["items"], [])
        # What a broken request has left behind goes with the next one.
        for end in [
            lambda: self.sns.unsubscribe(SubscriptionArn=subscription),
            lambda: self.sns.delete_topic(TopicArn=topic),
        ]:
            self.subscribe(topic, endpoint.url, "http")
            millrace("subscription", "delete", "web", subscription.rsplit(":", 1)[1])
            self.assertEqual(len(millrace("queue", "list", "--prefix", "sns-")["items"]), 1)
            end()
            self.assertEqual(millrace("queue", "list", "--prefix", "sns-")["items"], [])

    def test_an_endpoint_that_was_gone_can_be_subscribed_again(self):
        topic, endpoint = self.topic("gone"), Endpoint()
        self.addCleanup(endpoint.server_close)
        self.subscribe(topic, endpoint.url, "http")
        urllib.request.urlopen(json.loads(endpoint.next()[1])["SubscribeURL"]).read()
        endpoint.status = 410
        self.sns.publish(TopicArn=topic, Message="x")
        endpoint.next()
        [queue] = millrace("queue", "list", "--prefix", "sns-")["items"]
        until = time.monotonic() + 10
        while not millrace("queue", "show", queue["name"])["push"]["paused"]:
            self.assertLess(time.monotonic(), until, "the queue is not paused")
        endpoint.status = 200
        self.subscribe(topic, endpoint.url, "http")
        self.assertEqual(json.loads(endpoint.next()[1])["Message"], "x")

    def test_rights_are_those_of_the_user(self):
        topic, (_, arn) = self.topic("mine"), self.queue("mine")
        reader = client("sns", user("listener", "consumer"))
        self.refused("AuthorizationError", reader.publish, TopicArn=topic, Message="x")
        arguments = {"TopicArn": topic, "Protocol": "sqs", "Endpoint": arn}
        self.refused("AuthorizationError", reader.subscribe, **arguments)
        gone = topic.replace("mine", "gone")
        self.refused("NotFound", self.sns.publish, TopicArn=gone, Message="x")
        self.refused("InvalidAction", self.sns.set_sms_attributes, attributes={"a": "b"})


if __name__ == "__main__":
    print("boto3", boto3.__version__)
    unittest.main()
