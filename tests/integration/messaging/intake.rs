//! Tests each way to add messages to a queue against each queue rule, within a group and across
//! groups.
//!
//! In every combination the target has two live messages, and five events are offered to it.

use std::time::Duration;

use millrace_tests::{Broker, Client, awaited, eventually};
use serde_json::{Value, json};

use crate::scene::{
    get, move_to, post_all, queue, queue_with, receive, settle, shipped, subscribe, topic, upload,
};

const TIMEOUT: Duration = Duration::from_secs(60);
const OFFERED: usize = 5;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Way {
    Send,
    Publish,
    Commit,
    Schedule,
    DeadLetter,
    Redrive,
    SelectiveRedrive,
    BackgroundRedrive,
    ParkedRedrive,
    Rewind,
    Replay,
    Redo,
    Import,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Rule {
    /// Space for four messages.
    Entries,
    /// The same in bytes.
    Bytes,
    /// The same with `drop_oldest`.
    DropOldest,
    /// No limit, but the `expirytime` of the offered events has passed.
    Expiry,
}

/// How many live and how many offered messages the target ends with.
fn expected(way: Way, rule: Rule) -> (usize, usize) {
    let is_new = matches!(way, Way::Send | Way::Publish | Way::Commit | Way::Schedule);
    match rule {
        // A dead letter has nowhere else to stay.
        Rule::Entries | Rule::Bytes if way == Way::DeadLetter => (2, OFFERED),
        Rule::DropOldest if is_new || way == Way::DeadLetter => (0, 4),
        Rule::Entries | Rule::Bytes | Rule::DropOldest => (2, 2),
        Rule::Expiry if is_new => (2, 0),
        Rule::Expiry => (2, OFFERED),
    }
}

/// One cell of the table, with resources of its own.
struct Cell<'a> {
    client: &'a Client,
    way: Way,
    rule: Rule,
    /// The group that the target starts in. All else starts in group 1.
    group: u32,
}

