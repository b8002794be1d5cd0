"""Every action of SQS, as AWS's own SDK for Python asks for it: in JSON, and with an older SDK in the
query protocol."""

import json
import os
import time
import unittest

import boto3
import botocore.exceptions

from access import client, lose_first_answer, millrace, statement, user


class Sqs(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.key = user("shop", "developer")
        cls.sqs = client("sqs", cls.key)
        # Some versions of the older SDK speak JSON already.
        protocol = cls.sqs.meta.service_model.metadata["protocol"]
        assert protocol == os.environ.get("SQS_PROTOCOL", protocol), protocol

    def queue(self, name, **attributes):
        url = self.sqs.create_queue(QueueName=name, Attributes=attributes)["QueueUrl"]
        self.addCleanup(self.sqs.delete_queue, QueueUrl=url)
        return url

    def arn(self, url):
        return self.attributes(url)["QueueArn"]

    def attributes(self, url, *names):
        names = names or ["All"]
        return self.sqs.get_queue_attributes(QueueUrl=url, AttributeNames=names)["Attributes"]

    def receive(self, url, **options):
        options = {"MaxNumberOfMessages": 10, "AttributeNames": ["All"]} | options
        options |= {"MessageAttributeNames": ["All"]}
        return self.sqs.receive_message(QueueUrl=url, **options).get("Messages", [])

    def refused(self, code, action, **arguments):
        with self.assertRaises(botocore.exceptions.ClientError) as refused:
            action(**arguments)
        self.assertEqual(refused.exception.response["Error"]["Code"], code)
        return refused.exception.response["Error"]["Message"]

    def test_a_message_with_attributes_comes_as_it_was_sent(self):
        url = self.queue("life")
        attributes = {
            "region": {"DataType": "String", "StringValue": "eu"},
            "Content-Type": {"DataType": "String", "StringValue": "text/plain"},
            "count": {"DataType": "Number", "StringValue": "7"},
            "raw": {"DataType": "Binary", "BinaryValue": b"\x00\xff"},
        }
        # The SDK checks the digests of what it sends and receives.
        sent = self.sqs.send_message(
            QueueUrl=url, MessageBody="grüße\r\n", MessageAttributes=attributes
        )
        [message] = self.receive(url)
        self.assertEqual(message["MessageId"], sent["MessageId"])
        self.assertEqual(message["Body"], "grüße\r\n")
        self.assertEqual(message["MessageAttributes"], attributes)
        self.assertEqual(message["Attributes"]["SenderId"], "shop")
        self.assertEqual(message["Attributes"]["ApproximateReceiveCount"], "1")
        handle = {"QueueUrl": url, "ReceiptHandle": message["ReceiptHandle"]}
        self.sqs.change_message_visibility(**handle, VisibilityTimeout=0)
        [again] = self.receive(url)
        self.assertEqual(again["Attributes"]["ApproximateReceiveCount"], "2")
        # Any receipt of a message counts, also an older one; and twice is as good as once.
        self.sqs.delete_message(**handle)
        self.sqs.delete_message(**handle)
        self.assertEqual(self.attributes(url)["ApproximateNumberOfMessagesNotVisible"], "0")

    def test_a_message_that_the_sdk_sends_again_can_be_accepted_once(self):
        name = "Millrace.RetryDeduplication"
        for setting, copies in [("false", 2), ("true", 1)]:
            url = self.queue(f"again-{setting}", **{name: setting})
            sqs = client("sqs", self.key, tries=2)
            lose_first_answer(sqs, "SendMessage")
            sent = sqs.send_message(QueueUrl=url, MessageBody="x")
            messages = self.receive(url)
            self.assertEqual(len(messages), copies, setting)
            self.assertIn(sent["MessageId"], [it["MessageId"] for it in messages])
            self.assertEqual(self.attributes(url, name), {name: setting})
            self.assertNotIn(name, self.attributes(url))

    def test_batches_tell_what_came_of_each_entry(self):
        url = self.queue("batches")
        entries = [{"Id": f"n{at}", "MessageBody": f"{at}"} for at in range(9)]
        entries.append({"Id": "late", "MessageBody": "x", "DelaySeconds": 901})
        sent = self.sqs.send_message_batch(QueueUrl=url, Entries=entries)
        self.assertEqual(len(sent["Successful"]), 9)
        self.assertEqual([entry["Id"] for entry in sent["Failed"]], ["late"])
        messages = self.receive(url)
        self.assertEqual(sorted(it["Body"] for it in messages), [str(at) for at in range(9)])
        entries = [{"Id": f"n{at}", "ReceiptHandle": it["ReceiptHandle"]} for at, it in enumerate(messages)]
        timeouts = [entry | {"VisibilityTimeout": 60} for entry in entries]
        changed = self.sqs.change_message_visibility_batch(QueueUrl=url, Entries=timeouts)
        self.assertEqual(len(changed["Successful"]), 9)
        entries.append({"Id": "wrong", "ReceiptHandle": "none"})
        done = self.sqs.delete_message_batch(QueueUrl=url, Entries=entries)
        self.assertEqual((len(done["Successful"]), done["Failed"][0]["Code"]), (9, "ReceiptHandleIsInvalid"))
        batch = self.sqs.send_message_batch
        code = "AWS.SimpleQueueService."
        self.refused(code + "EmptyBatchRequest", batch, QueueUrl=url, Entries=[])
        twice = [{"Id": "a", "MessageBody": "x"}] * 2
        self.refused(code + "BatchEntryIdsNotDistinct", batch, QueueUrl=url, Entries=twice)

    def test_fifo_queues_keep_order_and_know_duplicates(self):
        url = self.queue("order.fifo", FifoQueue="true", ContentBasedDeduplication="true")
        for body in ["a", "b", "b"]:
            sent = self.sqs.send_message(QueueUrl=url, MessageBody=body, MessageGroupId="g")
        first, second = self.receive(url)
        self.assertEqual((first["Body"], second["Body"]), ("a", "b"))
        # The duplicate got the id of the first one.
        self.assertEqual(second["MessageId"], sent["MessageId"])
        self.assertEqual(second["Attributes"]["MessageGroupId"], "g")
        self.assertLess(first["Attributes"]["SequenceNumber"], second["Attributes"]["SequenceNumber"])
        self.refused("MissingParameter", self.sqs.send_message, QueueUrl=url, MessageBody="x")

    def test_ids_may_count_within_a_group(self):
        url = self.queue("groups.fifo", FifoQueue="true", DeduplicationScope="messageGroup")
        for group in ["a", "b", "a"]:
            self.sqs.send_message(
                QueueUrl=url, MessageBody=group, MessageGroupId=group, MessageDeduplicationId="1"
            )
        received = self.sqs.receive_message(QueueUrl=url, MaxNumberOfMessages=10)["Messages"]
        self.assertEqual(sorted(message["Body"] for message in received), ["a", "b"])

    def test_dead_letters_go_back(self):
        dead = self.queue("dead")
        policy = json.dumps({"deadLetterTargetArn": self.arn(dead), "maxReceiveCount": 1})
        url = self.queue("work", RedrivePolicy=policy)
        self.assertEqual(json.loads(self.attributes(url)["RedrivePolicy"]), json.loads(policy))
        sources = self.sqs.list_dead_letter_source_queues(QueueUrl=dead)["queueUrls"]
        self.assertEqual(sources, [url])
        sent = self.sqs.send_message(QueueUrl=url, MessageBody="poison")
        self.receive(url, VisibilityTimeout=0)
        [letter] = self.receive(dead, VisibilityTimeout=0, WaitTimeSeconds=20)
        self.assertEqual(letter["MessageId"], sent["MessageId"])
        self.assertEqual(letter["Attributes"]["DeadLetterQueueSourceArn"], self.arn(url))
        self.assertEqual(letter["Attributes"]["ApproximateReceiveCount"], "2")
        self.sqs.start_message_move_task(SourceArn=self.arn(dead))
        [back] = self.receive(url, WaitTimeSeconds=10)
        self.assertEqual(back["Body"], "poison")
        task, until = {"Status": "RUNNING"}, time.monotonic() + 30
        while task["Status"] == "RUNNING":
            self.assertLess(time.monotonic(), until, task)
            [task] = self.sqs.list_message_move_tasks(SourceArn=self.arn(dead))["Results"]
        self.assertEqual((task["Status"], task["ApproximateNumberOfMessagesMoved"]), ("COMPLETED", 1))
        self.sqs.send_message(QueueUrl=dead, MessageBody="sent here by somebody")
        self.sqs.start_message_move_task(SourceArn=self.arn(dead))
        until = time.monotonic() + 30
        while task["Status"] != "FAILED":
            self.assertLess(time.monotonic(), until, task)
            [task] = self.sqs.list_message_move_tasks(SourceArn=self.arn(dead))["Results"]
        self.assertEqual(task["FailureReason"], "CouldNotDetermineMessageSource")
        cancel = self.sqs.cancel_message_move_task
        self.refused("InvalidParameterValue", cancel, TaskHandle="none")

    def test_settings_of_queues(self):
        url = self.queue("settings", VisibilityTimeout="5")
        create = self.sqs.create_queue
        same = {"QueueName": "settings", "Attributes": {"VisibilityTimeout": "5"}}
        self.assertEqual(create(**same)["QueueUrl"], url)
        # What a queue has anyway may be named as well.
        shown = self.attributes(url)
        same["Attributes"] = {name: shown[name] for name in ("DelaySeconds", "MaximumMessageSize")}
        self.assertEqual(create(**same)["QueueUrl"], url)
        other = {"QueueName": "settings", "Attributes": {"VisibilityTimeout": "6"}}
        self.refused("QueueAlreadyExists", create, **other)
        change = {"DelaySeconds": "1", "KmsMasterKeyId": "alias/mine"}
        self.sqs.set_queue_attributes(QueueUrl=url, Attributes=change)
        self.assertEqual(self.attributes(url, "DelaySeconds", "KmsMasterKeyId"), change)
        wrong = {"QueueUrl": url, "Attributes": {"DelaySeconds": "901"}}
        self.refused("InvalidAttributeValue", self.sqs.set_queue_attributes, **wrong)
        self.assertEqual(self.sqs.get_queue_url(QueueName="settings")["QueueUrl"], url)
        self.assertIn(url, self.sqs.list_queues(QueueNamePrefix="set")["QueueUrls"])
        self.sqs.tag_queue(QueueUrl=url, Tags={"team": "a", "cost": "b"})
        self.sqs.untag_queue(QueueUrl=url, TagKeys=["cost"])
        self.assertEqual(self.sqs.list_queue_tags(QueueUrl=url)["Tags"], {"team": "a"})
        share = {"QueueUrl": url, "Label": "all"}
        accounts = {"AWSAccountIds": ["111111111111"], "Actions": ["SendMessage"]}
        self.sqs.add_permission(**share, **accounts)
        [statement] = json.loads(self.attributes(url)["Policy"])["Statement"]
        self.assertEqual(statement["Action"], "SQS:SendMessage")
        self.sqs.remove_permission(**share)
        self.sqs.send_message(QueueUrl=url, MessageBody="x", DelaySeconds=0)
        self.sqs.purge_queue(QueueUrl=url)
        self.assertEqual(self.attributes(url)["ApproximateNumberOfMessages"], "0")

    def test_a_long_poll_ends_with_the_message(self):
        url = self.queue("poll")
        self.sqs.send_message(QueueUrl=url, MessageBody="x", DelaySeconds=1)
        began = time.monotonic()
        self.assertEqual(len(self.receive(url, WaitTimeSeconds=20)), 1)
        self.assertLess(time.monotonic() - began, 15)

    def test_messages_and_events_are_the_same(self):
        url = self.queue("both")
        body = '{"sku": "a-1", "count": 3}'
        self.sqs.send_message(QueueUrl=url, MessageBody=body)
        [message] = millrace("receive", "both", "--ack")["messages"]
        self.assertEqual(message["event"]["data"], json.loads(body))
        millrace("send", "both", "--type", "order.placed", '{"sku":"b"}')
        [message] = self.receive(url)
        self.assertEqual(message["Body"], '{"sku":"b"}')
        self.assertEqual(message["MessageAttributes"]["ce_type"]["StringValue"], "order.placed")

    def test_only_the_right_signature_counts(self):
        key = user("reader", "consumer")
        reader = client("sqs", key)
        url = self.queue("mine")
        self.assertEqual(reader.receive_message(QueueUrl=url).get("Messages"), None)
        self.refused("AccessDenied", reader.send_message, QueueUrl=url, MessageBody="x")
        wrong = client("sqs", key, aws_secret_access_key="wrong")
        self.refused("InvalidClientTokenId", wrong.receive_message, QueueUrl=url)
        nobody = client("sqs", key, aws_access_key_id="AKIAIOSFODNN7EXAMPLE")
        self.refused("InvalidClientTokenId", nobody.receive_message, QueueUrl=url)
        missing = "AWS.SimpleQueueService.NonExistentQueue"
        self.refused(missing, self.sqs.get_queue_url, QueueName="nowhere")
        caller = client("sts", key).get_caller_identity()
        self.assertEqual(caller["Arn"], "arn:aws:iam::000000000000:user/reader")

    def test_a_key_sees_the_queues_of_its_account_alone(self):
        account = "333333333333"
        millrace("account", "create", account)
        millrace("user", "create", "root", "--account", account)
        made = millrace("key", "create", "root", "--access-key", "--account", account)
        key = {
            "aws_access_key_id": made["access_key_id"],
            "aws_secret_access_key": made["secret_access_key"],
        }
        root = client("sqs", key)
        foreign = self.queue("elsewhere")
        url = root.create_queue(QueueName="elsewhere")["QueueUrl"]
        self.assertTrue(url.endswith(f"/{account}/elsewhere"), url)
        self.assertEqual(root.list_queues()["QueueUrls"], [url])
        root.send_message(QueueUrl=url, MessageBody="x")
        self.assertEqual(len(root.receive_message(QueueUrl=url)["Messages"]), 1)
        self.assertEqual(self.sqs.receive_message(QueueUrl=foreign).get("Messages"), None)
        missing = "AWS.SimpleQueueService.NonExistentQueue"
        self.refused(missing, root.receive_message, QueueUrl=foreign)
        caller = client("sts", key).get_caller_identity()
        self.assertEqual(caller["Account"], account)

    def test_the_policy_of_a_queue_lets_users_in_and_keeps_them_out(self):
        guest, sender = client("sqs", user("guest")), client("sqs", user("sender", "publisher"))
        url = self.queue("shared")
        message = {"QueueUrl": url, "MessageBody": "x"}
        sender.send_message(**message)
        self.refused("AccessDenied", guest.send_message, **message)
        about = ("sqs:SendMessage", self.arn(url))
        statements = [statement("Allow", "guest", *about), statement("Deny", "sender", *about)]
        policy = {"Version": "2012-10-17", "Statement": statements}
        change = {"QueueUrl": url, "Attributes": {"Policy": json.dumps(policy)}}
        self.sqs.set_queue_attributes(**change)
        self.assertEqual(json.loads(self.attributes(url)["Policy"]), policy)
        guest.send_message(**message)
        self.refused("AccessDenied", guest.receive_message, QueueUrl=url)
        self.refused("AccessDenied", sender.send_message, **message)
        share = {"AWSAccountIds": ["111111111111"], "Actions": ["ReceiveMessage"]}
        self.sqs.add_permission(QueueUrl=url, Label="other", **share)
        self.assertEqual(len(json.loads(self.attributes(url)["Policy"])["Statement"]), 3)
        guest.send_message(**message)
        statements[0]["Condition"] = {"DateLessThan": {"aws:CurrentTime": "2030-01-01T00:00:00Z"}}
        change["Attributes"]["Policy"] = json.dumps(policy)
        why = self.refused("InvalidAttributeValue", self.sqs.set_queue_attributes, **change)
        self.assertIn("aws:CurrentTime", why)
        change["Attributes"]["Policy"] = ""
        self.sqs.set_queue_attributes(**change)
        self.assertNotIn("Policy", self.attributes(url))
        sender.send_message(**message)
        self.refused("AccessDenied", guest.send_message, **message)


if __name__ == "__main__":
    print("boto3", boto3.__version__)
    unittest.main()
