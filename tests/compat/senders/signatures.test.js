// Deliveries that are signed by the senders' own libraries.
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { test } from "node:test";

import { sign } from "@octokit/webhooks-methods";
import { Webhook } from "standardwebhooks";
import Stripe from "stripe";

const TOPICS = `${process.env.MILLRACE_SERVER}/v1/topics`;
const JSON_TYPE = { "content-type": "application/json" };
const DATA = { id: "evt_1", type: "paid", note: "Zoë ☕" };
const BODY = `${JSON.stringify(DATA, null, 2)}\n`;

const SENDERS = {
  github: async (secret) => ({
    "x-hub-signature-256": await sign(secret, BODY),
    "x-github-delivery": DATA.id,
    "x-github-event": DATA.type,
  }),
  stripe: (secret) => ({
    "stripe-signature": Stripe.webhooks.generateTestHeaderString({ payload: BODY, secret }),
  }),
  standard: (secret, now = new Date()) => ({
    "webhook-id": DATA.id,
    "webhook-timestamp": String(Math.floor(now / 1000)),
    "webhook-signature": new Webhook(secret).sign(DATA.id, now, BODY),
  }),
};

for (const [scheme, headersOf] of Object.entries(SENDERS)) {
  test(`${scheme} is accepted with either secret, and stored once`, async () => {
    const secrets = [0, 1, 2].map(() => `whsec_${randomBytes(24).toString("base64")}`);
    const topic = `${TOPICS}/${scheme}`;
    const config = JSON.stringify({ webhook: { scheme, secrets: secrets.slice(1) } });
    await fetch(topic, { method: "PUT", headers: JSON_TYPE, body: config });
    const statuses = [];
    for (const secret of secrets) {
      const headers = { ...JSON_TYPE, ...(await headersOf(secret)) };
      const response = await fetch(`${topic}/webhook`, { method: "POST", headers, body: BODY });
      statuses.push(response.status);
    }
    assert.deepEqual(statuses, [401, 200, 200]);
    const { items } = await (await fetch(`${topic}/events`)).json();
    const events = items.map(({ event }) => [event.id, event.type.split(".").pop(), event.data]);
    assert.deepEqual(events, [[DATA.id, DATA.type, DATA]]);
  });
}
