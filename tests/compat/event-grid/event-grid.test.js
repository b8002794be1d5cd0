// Event Grid namespaces, with the SDK for JavaScript. The broker's address comes from
// MILLRACE_SERVER.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";

import { AzureKeyCredential } from "@azure/core-auth";
import { EventGridReceiverClient, EventGridSenderClient } from "@azure/eventgrid-namespaces";

const server = process.env.MILLRACE_SERVER;
const token = readFileSync(process.env.MILLRACE_OPERATOR_TOKENS, "utf8").trim().split("\n").pop();

async function put(path, body) {
  const headers = { "content-type": "application/json", authorization: `Bearer ${token}` };
  const answer = await fetch(server + path, { method: "PUT", headers, body: JSON.stringify(body) });
  assert.ok(answer.ok, await answer.text());
}

test("events are sent, received and settled", async () => {
  await put("/v1/queues/node", {});
  await put("/v1/topics/node", {});
  await put("/v1/topics/node/subscriptions/all", { to: { queue: "node" } });
  const [key, options] = [new AzureKeyCredential(token), { allowInsecureConnection: true }];
  const sender = new EventGridSenderClient(server, key, "node", options);
  const receiver = new EventGridReceiverClient(server, key, "node", "all", options);
  const event = (id, data) => ({ type: "order", source: "/shop", id, specVersion: "1.0", data });
  await sender.sendEvents(event("1", { a: 1 }));
  await sender.sendEvents([event("2", [2]), event("3", "three")]);
  const received = await receiver.receiveEvents({ maxEvents: 10, maxWaitTime: 10 });
  const told = received.details.map((one) => [one.event.id, one.event.data]);
  assert.deepEqual(told, [["1", { a: 1 }], ["2", [2]], ["3", "three"]]);
  const locks = received.details.map((one) => one.brokerProperties.lockToken);
  assert.deepEqual((await receiver.renewEventLocks(locks)).succeededLockTokens, locks);
  assert.deepEqual((await receiver.releaseEvents([locks[0]])).succeededLockTokens, [locks[0]]);
  assert.deepEqual((await receiver.rejectEvents([locks[1]])).succeededLockTokens, [locks[1]]);
  const done = await receiver.acknowledgeEvents([locks[2], locks[1]]);
  assert.deepEqual(done.succeededLockTokens, [locks[2]]);
  assert.equal(done.failedLockTokens[0].lockToken, locks[1]);
});
