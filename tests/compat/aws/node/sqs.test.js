// AWS's SDK for JavaScript, which checks the digests of messages, and a consumer that many use.

import assert from "node:assert/strict";
import { test } from "node:test";

import { CreateQueueCommand, SendMessageBatchCommand, SQSClient } from "@aws-sdk/client-sqs";
import { Consumer } from "sqs-consumer";

const sqs = new SQSClient({
  endpoint: process.env.MILLRACE_SERVER,
  region: "us-east-1",
  credentials: { accessKeyId: "any", secretAccessKey: "any" },
});

test("a consumer gets each message once", async () => {
  const { QueueUrl } = await sqs.send(new CreateQueueCommand({ QueueName: "consumer" }));
  const bodies = Array.from({ length: 10 }, (_, at) => `message ${at}`);
  const Entries = bodies.map((MessageBody, at) => ({ Id: `n${at}`, MessageBody }));
  const sent = await sqs.send(new SendMessageBatchCommand({ QueueUrl, Entries }));
  assert.equal(sent.Successful.length, 10);
  const seen = [];
  await new Promise((resolve, reject) => {
    const consumer = Consumer.create({
      queueUrl: QueueUrl,
      sqs,
      batchSize: 10,
      waitTimeSeconds: 1,
      handleMessageBatch: async (messages) => {
        seen.push(...messages.map((message) => message.Body));
        return messages;
      },
    });
    consumer.on("error", reject);
    consumer.on("processing_error", reject);
    consumer.on("empty", () => {
      consumer.stop();
      resolve();
    });
    consumer.start();
  });
  assert.deepEqual(seen.sort(), bodies);
});
