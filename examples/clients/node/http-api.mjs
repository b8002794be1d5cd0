// Publishes, sends and receives orders with the HTTP API. Nothing but Node.js is needed.

const server = process.env.MILLRACE_SERVER ?? "http://127.0.0.1:7440";

/** Asks the broker, and gives what it answers. */
async function call(method, path, body) {
  const headers = { "content-type": "application/json" };
  if (process.env.MILLRACE_TOKEN) headers.authorization = `Bearer ${process.env.MILLRACE_TOKEN}`;
  const answer = await fetch(server + path, { method, headers, body: JSON.stringify(body) });
  const said = await answer.json();
  if (!answer.ok) throw new Error(`${said.code}: ${said.detail}`);
  return said;
}

// The queue gets all events of the topic.
await call("PUT", "/v1/queues/orders-js", { visibility_seconds: 30 });
await call("PUT", "/v1/topics/shop-js", {});
await call("PUT", "/v1/topics/shop-js/subscriptions/orders", { to: { queue: "orders-js" } });

await call("POST", "/v1/topics/shop-js/messages", { sku: "a-1", count: 3 });
await call("POST", "/v1/queues/orders-js/messages", { sku: "b-2", count: 1 });

// Each receive acknowledges the previous messages, and waits up to a second for more.
let receipts = [];
do {
  const wanted = { ack: receipts, max: 10, wait_seconds: 1 };
  const { messages } = await call("POST", "/v1/queues/orders-js/receive", wanted);
  for (const message of messages) console.log("received", message.event.data);
  receipts = messages.map((message) => message.receipt);
} while (receipts.length > 0);