impl Cell<'_> {
    fn name(&self, role: &str) -> String {
        format!("{role}{}{}", self.rule as u8, self.group)
    }

    fn queue(&self, role: &str) -> String {
        format!("queues/{}", self.name(role))
    }

    fn subscription(&self) -> String {
        format!("topics/{}/subscriptions/s", self.name("topic"))
    }

    fn post(&self, path: &str, body: &Value) -> Value {
        let response = self.client.post(&format!("/v1/{path}"), body);
        assert!(response.status < 300, "{path}: {}", response.text());
        response.json()
    }

    fn event(&self, kind: &str, number: usize) -> Value {
        let mut event = json!({"specversion": "1.0", "id": number.to_string(), "source": "/",
            "type": kind, "datacontenttype": "text/plain", "data": "x".repeat(4_000)});
        if self.rule == Rule::Expiry && kind == "offered" {
            event["expirytime"] = "2001-01-01T00:00:00Z".into();
        }
        event
    }

    fn offered(&self) -> impl Iterator<Item = Value> {
        (1..=OFFERED).map(|it| self.event("offered", it))
    }

    fn held(&self, role: &str) -> (usize, usize) {
        let page = get(self.client, &format!("{}/messages", self.queue(role)));
        let items = page["items"].as_array().unwrap();
        let live = items.iter().filter(|it| it["event"]["type"] == "live");
        (live.clone().count(), items.len() - live.count())
    }

    fn wait(&self, what: &str, holds: impl FnMut() -> bool) {
        let what = format!("{what}: {:?} in group {}", self.rule, self.group);
        eventually(&what, TIMEOUT, holds);
    }

    /// Turns the offered events into dead letters in the queue with this role.
    fn dead_letter(&self, role: &str) {
        let rule = json!({"queue": self.name(role), "max_receives": 1, "expired": true});
        let source = self.name("source");
        queue_with(self.client, &source, &json!({"dead_letter": rule}));
        post_all(self.client, &self.queue("source"), None, self.offered());
        self.wait("the dead letters", || {
            let messages = receive(self.client, &source, 10);
            if !messages.is_empty() {
                settle(self.client, &source, "reject", &messages, json!({})).expect(200);
            }
            self.held("source") == (0, 0)
        });
    }

    fn subscribe(&self, mut config: Value) {
        topic(self.client, &self.name("topic"));
        config["to"] = json!({"queue": self.name("target")});
        subscribe(self.client, &self.name("topic"), "s", &config);
    }

    /// Lets the broker accept the events that a repair brings later.
    fn prepare(&self) {
        let (client, target) = (self.client, self.name("target"));
        let topic = format!("topics/{}", self.name("topic"));
        match self.way {
            Way::Publish => self.subscribe(json!({})),
            Way::Redrive | Way::SelectiveRedrive | Way::BackgroundRedrive | Way::Rewind => {
                queue(client, &self.name("dead"));
                self.dead_letter("dead");
            }
            Way::ParkedRedrive | Way::Redo => {
                self.subscribe(json!({"plugin": redactor("reject")}));
                post_all(client, &topic, None, self.offered());
            }
            Way::Replay => {
                self.subscribe(json!({"run": "from_events"}));
                post_all(client, &topic, None, self.offered());
                let cursor = format!("{}/cursor", self.subscription());
                self.wait("the cursor", || get(client, &cursor)["next"] == OFFERED + 1);
                self.wait("the deliveries", || {
                    self.rule == Rule::Expiry || self.held("target").1 == OFFERED
                });
                self.post(&format!("queues/{target}/purge"), &json!({}));
            }
            Way::Send | Way::Commit | Way::Schedule | Way::DeadLetter | Way::Import => {}
        }
        if self.way == Way::Rewind {
            let redrive = format!("{}/redrive", self.queue("dead"));
            self.post(&redrive, &json!({"to": target}));
            self.wait("the redrive", || self.held("target").1 == OFFERED);
            let messages = receive(client, &target, 10);
            settle(client, &target, "ack", &messages, json!({})).expect(200);
        }
    }

    fn impose_rule(&self) {
        let live = (1..=2).map(|it| self.event("live", it));
        post_all(self.client, &self.queue("target"), None, live);
        let mut config = match self.rule {
            Rule::Entries => json!({"max_entries": 4}),
            Rule::Bytes => json!({"max_bytes": 15_000}),
            Rule::DropOldest => json!({"max_entries": 4, "overflow": "drop_oldest"}),
            Rule::Expiry => json!({}),
        };
        config["rewind_seconds"] = 600.into();
        let path = format!("/v1/{}", self.queue("target"));
        self.client.update(&path, &config);
    }

    /// Posts what a full queue may refuse.
    fn try_post(&self, path: &str, content_type: &str, body: &Value) {
        let (path, headers) = (format!("/v1/{path}"), [("content-type", content_type)]);
        let body = body.to_string();
        let response = self.client.send("POST", &path, &headers, body.as_bytes());
        if response.status != 200 {
            response.refused(429, "queue_full");
        }
    }

    fn offer_new(&self, event: &Value) {
        let to = match self.way {
            Way::Send => self.queue("target"),
            Way::Publish => format!("topics/{}", self.name("topic")),
            _ => {
                let message = json!({"to": {"queue": self.name("target")}, "event": event});
                let path = "queues/open/transactions";
                let id = self.post(path, &json!({"messages": [message]}))["id"].take();
                let commit = format!("{path}/{id}/commit");
                return self.try_post(&commit, "application/json", &json!({}));
            }
        };
        let path = format!("{to}/messages");
        self.try_post(&path, "application/cloudevents+json", event);
    }

    /// Offers the events, and waits until no more of them can follow.
    fn offer(&self) {
        let (client, subscription) = (self.client, self.subscription());
        let (dead, target) = (self.queue("dead"), self.queue("target"));
        let to = json!({"to": self.name("target")});
        let from = json!({"from": {"sequence": 1}});
        let has_ended = |task: &Value| task["state"] != "running";
        let is_stuck = |task: &Value| task["obstacle"]["code"] == "queue_full";
        match self.way {
            Way::Send | Way::Publish | Way::Commit => {
                self.offered().for_each(|it| self.offer_new(&it));
            }
            Way::Schedule => {
                let mut event = self.event("offered", 0);
                event.as_object_mut().unwrap().remove("id");
                let to = json!({"queue": self.name("target")});
                let config = json!({"every_seconds": 1, "to": to, "event": event});
                let path = format!("/v1/schedules/{}", self.name("each"));
                client.create(&path, &config);
            }
            Way::DeadLetter => self.dead_letter("target"),
            Way::Redrive => drop(self.post(&format!("{dead}/redrive"), &to)),
            Way::SelectiveRedrive => drop(self.post(&format!("{dead}/dead-letters/redrive"), &to)),
            Way::BackgroundRedrive => {
                let path = format!("{dead}/redrives");
                self.post(&path, &to);
                self.wait("the task", || has_ended(&get(client, &path)["items"][0]));
            }
            Way::ParkedRedrive | Way::Redo => {
                let config =
                    json!({"plugin": redactor("pass"), "to": {"queue": self.name("target")}});
                let path = format!("/v1/{subscription}");
                client.update(&path, &config);
                if self.way == Way::ParkedRedrive {
                    self.post(&format!("{subscription}/parked/redrive"), &json!({}));
                    return;
                }
                let path = format!("{subscription}/redo");
                self.post(&path, &from);
                self.wait("the redo", || {
                    let task = get(client, &path);
                    has_ended(&task) || is_stuck(&task)
                });
            }
            Way::Rewind => {
                let path = format!("{target}/rewind");
                self.try_post(&path, "application/json", &json!({"sequence": 1}));
            }
            Way::Replay => {
                self.post(&format!("{subscription}/replay"), &from);
                self.wait("the replay", || {
                    let cursor = get(client, &format!("{subscription}/cursor"));
                    cursor["lag"] == 0 || is_stuck(&cursor)
                });
            }
            Way::Import => {
                let items = self.offered().zip(1..);
                let items = items.map(|(event, at)| json!({"sequence": at, "event": event}));
                let body = json!({"origin": "other", "items": Value::from_iter(items)});
                self.post(&format!("{target}/import"), &body);
            }
        }
    }

    fn check(&self) {
        let (live, offered) = expected(self.way, self.rule);
        let cell = (self.way, self.rule, self.group);
        let what = format!("{cell:?} holds {live}, {offered}");
        let held = || self.held("target");
        awaited(&what, TIMEOUT / 4, held, |it| *it == (live, offered));
        let left = match self.way {
            Way::Redrive | Way::SelectiveRedrive | Way::BackgroundRedrive => self.held("dead").1,
            Way::ParkedRedrive | Way::Redo => {
                let parked = get(self.client, &format!("{}/parked", self.subscription()));
                parked["items"].as_array().unwrap().len()
            }
            _ => return,
        };
        assert_eq!(left, OFFERED - offered, "the rest stays: {cell:?}");
    }
}

