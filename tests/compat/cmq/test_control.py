"""The newer API, with the SDKs of Tencent Cloud: `cmq`, and `tdmq`, which has taken CMQ over."""

import time

from clients import HOST, Case, account
from cmq.queue import Message
from tencentcloud.cmq.v20190304 import cmq_client
from tencentcloud.cmq.v20190304 import models as cmq_models
from tencentcloud.common.credential import Credential
from tencentcloud.common.exception import TencentCloudSDKException
from tencentcloud.common.profile.client_profile import ClientProfile
from tencentcloud.common.profile.http_profile import HttpProfile
from tencentcloud.tdmq.v20200217 import models as tdmq_models
from tencentcloud.tdmq.v20200217 import tdmq_client

# Each way in which the SDKs can send and sign.
WAYS = [
    (method, sign)
    for method in ("GET", "POST")
    for sign in ("TC3-HMAC-SHA256", "HmacSHA1", "HmacSHA256")
]


def asker(kind, models, method="POST", sign="TC3-HMAC-SHA256", key=("AKIDtest", "secret")):
    """A function that asks for an action with its parameters."""
    profile = ClientProfile(sign, HttpProfile(protocol="http", endpoint=HOST, reqMethod=method))
    client = kind(Credential(*key), "ap-guangzhou", profile)

    def ask(action, **members):
        request = getattr(models, f"{action}Request")()
        for name, value in members.items():
            setattr(request, name, value)
        return getattr(client, action)(request)

    return ask


def cmq(*way, **more):
    return asker(cmq_client.CmqClient, cmq_models, *way, **more)


def tdmq(*way, **more):
    return asker(tdmq_client.TdmqClient, tdmq_models, *way, **more)


