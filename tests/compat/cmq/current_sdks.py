"""The current SDKs of version 3 with their defaults, at a broker that checks signatures."""

import json
import subprocess
import time
from pathlib import Path

from clients import HOST, Case, account
from closed_signatures import key_of
from tencentcloud.common.exception import TencentCloudSDKException
from test_control import cmq, tdmq

# Makes one call, and prints its response or the error that the SDK threw.
NODE_CALL = """
const [service, endpoint, [secretId, secretKey], action, request] = JSON.parse(process.argv[1]);
const [sdk] = Object.values(require(`tencentcloud-sdk-nodejs/tencentcloud/services/${service}`));
const client = new (Object.values(sdk)[0].Client)({
  credential: { secretId, secretKey },
  region: "ap-guangzhou",
  profile: { httpProfile: { protocol: "http://", endpoint } },
});
client[action](request)
  .catch(({ code, message }) => ({ thrown: [code, message] }))
  .then((result) => console.log(JSON.stringify(result)));
"""


def python(service, key, action, request):
    call = {"cmq": cmq, "tdmq": tdmq}[service](key=key)
    return json.loads(call(action, **request).to_json_string())


def node(service, key, action, request):
    command = ["node", "--eval", NODE_CALL, json.dumps([service, HOST, key, action, request])]
    result = json.loads(subprocess.check_output(command, cwd=Path(__file__).parent / "node"))
    if "thrown" in result:
        raise TencentCloudSDKException(*result["thrown"])
    return result


class CurrentSdks(Case):
    def test_python(self):
        self.check(python)

    def test_node(self):
        self.check(node)

    def check(self, sdk):
        name = sdk.__name__
        key = key_of(name, {"actions": ["*"], "resources": ["*"]})

        def call(action, key=key, **request):
            return sdk("tdmq" if "Cmq" in action else "cmq", key, action, request)

        def refused(code, action, **request):
            with self.assertRaises(TencentCloudSDKException) as error:
                call(action, **request)
            self.assertEqual(error.exception.code, code, error.exception.message)

        message = {"QueueName": name, "MsgContent": "世界 & =", "DelaySeconds": 0}
        refused("ResourceNotFound", "SendCmqMsg", **message)
        call("CreateCmqQueue", QueueName=name)
        refused("ResourceInUse", "CreateCmqQueue", QueueName=name)
        refused("AuthFailure.SignatureFailure", "SendCmqMsg", key=(key[0], "wrong"), **message)
        sent = call("SendCmqMsg", **message)
        queue = account(key=key).get_queue(name)
        received = queue.receive_message(30)
        self.assertEqual((received.msgId, received.msgBody), (sent["MsgId"], "世界 & ="))
        queue.delete_message(received.receiptHandle)

        call("ModifyCmqQueueAttribute", QueueName=name, VisibilityTimeout=600, RewindSeconds=600)
        for shown in (
            call("DescribeCmqQueueDetail", QueueName=name)["QueueDescribe"],
            call("DescribeCmqQueues", QueueName=name)["QueueList"][0],
            call("DescribeQueueDetail", QueueName=name)["QueueSet"][0],
        ):
            self.assertEqual(shown["VisibilityTimeout"], 600)

        call("CreateCmqTopic", TopicName=name)
        call("ModifyCmqTopicAttribute", TopicName=name, MaxMsgSize=2048)
        for shown in (
            call("DescribeCmqTopicDetail", TopicName=name)["TopicDescribe"],
            call("DescribeCmqTopics", TopicName=name)["TopicList"][0],
            call("DescribeTopicDetail", TopicName=name)["TopicSet"][0],
        ):
            self.assertEqual(shown["MaxMsgSize"], 2048)

        names = {"TopicName": name, "SubscriptionName": "one"}
        call("CreateCmqSubscribe", **names, Protocol="queue", Endpoint=name, FilterTag=["a"])
        call("ModifyCmqSubscriptionAttribute", **names, FilterTags=["b"])
        shown = call("DescribeCmqSubscriptionDetail", TopicName=name)["SubscriptionSet"][0]
        self.assertEqual(shown["FilterTags"], ["b"])
        call("PublishCmqMsg", TopicName=name, MsgContent="tagged", MsgTag=["b"])
        self.assertEqual(queue.receive_message(30).msgBody, "tagged")

        call("RewindCmqQueue", QueueName=name, StartConsumeTime=int(time.time()))
        refused("ResourceInUse", "DeleteCmqTopic", TopicName=name)
        call("DeleteCmqSubscribe", **names)
        call("DeleteCmqTopic", TopicName=name)
        call("DeleteCmqQueue", QueueName=name)
        refused("ResourceNotFound", "DescribeCmqQueueDetail", QueueName=name)
