// AWS's SDK for JavaScript, with a topic that leads to a queue.

import assert from "node:assert/strict";
import { test } from "node:test";

import {
  CreateTopicCommand,
  PublishCommand,
  SNSClient,
  SubscribeCommand,
} from "@aws-sdk/client-sns";
import { CreateQueueCommand, ReceiveMessageCommand, SQSClient } from "@aws-sdk/client-sqs";

const options = {
  endpoint: process.env.MILLRACE_SERVER,
  region: "us-east-1",
  credentials: { accessKeyId: "any", secretAccessKey: "any" },
};
const sns = new SNSClient(options);
const sqs = new SQSClient(options);

test("a queue gets what is published to its topic", async () => {
  const { QueueUrl } = await sqs.send(new CreateQueueCommand({ QueueName: "archive" }));
  const { TopicArn } = await sns.send(new CreateTopicCommand({ Name: "orders" }));
  const Endpoint = "arn:aws:sqs:us-east-1:000000000000:archive";
  const Attributes = { FilterPolicy: JSON.stringify({ shop: ["one"] }) };
  await sns.send(new SubscribeCommand({ TopicArn, Protocol: "sqs", Endpoint, Attributes }));
  const publish = (shop) => {
    const MessageAttributes = { shop: { DataType: "String", StringValue: shop } };
    return sns.send(new PublishCommand({ TopicArn, Message: `from ${shop}`, MessageAttributes }));
  };
  await publish("two");
  const { MessageId } = await publish("one");
  const received = await sqs.send(new ReceiveMessageCommand({ QueueUrl, MaxNumberOfMessages: 10 }));
  const notifications = received.Messages.map((message) => JSON.parse(message.Body));
  assert.deepEqual(
    notifications.map((it) => [it.MessageId, it.Message, it.TopicArn]),
    [[MessageId, "from one", TopicArn]],
  );
});
