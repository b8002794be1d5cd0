//! Project files: `plan`, `apply` and `test`, and the older commands that read them.

mod bad_files;
mod changes;
mod export;
mod feeds;
mod guards;
mod handovers;
mod impact;
mod included;
mod jq_versions;
mod lookups;
mod newer_edits;
mod overwriting;
mod prediction;
mod printing;
mod pushes;
mod queue_settings;
mod rebuilds;
mod redo_advice;
mod redos;
mod repairs;
mod rights;
mod rolled_back;
mod rollouts;
mod safety;
mod shapes;
mod teams;
mod tests;
mod verdicts;
mod waiting;
mod way_back;

use std::fs;

use millrace_tests::{Broker, Cli, Client, Finished, cli};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::scene::create_token;

const SECRET: &str = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw";
const BY_SIZE: &str = "/v1/topics/orders/subscriptions/by-size";

/// Sends orders over `LIMIT` to `large`, and the others to `small`.
const SHOP: &str = r#"project: shop
topics:
  orders: {}
queues:
  large: {}
  small: {}
subscriptions:
  orders/by-size:
    jq: 'to(if .total > LIMIT then "large" else "small" end)'
    destinations: {large: large, small: small}
"#;

fn shop(limit: &str) -> String {
    SHOP.replace("LIMIT", limit)
}

/// The directory of a project, and the broker that it is applied to.
struct Checkout {
    dir: TempDir,
    url: String,
}

impl Checkout {
    fn new(url: &str, file: &str) -> Self {
        let (dir, url) = (TempDir::new().unwrap(), url.to_owned());
        let checkout = Self { dir, url };
        checkout.edit(file);
        checkout
    }

    /// A new broker with the file applied.
    fn applied(file: &str) -> (Broker, Self) {
        Self::applied_to(Broker::start(), file)
    }

    /// The same at the last format without changes, where an apply is a series of writes.
    fn applied_at_format_5(file: &str) -> (Broker, Self) {
        let broker = Broker::start_with_env(&[("MILLRACE_FORMAT_VERSION_MAX", "5")]);
        Self::applied_to(broker, file)
    }

    fn applied_to(broker: Broker, file: &str) -> (Broker, Self) {
        let checkout = Self::new(broker.url(), file);
        checkout.run("apply").ok();
        (broker, checkout)
    }

    fn edit(&self, file: &str) {
        self.write("millrace.yaml", file);
    }

    fn write(&self, name: &str, content: impl AsRef<[u8]>) {
        fs::write(self.dir.path().join(name), content).unwrap();
    }

    fn command(&self, line: &str) -> Cli {
        cli(line).server(&self.url).dir(self.dir.path())
    }

    fn run(&self, line: &str) -> Finished {
        self.command(line).run()
    }

    /// The JSON output of a command that exits with `code`.
    #[track_caller]
    fn json(&self, line: &str, code: i32) -> Value {
        let finished = self.command(line).line("--output json").run().exits(code);
        serde_json::from_str(&finished.stdout).unwrap()
    }

    #[track_caller]
    fn assert_in_sync(&self) {
        let plan = self.json("plan --check", 0);
        let lists = ["changes", "kept", "adopted"].map(|it| &plan[it]);
        assert_eq!(json!(lists), json!([[], [], []]));
    }
}

/// Publishes an order with each of these data.
fn publish_orders(client: &Client, all: impl Iterator<Item = Value>) {
    let event = |data| {
        let id = fastrand::u128(..).to_string();
        json!({"specversion": "1.0", "id": id, "source": "/", "type": "order", "data": data})
    };
    let batch = Value::from_iter(all.map(event));
    let path = "/v1/topics/orders/messages";
    client.post_batch(path, &batch).expect(200);
}

/// Publishes so many events of one type to `orders`, each with a card number.
fn publish_kind(client: &Client, kind: &str, count: u64) {
    for first in (0..count).step_by(1_000) {
        let batch = Value::from_iter((first..count.min(first + 1_000)).map(|number| {
            let id = fastrand::u128(..).to_string();
            let data = json!({"total": number, "card": "4111"});
            json!({"specversion": "1.0", "id": id, "source": "/", "type": kind, "data": data})
        }));
        client
            .post_batch("/v1/topics/orders/messages", &batch)
            .expect(200);
    }
}

/// A project with the topics `orders` and `next`, the queues `a` to `c`, and these subscriptions.
fn routed(subscriptions: &[&str]) -> String {
    let head = "project: p\ntopics: {orders: {}, next: {}}\nqueues: {a: {}, b: {}, c: {}}";
    format!("{head}\nsubscriptions: {{{}}}\n", subscriptions.join(", "))
}

/// Orders whose totals are these numbers.
fn totals(numbers: std::ops::Range<u64>) -> impl Iterator<Item = Value> {
    numbers.map(|total| json!({ "total": total }))
}

/// Changes some fields of a resource, as an operator would.
fn change_by_hand(client: &Client, path: &str, fields: &Value) {
    let mut config = client.read(path);
    config
        .as_object_mut()
        .unwrap()
        .extend(fields.as_object().unwrap().clone());
    client.update(path, &config);
}

/// Counts the audit records, without moves: the harness can start one during any publish.
fn writes(client: &Client) -> u64 {
    let audit = client.read("/v1/audit?limit=1000");
    let move_actions = ["queue:move_queue", "topic:move_queue"];
    let is_move = |record: &Value| move_actions.contains(&record["action"].as_str().unwrap());

    let records = audit["items"].as_array().unwrap();
    assert!(records.len() < 1000, "the audit log must fit into one page");
    records.iter().filter(|record| !is_move(record)).count() as u64
}

/// The token of a new user with these statements, beside the policy `viewer`.
fn viewer(client: &Client, name: &str, statements: &Value) -> String {
    let policy = json!({ "statements": statements });
    client.create(&format!("/v1/policies/{name}"), &policy);
    let user = json!({"policies": ["viewer", name]});
    client.create(&format!("/v1/users/{name}"), &user);
    create_token(client, name)
}
