"""Queues, with the SDK of CMQ."""

import threading
import time

from clients import WAYS, Case, account, http
from cmq.queue import Message, QueueMeta


def created(name, of=None, **attributes):
    """A queue of the SDK, created anew."""
    queue = (of or account()).get_queue(name)
    meta = QueueMeta()
    for attribute, value in attributes.items():
        setattr(meta, attribute, value)
    queue.create(meta)
    return queue


class Queues(Case):
    def test_messages_live_and_die_however_they_are_asked_for(self):
        for method, digest in WAYS:
            with self.subTest(method=method, digest=digest):
                self.life(account(method, digest), f"life-{method}-{digest}")

    def life(self, of, name):
        queue = created(name, of, visibilityTimeout=20, rewindSeconds=600)
        bodies = ["hello 世界 & = %+", '{"a": 1}', "@all", " ", "1"]
        sent = [queue.send_message(Message(bodies[0]))]
        sent += queue.batch_send_message([Message(body) for body in bodies[1:]])
        one = queue.receive_message()
        self.assertEqual((one.msgBody, one.msgId, one.dequeueCount), (bodies[0], sent[0].msgId, 1))
        self.assertTrue(int(one.msgId) < 2**63)
        self.assertAlmostEqual(one.enqueueTime, time.time(), delta=10)
        self.assertAlmostEqual(one.nextVisibleTime, one.firstDequeueTime + 20, delta=1)
        others = queue.batch_receive_message(16)
        self.assertEqual([it.msgBody for it in others], bodies[1:])
        self.assertEqual([it.msgId for it in others], [it.msgId for it in sent[1:]])
        queue.delete_message(one.receiptHandle)
        queue.batch_delete_message([it.receiptHandle for it in others])
        meta = queue.get_attributes()
        self.assertEqual((meta.activeMsgNum, meta.inactiveMsgNum, meta.rewindmsgNum), (0, 0, 5))
        self.assertRefused(7000, 10200, queue.receive_message)
        queue.rewindQueue(int(time.time()) - 60)
        again = queue.batch_receive_message(16)
        self.assertEqual([it.msgId for it in again], [it.msgId for it in sent])
        queue.delete()
        self.assertRefused(4440, 10100, queue.get_attributes)

    def test_attributes_are_settings_of_the_broker(self):
        queue = created(
            "attributes", pollingWaitSeconds=3, visibilityTimeout=10, maxMsgHeapNum=1_000_000
        )
        config = http("GET", "/v1/queues/attributes")
        self.assertEqual((config["wait_seconds"], config["visibility_seconds"]), (3, 10))
        self.assertEqual((config["max_entries"], config["max_message_bytes"]), (1_000_000, 65_536))
        meta = queue.get_attributes()
        self.assertEqual((meta.pollingWaitSeconds, meta.msgRetentionSeconds), (3, 345_600))
        meta.visibilityTimeout, meta.rewindSeconds = 43_200, 60
        queue.set_attributes(meta)
        meta = queue.get_attributes()
        self.assertEqual((meta.visibilityTimeout, meta.rewindSeconds), (43_200, 60))
        self.assertAlmostEqual(meta.lastModifyTime, time.time(), delta=10)

    def test_queues_are_listed_in_pages(self):
        for name in ("page-b", "page-a", "page-c", "other"):
            created(name)
        total, found, after = account().list_queue("page", limit=2)
        self.assertEqual(
            (total, after, [it["queueName"] for it in found]), (3, 2, ["page-a", "page-b"])
        )
        total, found, after = account().list_queue("page", limit=2, offset=after)
        self.assertEqual((total, after, [it["queueName"] for it in found]), (3, "", ["page-c"]))
        self.assertRegex(found[0]["queueId"], "^queue-[0-9a-f]{8}$")

    def test_a_receive_waits_for_a_message(self):
        queue = created("wait")
        began = time.monotonic()
        self.assertRefused(7000, 10200, queue.receive_message, 1)
        self.assertGreater(time.monotonic() - began, 0.9)
        threading.Timer(0.3, created("wait-2").send_message, [Message("late")]).start()
        began = time.monotonic()
        self.assertEqual(account().get_queue("wait-2").receive_message(20).msgBody, "late")
        self.assertLess(time.monotonic() - began, 10)

    def test_delayed_messages_come_later(self):
        queue = created("delay")
        queue.send_message(Message("much later"), 600)
        self.assertRefused(7000, 10200, queue.receive_message)
        self.assertEqual(queue.get_attributes().delayMsgNum, 1)
        began = time.monotonic()
        queue.send_message(Message("later"), 1)
        self.assertEqual(queue.receive_message(20).msgBody, "later")
        self.assertGreater(time.monotonic() - began, 0.9)
        self.assertRefused(4000, 10692, queue.send_message, Message("x"), 3_601)

    def test_only_the_newest_receipt_counts(self):
        queue = created("receipts", visibilityTimeout=1)
        queue.send_message(Message("x"))
        old = queue.receive_message()
        # Only the first lease is to expire.
        path = "/v1/queues/receipts"
        http("PUT", path, http("GET", path) | {"visibility_seconds": 600})
        new = queue.receive_message(20)
        self.assertEqual((new.msgId, new.dequeueCount), (old.msgId, 2))
        self.assertRefused(4430, 10260, queue.delete_message, old.receiptHandle)
        self.assertRefused(4430, 10260, queue.delete_message, "no receipt")
        some = self.assertRefused(
            6010, 10150, queue.batch_delete_message, [old.receiptHandle, new.receiptHandle]
        )
        errors = [(it["code"], it["receiptHandle"]) for it in some.data["errorList"]]
        self.assertEqual(errors, [(4430, old.receiptHandle)])
        self.assertRefused(6020, 10290, queue.batch_delete_message, [old.receiptHandle])

    def test_each_mistake_has_its_code(self):
        queue = created("mistakes", maxMsgSize=1_024)
        queue.send_message(Message("x" * 1_024))
        client = account().get_client()
        self.assertRefused(4460, 10210, queue.create, QueueMeta())
        self.assertRefused(4460, 10210, created, "Mistakes")
        self.assertRefused(4000, 10020, created, "1st")
        self.assertRefused(4000, 10020, created, "a" * 65)
        self.assertRefused(4400, 10230, queue.send_message, Message("x" * 1_025))
        self.assertRefused(4000, 10120, queue.send_message, Message(""))
        self.assertRefused(4000, 10370, queue.batch_send_message, [Message("x")] * 17)
        self.assertRefused(4000, 10350, queue.batch_receive_message, 17)
        self.assertRefused(4000, 10350, queue.receive_message, 31)
        self.assertRefused(6050, 10670, queue.rewindQueue, int(time.time()))
        self.assertRefused(4440, 10100, account().get_queue("absent").receive_message)
        self.assertRefused(4440, 10100, account().get_queue("ä").delete_message, "x")
        self.assertRefused(4000, 10390, client.send_message, {"msgBody": "x"})
        gaps = {"queueName": "mistakes", "msgBody.1": "x", "msgBody.3": "x"}
        self.assertRefused(4000, 10380, client.batch_send_message, gaps)
        self.assertRefused(
            4000, 10360, client.set_queue_attributes, {"queueName": "mistakes", "maxMsgSize": "big"}
        )
        unknown = client.request("NoSuchAction", {})
        self.assertRefused(4000, 10430, client.check_status, unknown)
        route = client.request("QueryQueueRoute", {"queueName": "mistakes"})
        self.assertIn("TCP", self.assertRefused(4000, 10430, client.check_status, route).message)
        big = created("big", maxMsgSize=1_048_576)
        big.send_message(Message("x" * 1_048_576))
        self.assertRefused(4470, 10300, big.batch_send_message, [Message("x" * 600_000)] * 2)
        self.assertRefused(4470, 10300, big.send_message, Message("x" * 10_000_000))
        self.assertEqual(len(big.receive_message().msgBody), 1_048_576)
