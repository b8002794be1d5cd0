//! A topic whose subscription runs the plugin `scripted`: see its source for the scripts.

use std::time::Duration;

use millrace_tests::{Broker, Client, repository};
use serde_json::{Value, json};

use crate::scene::{
    BATCH, await_counter, await_move, queue, queue_with, topic, upload, wait_for_job,
};

/// How long a test waits before it takes the broker for stuck.
pub(super) const TIMEOUT: Duration = Duration::from_secs(120);

/// The variable with the newest format that a broker may use.
pub(super) const FORMAT: &str = "MILLRACE_FORMAT_VERSION_MAX";

/// Starts a broker of this format, with two data groups and the plugin.
pub(super) fn broker(format: &str) -> Broker {
    let free = "127.0.0.1:0";
    let flags = ["--listen", free, "--peer-listen", free, "--groups", "2"];
    let mut broker = Broker::idle(&flags);
    broker.set(FORMAT, format);
    broker.restart();
    let source = repository().join("plugins/host/tests/host/fixtures/scripted.wat");
    let component = wat::parse_str(std::fs::read_to_string(source).unwrap()).unwrap();
    upload(&broker.client(), "scripted", &component).expect(201);
    broker
}

pub(super) fn plugin(script: &str) -> Value {
    json!({"name": "scripted", "version": "1.0.0", "config": {"script": script}})
}

/// The topic `name` with the subscription `s`, and the queues `a`, `b`, `c` and `dead`, each
/// prefixed with the name. `dead` takes the dead letters of `a` and `b`, which are in one group,
/// and `c` is in the other.
pub(super) struct Scene {
    pub(super) client: Client,
    name: String,
}

impl Scene {
    /// `group` is that of `a`.
    pub(super) fn new(client: Client, name: &str, group: u64) -> Self {
        let name = name.to_owned();
        let scene = Self { client, name };
        let client = &scene.client;
        topic(client, &scene.name);
        for (name, group) in [("dead", group), ("c", 3 - group)] {
            queue(client, &scene.queue(name));
            scene.move_queue(name, group);
        }
        let dead = json!({"queue": scene.queue("dead"), "max_receives": 1000});
        let config = json!({"dead_letter": dead, "rewind_seconds": 3600});
        queue_with(client, &scene.queue("a"), &config);
        queue_with(client, &scene.queue("b"), &config);
        scene
    }

    pub(super) fn reconnect(self, client: Client) -> Self {
        Self { client, ..self }
    }

    pub(super) fn move_queue(&self, name: &str, group: u64) {
        let request = json!({"queue": self.queue(name), "group": group});
        await_move(&self.client, &request, TIMEOUT);
    }

    pub(super) fn queue(&self, name: &str) -> String {
        format!("{}-{name}", self.name)
    }

    /// The path of the subscription, followed by `rest`.
    pub(super) fn path(&self, rest: &str) -> String {
        format!("/v1/topics/{}/subscriptions/s{rest}", self.name)
    }

    /// Sets the script of the subscription, and further settings.
    pub(super) fn subscribe(&self, script: &str, mut config: Value) {
        for name in ["a", "b", "c"] {
            config["to"]["destinations"][name]["queue"] = json!(self.queue(name));
        }
        config["plugin"] = plugin(script);
        let response = self.client.put(&self.path(""), &config);
        assert!(response.status < 300, "{}", response.json());
    }

    /// Publishes events, each with its id and the number of its part of the script.
    pub(super) fn publish(&self, events: &[(usize, usize)]) {
        let events = events.iter().map(|(id, k)| {
            let head = r#""specversion":"1.0","source":"/s","type":"t""#;
            format!(r#"{{{head},"id":"{id}","subject":"{k}","data":{{"k":{k},"n":1}}}}"#)
        });
        let body = format!("[{}]", Vec::from_iter(events).join(","));
        let path = format!("/v1/topics/{}/messages", self.name);
        let response = self.client.post_as(&path, BATCH, body.as_bytes());
        response.expect(200);
    }

    /// Calls an operation of a queue.
    pub(super) fn call(&self, queue: &str, operation: &str, body: &Value) -> Value {
        let path = format!("/v1/queues/{}/{operation}", self.queue(queue));
        self.client.invoke(&path, body)
    }

    /// The messages of a queue that are in these states.
    pub(super) fn peek(&self, queue: &str, states: &str) -> Vec<Value> {
        let queue = self.queue(queue);
        let path = format!("/v1/queues/{queue}/messages?limit=1000&state={states}");
        let page = self.client.read(&path);
        page["items"].as_array().expect("a page").clone()
    }

    /// Waits until so many messages have arrived in a queue and are ready.
    pub(super) fn wait_for(&self, queue: &str, count: u64) {
        await_counter(&self.client, &self.queue(queue), "ready", count, TIMEOUT);
    }

    pub(super) fn explain(&self, sequence: u64) -> Value {
        let path = format!("/v1/topics/{}/events/{sequence}?explain=true", self.name);
        self.client.read(&path)["subscriptions"][0].take()
    }

    pub(super) fn backtest(&self, script: &str) -> Value {
        let request = json!({"plugin": plugin(script)});
        let task = self.client.post(&self.path("/backtests"), &request);
        let id = task.with(202).json()["id"].take();
        self.done(&format!("/backtests/{id}"))["report"].take()
    }

    /// Redoes all events. Returns the figures in the form that a backtest predicts them in.
    pub(super) fn redo(&self, script: &str, dry_run: bool) -> Value {
        let request = json!({"from": {"sequence": 1}, "with": plugin(script), "dry_run": dry_run});
        self.client.post(&self.path("/redo"), &request).expect(202);
        let task = self.done("/redo");
        let mut figures = json!({"queues": {}});
        for name in ["changed", "unparked", "failed", "passed_over"] {
            figures[name] = task[name].clone();
        }
        for counts in task["queues"].as_array().expect("a list") {
            let queue = counts["queue"].as_str().expect("a name");
            for name in ["recalled", "consumed", "sent"] {
                figures["queues"][queue][name] = counts[name].clone();
            }
        }
        figures
    }

    /// How many messages of a queue a redo has retracted, found consumed, and sent.
    pub(super) fn counts(&self, figures: &Value, queue: &str) -> [u64; 3] {
        let counts = &figures["queues"][self.queue(queue)];
        ["recalled", "consumed", "sent"].map(|name| counts[name].as_u64().unwrap_or(0))
    }

    fn done(&self, rest: &str) -> Value {
        let task = wait_for_job(&self.client, &self.path(rest), TIMEOUT);
        assert_eq!(task["state"], "done", "{task}");
        task
    }
}
