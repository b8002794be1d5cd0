// The npm package `standardwebhooks` verifies what a queue pushes.
// The broker's address comes from MILLRACE_SERVER; it must be allowed to push to this machine.
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { test } from "node:test";
import { Webhook } from "standardwebhooks";

const server = process.env.MILLRACE_SERVER;
const secret = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw";

async function call(method, path, body) {
  const headers = { "content-type": "application/json" };
  const answer = await fetch(server + path, { method, headers, body: JSON.stringify(body) });
  assert.ok(answer.ok, `${method} ${path}: ${answer.status} ${await answer.text()}`);
}

test("a push is verified", async () => {
  const endpoint = createServer(async (request, answer) => {
    const parts = await request.toArray();
    endpoint.emit("posted", Buffer.concat(parts).toString(), request.headers);
    answer.end();
  });
  endpoint.listen(0, "127.0.0.1");
  await once(endpoint, "listening");
  const posted = once(endpoint, "posted");
  const url = `http://127.0.0.1:${endpoint.address().port}/`;
  await call("PUT", "/v1/queues/node-hook", { push: { url, secrets: [secret] } });
  await call("POST", "/v1/queues/node-hook/messages", { order: 7 });
  const [body, headers] = await posted;
  assert.deepEqual(new Webhook(secret).verify(body, headers), { order: 7 });
  endpoint.closeAllConnections();
  endpoint.close();
});
