// Changes the rules of a router while its topic is used. Version 2 has a mistake: a backtest on the events that the
// topic keeps shows it, and a canary takes itself back. Version 3 is right, is promoted, and puts right what version 2
// did.
import { api, component, consume, publish } from "./broker.js";

const QUEUES = ["pull-requests", "issues", "builds", "code"];

// So many events may go another way than before, in percent: packages are fewer.
const DRIFT = 2;
// A canary is judged about once a second, and not before so many events: it gets about 360.
const MIN_EVENTS = 250;

// Packages belong to the code. "com.github.p" is too short: pull requests begin with it, too.
const PREFIXES = { "2.0.0": "com.github.p", "3.0.0": "com.github.package" };

const named = (events, start) => events.filter(({ id }) => id.split("/")[1].startsWith(start));
const pause = () => new Promise((resolve) => setTimeout(resolve, 200));
const sum = (numbers) => numbers.reduce((total, number) => total + number, 0);

export async function upgrade(topic, events) {
  const subscription = `/v1/topics/${topic}/subscriptions/by-event`;
  const { plugin: present } = await api("GET", subscription);
  const told = Object.fromEntries(QUEUES.map((queue) => [queue, 0]));

  const push = async (version) => {
    const path = `/v1/plugins/${present.name}/versions/${version}`;
    await api("PUT", path, await component(present), "application/wasm");
    const rule = { attributes: { type: { prefix: PREFIXES[version] } }, to: ["code"] };
    return { ...present, version, config: { rules: [rule, ...present.config.rules] } };
  };
  // What another version would have done with all events so far.
  const compare = async (plugin) => {
    let task = await api("POST", `${subscription}/backtests`, { plugin });
    while (task.state === "running") {
      await pause();
      task = await api("GET", `${subscription}/backtests/${task.id}`);
    }
    const { report } = task;
    console.log(`\nversion ${plugin.version}: ${report.changed} of ${report.events} events would go elsewhere`);
    for (const { from, to, count } of report.rerouted.routes) {
      console.log(`  ${count} from ${from.join(", ") || "nowhere"} to ${to.join(", ")}`);
    }
    return report;
  };
  // Publishes, and notes where the broker says that the events went.
  const send = async (some) => {
    for (const { subscriptions } of await publish(topic, some)) {
      const { to } = subscriptions.find(({ name }) => name === "by-event");
      for (const queue of to) told[queue] += 1;
    }
  };
  // Lets a version handle half of the events, until `isOver` says so.
  const canary = async (plugin, isOver) => {
    const guard = { drift_percent: DRIFT, min_events: MIN_EVENTS };
    const asked = { plugin, mode: "canary", share_percent: 50, guard, reason: "packages belong to the code" };
    const { id } = await api("POST", `${subscription}/deployments`, asked);
    await send(events);
    for (;;) {
      const deployment = await api("GET", `${subscription}/deployments/${id}`);
      if (isOver(deployment)) return deployment;
      await pause();
    }
  };

  // Lets a version decide once more about the events of a deployment. Without a trial, the messages change with it.
  const redo = async (plugin, { from_sequence, to_sequence }, dry_run) => {
    const body = { from: { sequence: from_sequence }, to: to_sequence, with: plugin, dry_run };
    let task = await api("POST", `${subscription}/redo`, body);
    while (task.state === "running") {
      await pause();
      task = await api("GET", `${subscription}/redo`);
    }
    return task;
  };

  const [two, three] = [await push("2.0.0"), await push("3.0.0")];
  const [packages, pulls] = [named(events, "package"), named(events, "pull_request")];
  const wrong = await compare(two);
  const lost = wrong.rerouted.routes.find(({ from }) => from[0] === "pull-requests")?.count;
  const failed = await canary(two, ({ state }) => state !== "running");
  console.log(`its canary ended: ${failed.state}, ${failed.ended.reason}`);

  const right = await compare(three);
  const held = await canary(three, ({ state, score }) => state !== "running" || score.events >= events.length / 3);
  const promoted = await api("POST", `${subscription}/deployments/${held.id}/promote`, {});
  console.log(`its canary held for ${held.score.events} events: promoted as deployment ${promoted.id}`);
  await send(packages);

  const trial = await redo(three, failed, true);
  const mended = await redo(three, failed, false);
  for (const { queue, recalled, sent } of mended.queues) told[queue] += sent - recalled;
  const again = await redo(three, failed, false);
  console.log(`\nversion 3 changed ${mended.changed} events of the first canary, and ${again.changed} when asked again`);
  const isMended = mended.changed > 0 && trial.changed === mended.changed && again.changed === 0;

  const found = await Promise.all(QUEUES.map(async (queue) => (await consume(queue)).length));
  const agrees = QUEUES.every((queue, at) => found[at] === told[queue]);
  console.log(`${sum(found)} of ${sum(Object.values(told))} deliveries arrived, each queue has its own: ${agrees}`);
  const isRight = lost === pulls.length && right.changed === 2 * packages.length && packages.length > 0;
  // All events came twice while versions were tried, and no pull request is with the code any more.
  const isWhole = found[QUEUES.indexOf("pull-requests")] === 2 * pulls.length;
  return isRight && isMended && isWhole && failed.state === "rolled_back" && held.state === "running" && agrees;
}