class Control(Case):
    def test_every_action_of_cmq_works_in_each_way(self):
        for method, sign in WAYS:
            with self.subTest(method=method, sign=sign):
                self.cmq(cmq(method, sign), f"v3-{method}-{sign[-6:].strip('-')}")

    def cmq(self, ask, name):
        dead, topic = f"{name}-dead", f"{name}-topic"
        self.assertRegex(ask("CreateQueue", QueueName=dead).QueueId, "^queue-")
        ask(
            "CreateQueue",
            QueueName=name,
            DeadLetterQueueName=dead,
            MaxReceiveCount=1,
            VisibilityTimeout=1,
            RewindSeconds=60,
        )
        told = ask("DescribeQueueDetail", QueueName=name)
        one = told.QueueSet[0]
        self.assertEqual((told.TotalCount, one.QueueName, one.VisibilityTimeout), (1, name, 1))
        self.assertEqual(
            (one.DeadLetterPolicy.DeadLetterQueueName, one.DeadLetterPolicy.MaxReceiveCount),
            (dead, 1),
        )
        filters = cmq_models.Filter()
        filters.Name, filters.Values = "QueueName", [dead]
        found = ask("DescribeQueueDetail", Filters=[filters], Limit=10, Offset=0)
        self.assertEqual(found.QueueSet[0].DeadLetterSource[0].QueueName, name)
        sources = ask("DescribeDeadLetterSourceQueues", DeadLetterQueueName=dead)
        self.assertEqual([it.QueueName for it in sources.QueueSet], [name])
        self.refused("ResourceInUse", ask, "DeleteQueue", QueueName=dead)
        ask("UnbindDeadLetter", QueueName=name)
        ask("ModifyQueueAttribute", QueueName=name, VisibilityTimeout=7, Trace=True)
        one = ask("DescribeQueueDetail", QueueName=name).QueueSet[0]
        self.assertEqual((one.VisibilityTimeout, one.Trace, one.DeadLetterPolicy), (7, True, None))
        ask("RewindQueue", QueueName=name, StartConsumeTime=int(time.time()))
        ask("ClearQueue", QueueName=dead)
        ask("CreateTopic", TopicName=topic, FilterType=1)
        ask("ModifyTopicAttribute", TopicName=topic, MaxMsgSize=2_048)
        one = ask("DescribeTopicDetail", TopicName=topic).TopicSet[0]
        self.assertEqual((one.MaxMsgSize, one.FilterType), (2_048, 1))
        names = {"TopicName": topic, "SubscriptionName": "one"}
        ask(
            "CreateSubscribe",
            **names,
            Protocol="queue",
            Endpoint=name,
            NotifyContentFormat="SIMPLIFIED",
            FilterTag=["a"],
        )
        ask("ModifySubscriptionAttribute", **names, FilterTags=["b", "c"])
        one = ask("DescribeSubscriptionDetail", TopicName=topic).SubscriptionSet[0]
        self.assertEqual((one.FilterTags, one.Endpoint, one.Protocol), (["b", "c"], name, "queue"))
        ask("ClearSubscriptionFilterTags", **names)
        self.assertEqual(
            ask("DescribeSubscriptionDetail", TopicName=topic).SubscriptionSet[0].FilterTags, []
        )
        self.refused("ResourceInUse", ask, "DeleteTopic", TopicName=topic)
        ask("DeleteSubscribe", **names)
        ask("DeleteTopic", TopicName=topic)
        ask("DeleteQueue", QueueName=name)
        ask("DeleteQueue", QueueName=dead)
        self.refused("ResourceNotFound", ask, "DeleteQueue", QueueName=name)

    def test_what_nobody_deletes_is_a_dead_letter(self):
        ask = cmq()
        ask("CreateQueue", QueueName="dead")
        ask(
            "CreateQueue",
            QueueName="tried",
            DeadLetterQueueName="dead",
            MaxReceiveCount=1,
            VisibilityTimeout=1,
        )
        queue = account().get_queue("tried")
        sent = queue.send_message(Message("x"))
        queue.receive_message()
        letter = account().get_queue("dead").receive_message(10)
        self.assertEqual((letter.msgId, letter.msgBody), (sent.msgId, "x"))

    def refused(self, code, ask, action, **members):
        with self.assertRaises(TencentCloudSDKException) as refused:
            ask(action, **members)
        self.assertEqual(refused.exception.code, code, refused.exception.message)
        return refused.exception.message

    def test_every_action_of_tdmq_works(self):
        ask = tdmq()
        ask("CreateCmqQueue", QueueName="td-dead")
        ask(
            "CreateCmqQueue",
            QueueName="td",
            DeadLetterQueueName="td-dead",
            Policy=1,
            MaxTimeToLive=300,
        )
        sent = ask("SendCmqMsg", QueueName="td", MsgContent="hello", DelaySeconds=0)
        self.assertEqual(
            (sent.Result, account().get_queue("td").receive_message().msgId), (True, sent.MsgId)
        )
        one = ask("DescribeCmqQueueDetail", QueueName="td").QueueDescribe
        self.assertEqual(
            (one.DeadLetterPolicy.Policy, one.DeadLetterPolicy.MaxTimeToLive), (1, 300)
        )
        self.assertAlmostEqual(one.CreateTime / 1_000, time.time(), delta=60)
        listed = ask("DescribeCmqQueues", QueueNameList=["td", "td-dead"])
        self.assertEqual([it.QueueName for it in listed.QueueList], ["td", "td-dead"])
        sources = ask("DescribeCmqDeadLetterSourceQueues", DeadLetterQueueName="td-dead")
        self.assertEqual(sources.TotalCount, 1)
        ask("UnbindCmqDeadLetter", SourceQueueName="td")
        ask("ModifyCmqQueueAttribute", QueueName="td", RewindSeconds=60)
        ask("RewindCmqQueue", QueueName="td", StartConsumeTime=int(time.time()))
        ask("ClearCmqQueue", QueueName="td")
        ask("CreateCmqTopic", TopicName="td")
        ask("ModifyCmqTopicAttribute", TopicName="td", MsgRetentionSeconds=60)
        self.assertEqual(
            ask("DescribeCmqTopicDetail", TopicName="td").TopicDescribe.MsgRetentionSeconds, 60
        )
        self.assertEqual(ask("DescribeCmqTopics", TopicName="td").TopicList[0].TopicName, "td")
        names = {"TopicName": "td", "SubscriptionName": "one"}
        ask(
            "CreateCmqSubscribe",
            **names,
            Protocol="queue",
            Endpoint="td",
            NotifyContentFormat="SIMPLIFIED",
            FilterTag=["a"],
        )
        self.assertTrue(
            ask("PublishCmqMsg", TopicName="td", MsgContent="tagged", MsgTag=["a"]).Result
        )
        self.assertEqual(account().get_queue("td").receive_message().msgBody, "tagged")
        ask("ModifyCmqSubscriptionAttribute", **names, FilterTags=["b"])
        ask("ClearCmqSubscriptionFilterTags", **names)
        self.assertEqual(
            ask("DescribeCmqSubscriptionDetail", TopicName="td").SubscriptionSet[0].FilterTags, []
        )
        ask("DeleteCmqSubscribe", **names)
        ask("DeleteCmqTopic", TopicName="td")
        ask("DeleteCmqQueue", QueueName="td")
        ask("DeleteCmqQueue", QueueName="td-dead")

    def test_mistakes_are_told_in_the_form_of_the_newer_api(self):
        ask = cmq()
        message = self.refused(
            "InvalidParameter", ask, "CreateQueue", QueueName="v3", VisibilityTimeout=0
        )
        self.assertIn("VisibilityTimeout", message)
        self.refused("MissingParameter", ask, "CreateQueue")
        ask("CreateQueue", QueueName="v3-there")
        self.refused("ResourceInUse", ask, "CreateQueue", QueueName="v3-there")
        self.refused(
            "ResourceNotFound",
            tdmq(),
            "SendCmqMsg",
            QueueName="absent",
            MsgContent="x",
            DelaySeconds=0,
        )