fn redactor(not_json: &str) -> Value {
    let rules = json!([{"action": "mask", "paths": ["/card"]}]);
    json!({"name": "redactor", "version": "1.0.0",
        "config": {"rules": rules, "not_json": not_json}})
}

fn check_row(way: Way) {
    let broker = Broker::start_with(Broker::stop_shuffling);
    let client = broker.client();
    match way {
        Way::ParkedRedrive | Way::Redo => {
            upload(&client, "redactor", &shipped("field-redactor")).expect(201);
        }
        Way::Commit => queue_with(&client, "open", &json!({"transactions": {}})),
        _ => {}
    }
    let mut cells = Vec::new();
    let rules = [Rule::Entries, Rule::Bytes, Rule::DropOldest, Rule::Expiry];
    // A schedule's event cannot have an `expirytime`.
    let applies = |rule: &Rule| (way, *rule) != (Way::Schedule, Rule::Expiry);
    for rule in rules.into_iter().filter(applies) {
        for group in [1, 2] {
            let cell = Cell {
                client: &client,
                way,
                rule,
                group,
            };
            let target = cell.name("target");
            queue_with(&client, &target, &json!({"rewind_seconds": 600}));
            move_to(&client, ("queue", &target), group);
            eventually("the queues that are tied to it", TIMEOUT, || {
                get(&client, "cluster/plan")["moves"] == json!([])
            });
            cell.prepare();
            cell.impose_rule();
            cell.offer();
            cells.push(cell);
        }
    }
    if way == Way::Schedule {
        std::thread::sleep(Duration::from_secs(OFFERED as u64));
    }
    cells.iter().for_each(Cell::check);
}

#[test]
fn concurrent_redrives_share_the_space_of_a_queue_in_another_group() {
    let broker = Broker::start_with(Broker::stop_shuffling);
    let client = broker.client();
    let cell = Cell {
        client: &client,
        way: Way::Redrive,
        rule: Rule::DropOldest,
        group: 2,
    };
    queue(&client, &cell.name("target"));
    move_to(&client, ("queue", &cell.name("target")), 2);
    cell.prepare();
    cell.impose_rule();
    std::thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(|| cell.offer());
        }
    });
    cell.check();
}

#[test]
fn sends_follow_the_rules_of_their_queue() {
    check_row(Way::Send);
}

#[test]
fn publishes_follow_the_rules_of_their_queue() {
    check_row(Way::Publish);
}

#[test]
fn commits_follow_the_rules_of_their_queue() {
    check_row(Way::Commit);
}

#[test]
fn schedules_follow_the_rules_of_their_queue() {
    check_row(Way::Schedule);
}

#[test]
fn dead_letters_enter_a_full_queue() {
    check_row(Way::DeadLetter);
}

#[test]
fn a_redrive_moves_what_fits() {
    check_row(Way::Redrive);
}

#[test]
fn a_selective_redrive_moves_what_fits() {
    check_row(Way::SelectiveRedrive);
}

#[test]
fn a_background_redrive_moves_what_fits() {
    check_row(Way::BackgroundRedrive);
}

#[test]
fn a_parked_redrive_moves_what_fits() {
    check_row(Way::ParkedRedrive);
}

#[test]
fn a_rewind_restores_what_fits() {
    check_row(Way::Rewind);
}

#[test]
fn a_replay_delivers_what_fits() {
    check_row(Way::Replay);
}

#[test]
fn a_redo_delivers_what_fits() {
    check_row(Way::Redo);
}

#[test]
fn an_import_copies_what_fits() {
    check_row(Way::Import);
}
