"""Requests in the shapes of Tencent's SDKs for Java and Node.js, built here without those SDKs."""

import base64
import hashlib
import hmac
import json
import time
import urllib.parse
import urllib.request

from clients import HOST, SERVER, Case
from closed_signatures import key_of

EVERYTHING = {"actions": ["*"], "resources": ["*"]}

# The host in the broker's public URL: see `run`.
PUBLIC_HOST = "queues.test:8443"


def post(body, headers):
    request = urllib.request.Request(SERVER + "/", body.encode(), headers)
    with urllib.request.urlopen(request, timeout=60) as response:
        return json.load(response)


def version_2(key, action, fields, host=HOST):
    """A request of cmq-java-sdk 1.1."""
    fields = fields | {
        "Action": action,
        "Nonce": 1,
        "RequestClient": "SDK_JAVA_1.3",
        "SecretId": key[0],
        "SignatureMethod": "HmacSHA1",
        "Timestamp": int(time.time()),
    }
    text = f"POST{host}/?" + "&".join(f"{name}={fields[name]}" for name in sorted(fields))
    fields["Signature"] = base64.b64encode(hmac.digest(key[1].encode(), text.encode(), "sha1"))
    return post(urllib.parse.urlencode(fields), {"Content-Type": "*/*;charset=utf-8"})


def version_3(key, host, media_type):
    """Lists queues with a TC3 signature over `host`, and returns the error code, if any."""

    def sha256(text):
        return hashlib.sha256(text.encode()).hexdigest()

    now = int(time.time())
    # The SDKs take the part of the endpoint before its first dot for the service.
    scope = [time.strftime("%Y-%m-%d", time.gmtime(now)), host.split(".")[0], "tc3_request"]
    signed = f"content-type:{media_type}\nhost:{host}\n\ncontent-type;host"
    canonical = sha256(f"POST\n/\n\n{signed}\n{sha256('{}')}")
    signature = f"TC3{key[1]}".encode()
    for part in [*scope, f"TC3-HMAC-SHA256\n{now}\n{'/'.join(scope)}\n{canonical}"]:
        signature = hmac.digest(signature, part.encode(), "sha256")
    headers = {
        "Authorization": f"TC3-HMAC-SHA256 Credential={'/'.join([key[0], *scope])}, "
        f"SignedHeaders=content-type;host, Signature={signature.hex()}",
        "Content-Type": media_type,
        "X-TC-Action": "DescribeCmqQueues",
        "X-TC-Timestamp": str(now),
        "X-TC-Version": "2020-02-17",
    }
    return post("{}", headers)["Response"].get("Error", {}).get("Code")


class Shapes(Case):
    def test_java_sends_receives_and_edits_filter_tags(self):
        key = key_of("java", EVERYTHING)

        def call(action, fields):
            response = version_2(key, action, fields)
            self.assertEqual(response["code"], 0, response)
            return response

        queue, topic = {"queueName": "java"}, {"topicName": "java"}
        names = topic | {"subscriptionName": "one"}
        call("CreateQueue", queue)
        call("CreateTopic", topic | {"filterType": 1, "maxMsgSize": 65536})
        call("Subscribe", names | {"protocol": "queue", "endpoint": "java", "filterTag.1": "x"})
        tags = [*call("GetSubscriptionAttributes", names)["filterTag"], "z"]
        numbered = {f"filterTag.{number}": tag for number, tag in enumerate(tags, 1)}
        call("SetSubscriptionAttributes", names | numbered)
        shown = call("GetSubscriptionAttributes", names)
        self.assertEqual((shown["filterTag"], shown["filterTags"]), (["x", "z"], ["x", "z"]))
        call("PublishMessage", topic | {"msgBody": "世界 & = +", "msgTag.1": "x"})
        received = call("ReceiveMessage", queue | {"pollingWaitSeconds": 30})
        self.assertEqual(received["msgBody"], "世界 & = +")
        call("DeleteMessage", queue | {"receiptHandle": received["receiptHandle"]})
        call("ClearSUbscriptionFIlterTags", names)
        self.assertEqual(call("GetSubscriptionAttributes", names)["filterTag"], [])

        refused = version_2(key, "DeleteTopic", topic)["message"]
        self.assertTrue(refused.endswith("has 1 subscriptions: delete them"), refused)
        refused = version_2(key, "RewindQueue", queue | {"startConsumeTime": 1})["message"]
        self.assertTrue(refused.endswith("set its rewindSeconds"), refused)

    def test_signatures_cover_the_requested_or_the_public_host(self):
        key = key_of("hosts", EVERYTHING)
        wrong = "AuthFailure.SignatureFailure"
        for host in (HOST, PUBLIC_HOST):
            name = host.split(":")[0]
            # Java signs the port, Node.js does not.
            self.assertIsNone(version_3(key, host, "application/json; charset=utf-8"))
            self.assertIsNone(version_3(key, name, "application/json"))
            self.assertEqual(version_3(key, f"{name}:1", "application/json"), wrong)
            self.assertEqual(version_3((key[0], "wrong"), name, "application/json"), wrong)
            self.assertEqual(version_2(key, "ListQueue", {}, host)["code"], 0)
        self.assertEqual(version_3(key, "other.test", "application/json"), wrong)
        self.assertEqual(version_2(key, "ListQueue", {}, "other.test")["code"], 4100)
