"""Signatures, at a broker that lets nobody in without one."""

import json
import os
import urllib.request
from pathlib import Path

from clients import SERVER, WAYS, Case, account, http
from cmq.queue import Message, QueueMeta
from tencentcloud.common.exception import TencentCloudSDKException
from test_control import WAYS as NEW_WAYS
from test_control import cmq

OPERATOR = {
    "authorization": "Bearer "
    + Path(os.environ["MILLRACE_OPERATOR_TOKENS"]).read_text().split()[-1]
}


def key_of(user, *statements):
    """An access key of a new user who may do so much."""
    http("PUT", f"/v1/policies/{user}", {"statements": list(statements)}, OPERATOR)
    http("PUT", f"/v1/users/{user}", {"policies": [user]}, OPERATOR)
    key = http("POST", f"/v1/users/{user}/keys", {"access_key": True}, OPERATOR)
    return key["access_key_id"], key["secret_access_key"]


class Signatures(Case):
    def test_each_way_to_sign_tells_who_asks(self):
        http("PUT", "/v1/queues/signed", {}, OPERATOR)
        key = key_of(
            "signer",
            {
                "actions": ["queue:send", "queue:receive", "queue:get"],
                "resources": ["queue/signed"],
            },
        )
        for way in WAYS:
            with self.subTest(way=way):
                queue = account(*way, key).get_queue("signed")
                for body in ("世界 & = %+/", "@all"):
                    queue.send_message(Message(body))
                    self.assertEqual(queue.receive_message().msgBody, body)
                told = self.assertRefused(4000, 10461, queue.delete)
                self.assertIn("queue:delete", told.message)
                wrong = account(*way, (key[0], "wrong")).get_queue("signed")
                self.assertRefused(4100, 10030, wrong.get_attributes)
        for way in NEW_WAYS:
            with self.subTest(way=way):
                self.refused("UnauthorizedOperation", cmq(*way, key=key))
                self.refused("AuthFailure.SignatureFailure", cmq(*way, key=(key[0], "wrong")))

    def refused(self, code, ask):
        with self.assertRaises(TencentCloudSDKException) as refused:
            ask("DeleteQueue", QueueName="signed")
        self.assertEqual(refused.exception.code, code, refused.exception.message)

    def test_requests_without_a_good_signature_are_refused(self):
        key = key_of("all", {"actions": ["*"], "resources": ["*"]})
        queue = account(key=key).get_queue("all-of-it")
        queue.create(QueueMeta())
        client = account(key=key).get_client()
        # What the SDK would set itself.
        for given, module in [
            ({"Timestamp": 1_000_000_000}, 10030),
            ({"SecretId": "someone"}, 10450),
            ({"SecretId": "AKID" + 32 * "0"}, 10030),
        ]:
            ask = {"queueName": "all-of-it", **given}
            code = 4000 if module == 10450 else 4100
            self.assertRefused(code, module, client.get_queue_attributes, ask)
        with urllib.request.urlopen(
            f"{SERVER}/v2/index.php?Action=ListQueue", timeout=10
        ) as answer:
            told = json.load(answer)
        self.assertEqual(told["code"], 4100)
        with urllib.request.urlopen(
            urllib.request.Request(f"{SERVER}/v2/index.php?Action=ListQueue", headers=OPERATOR),
            timeout=10,
        ) as answer:
            self.assertIn("all-of-it", [it["queueName"] for it in json.load(answer)["queueList"]])

    def test_a_topic_leads_only_where_its_owner_may_send(self):
        http("PUT", "/v1/queues/mine", {}, OPERATOR)
        http("PUT", "/v1/queues/theirs", {}, OPERATOR)
        http("PUT", "/v1/topics/mine", {}, OPERATOR)
        key = key_of(
            "owner",
            {"actions": ["*"], "resources": ["topic/mine", "subscription/mine/*", "queue/mine"]},
        )
        client = account(key=key).get_client()
        ask = {
            "topicName": "mine",
            "subscriptionName": "s",
            "protocol": "queue",
            "endpoint": "theirs",
        }
        self.assertRefused(4000, 10461, client.create_subscription, ask)
        client.create_subscription({**ask, "endpoint": "mine"})
        hook = {
            **ask,
            "subscriptionName": "hook",
            "protocol": "http",
            "endpoint": SERVER,
        }
        self.assertRefused(4000, 10461, client.create_subscription, hook)
