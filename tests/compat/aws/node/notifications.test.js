// Notifications for an endpoint of the web, checked by a library that many use for those of AWS. It
// fetches certificates by TLS alone, so the broker here has TLS.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { createServer } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { after, test } from "node:test";

import {
  CreateTopicCommand,
  PublishCommand,
  SetTopicAttributesCommand,
  SNSClient,
  SubscribeCommand,
} from "@aws-sdk/client-sns";
import MessageValidator from "sns-validator";

const folder = mkdtempSync(join(tmpdir(), "sns-"));
const certificate = process.env.NODE_EXTRA_CA_CERTS;
const options = [
  ...["--data", folder, "--listen", "127.0.0.1:0", "--peer-listen", "127.0.0.1:0"],
  ...["--tls-cert", certificate, "--tls-key", certificate, "--push-allow", "127.0.0.0/8"],
];
const stdio = ["ignore", "pipe", "ignore"];
const broker = spawn(process.env.MILLRACE_BIN, ["serve", ...options], { stdio });
after(async () => {
  broker.kill();
  await once(broker, "exit");
  rmSync(folder, { recursive: true });
});

/** The address at which the broker listens, by the name that its certificate has. */
async function address() {
  for await (const line of createInterface({ input: broker.stdout })) {
    const found = line.match(/listening on https:\/\/127\.0\.0\.1:(\d+)/);
    if (found) return `https://localhost:${found[1]}`;
  }
  throw new Error("the broker has not started");
}

test("an endpoint can check what it gets", async () => {
  const messages = [];
  const endpoint = createServer(async (request, response) => {
    let body = "";
    for await (const part of request) body += part;
    response.end();
    messages.push(JSON.parse(body));
    endpoint.emit("message");
  });
  await new Promise((resolve) => endpoint.listen(0, "127.0.0.1", resolve));
  after(() => endpoint.close());
  const next = async () => {
    if (messages.length === 0) await once(endpoint, "message");
    return messages.shift();
  };
  const validator = new MessageValidator(/^localhost:\d+$/);
  const check = (message) =>
    new Promise((resolve, reject) => {
      validator.validate(message, (error, valid) => (error ? reject(error) : resolve(valid)));
    });

  const sns = new SNSClient({
    endpoint: await address(),
    region: "us-east-1",
    credentials: { accessKeyId: "any", secretAccessKey: "any" },
  });
  const { TopicArn } = await sns.send(new CreateTopicCommand({ Name: "checked" }));
  const Endpoint = `http://127.0.0.1:${endpoint.address().port}/`;
  await sns.send(new SubscribeCommand({ TopicArn, Protocol: "http", Endpoint }));
  const question = await check(await next());
  assert.equal((await fetch(question.SubscribeURL)).status, 200);
  await sns.send(new PublishCommand({ TopicArn, Subject: "Hi", Message: "größer\n{}" }));
  const message = await next();
  assert.equal((await check(message)).Message, "größer\n{}");
  await assert.rejects(check({ ...message, Message: "smaller" }), /signature is invalid/);
  assert.equal(message.SignatureVersion, "2");

  const sha1 = { TopicArn, AttributeName: "SignatureVersion", AttributeValue: "1" };
  await sns.send(new SetTopicAttributesCommand(sha1));
  await sns.send(new PublishCommand({ TopicArn, Message: "older" }));
  assert.equal((await check(await next())).SignatureVersion, "1");
});
