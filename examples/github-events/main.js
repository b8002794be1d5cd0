// Delivers every payload as a signed webhook, consumes every queue, and compares the two.
import { api, consume } from "./broker.js";
import { payloads } from "./payloads.js";
import { queues, subscriptions } from "./routing.js";
import { deliver, SECRET } from "./sender.js";
import { printTable } from "./table.js";
import { upgrade } from "./upgrade.js";

const TOPIC = "github";

// Sets the tags that the subscriptions filter by.
const expression = `([(select(.sender.type == "Bot") | "bot"), (select(.repository.private) | "private")]
  | join(",")) as $tags | if $tags == "" then . else set_attr("tags"; $tags) end`;
await api("PUT", `/v1/topics/${TOPIC}`, {
  webhook: { scheme: "github", secrets: [SECRET] },
  admission: { plugin: { name: "jq", version: "1.1.0", config: { expression } } },
});
for (const queue of Object.keys(queues)) await api("PUT", `/v1/queues/${queue}`, {});
for (const [name, subscription] of Object.entries(subscriptions)) {
  await api("PUT", `/v1/topics/${TOPIC}/subscriptions/${name}`, subscription);
}

const events = await payloads();
const results = [];
for (const event of events) {
  const { sequence, deliveries } = await deliver(TOPIC, event);
  const { subscriptions } = await api("GET", `/v1/topics/${TOPIC}/events/${sequence}?explain=true`);
  results.push({ deliveries, subscriptions });
}

// What the payloads themselves say: `belongs` looks at the payload and never at the broker's answer.
const rows = [];
for (const [queue, { belongs, sees = (data) => data }] of Object.entries(queues)) {
  const expected = events.filter((event) => belongs(event.data, event));
  const received = await consume(queue);
  const wanted = expected.map((event) => [event.id, JSON.stringify(sees(event.data))]).sort();
  const got = received.map((event) => [event.id, JSON.stringify(event.data)]).sort();
  const agrees = JSON.stringify(wanted) === JSON.stringify(got);
  rows.push({ queue, expected: wanted.length, delivered: got.length, acked: received.acked, agrees });
}

const deliveries = results.reduce((sum, result) => sum + result.deliveries, 0);
const drops = new Map();
for (const { subscriptions } of results) {
  for (const { name, outcome, reason } of subscriptions.filter((one) => one.outcome !== "delivered")) {
    const key = [name, outcome, reason ?? ""].join("\t");
    drops.set(key, (drops.get(key) ?? 0) + 1);
  }
}

const ok = printTable({ published: events.length, accepted: results.length, deliveries, rows, drops });
const isUpgraded = ok && (await upgrade(TOPIC, events));
process.exit(isUpgraded ? 0 : 1);
