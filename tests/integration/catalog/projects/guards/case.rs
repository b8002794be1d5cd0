//! One row of the table: a project, an edit of its rule, and traffic until the guard decides.

use std::time::{Duration, Instant};

use millrace_tests::{Client, Finished, Wait};
use serde_json::{Value, json};

use crate::catalog::projects::Checkout;

const BATCH_EVENTS: usize = 50;

/// With fewer retained events, `lookup push` would switch at once.
const RETAINED_EVENTS: usize = 200;

/// The next batch is published after this long, even if the score has not changed.
const PAUSE_MAX: Duration = Duration::from_secs(2);

/// Only ends a wait that hangs.
pub(super) const TIMEOUT: Wait = Wait::at_most(Duration::from_secs(120)).every_ms(150);

/// What the rule does with live events depends on `$mode`.
const RULE: &str = r#"if .live | not then .
    elif $mode == "fails" or ($mode == "fails-a-type" and .rare) then error("broken")
    elif $mode == "drops" then empty
    elif $mode == "drifts" then .extra = 1
    elif $mode == "costs" then . as $event | [range(400)] | $event
    else . end"#;

#[derive(Clone, Copy, Debug)]
pub(super) enum Way {
    ApplyAlone,
    /// With a harmless edit of a neighbour that gets twice as many events.
    ApplyBeside,
    Console,
    LookupPush,
    PluginDeploy,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Trial {
    Shadow,
    Canary,
    GuardedSwitch,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Run {
    Synchronous,
    Asynchronous,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Edit {
    mode: &'static str,
    /// A part of the reason for its rollback, unless it is to be promoted.
    fault: Option<&'static str>,
    min_events: u64,
    drift_percent: Option<u64>,
    fuel_ratio: Option<u64>,
}

impl Edit {
    pub(super) const fn good(mode: &'static str) -> Self {
        Self {
            mode,
            fault: None,
            min_events: 40,
            drift_percent: None,
            fuel_ratio: None,
        }
    }

    pub(super) const fn bad(mode: &'static str, fault: &'static str) -> Self {
        let mut edit = Self::good(mode);
        edit.fault = Some(fault);
        edit
    }

    pub(super) const fn with_events(mut self, events: u64) -> Self {
        self.min_events = events;
        self
    }

    pub(super) const fn with_drift(mut self, percent: u64) -> Self {
        self.drift_percent = Some(percent);
        self
    }

    pub(super) const fn with_fuel(mut self, ratio: u64) -> Self {
        self.fuel_ratio = Some(ratio);
        self
    }
}

#[derive(Debug)]
pub(super) struct Case {
    /// The name of its project, topic and table.
    pub(super) name: String,
    pub(super) edit: Edit,
    pub(super) way: Way,
    pub(super) trial: Trial,
    pub(super) run: Run,
}

#[derive(Debug)]
pub(super) struct Verdict {
    is_promoted: bool,
    reason: String,
}

impl Case {
    pub(super) fn is_right(&self, verdict: &Verdict) -> bool {
        match self.edit.fault {
            Some(fault) => !verdict.is_promoted && verdict.reason.contains(fault),
            None => verdict.is_promoted,
        }
    }

    pub(super) fn verdict(&self, urls: &[String]) -> Verdict {
        let clients = Vec::from_iter(urls.iter().map(|url| Client::retrying(url)));
        let client = &clients[0];
        let project = Checkout::new(&urls[0], &self.file("old").to_string());
        self.push_table(&project, "old").exits(0);
        project.run("apply").ok();

        let retained = Vec::from_iter((0..RETAINED_EVENTS).map(|_| ("order", json!({}))));
        self.publish(client, 0, &retained);
        if self.run == Run::Asynchronous {
            let cursor = format!("{}/cursor", self.path());
            TIMEOUT.until("the cursor", || client.read(&cursor)["lag"] == 0);
        }
        let old_plugin = client.read(&self.path())["plugin"].take();
        self.start_trial(&project, client);

        let ended = self.publish_until_decided(&clients);
        Verdict {
            is_promoted: ended["plugin"] != old_plugin,
            reason: self.reason(client),
        }
    }

    /// Publishes batches until the trial ends, and returns the subscription.
    ///
    /// Waits for the score to change between batches. Comparisons are limited to a quarter of a
    /// core, so publishing faster would add load without giving the guard more evidence.
    fn publish_until_decided(&self, clients: &[Client]) -> Value {
        let mut round = 0;
        let mut last_round: Option<(Value, Instant)> = None;

        TIMEOUT.value(&format!("a verdict on {self:?}"), || {
            let subscription = clients[0].read(&self.path());
            if subscription["canary"].is_null() {
                return Ok(subscription);
            }

            let score = self.latest_deployment(&clients[0])["score"].take();
            let is_due = last_round.as_ref().is_none_or(|(compared, published_at)| {
                *compared != score["events"] || published_at.elapsed() > PAUSE_MAX
            });
            if is_due {
                round += 1;
                let client = &clients[round % clients.len()];
                self.publish(client, round, &self.live_events(round));
                last_round = Some((score["events"].clone(), Instant::now()));
            }
            Err(format!("on trial after {round} rounds, with {score}"))
        })
    }

    fn latest_deployment(&self, client: &Client) -> Value {
        client.read(&format!("{}/deployments/latest", self.path()))
    }

    fn path(&self) -> String {
        format!("/v1/topics/{}/subscriptions/rule", self.name)
    }

    fn expression(&self, mode: &str) -> String {
        match self.way {
            Way::LookupPush => format!(r#"lookup("{}"; "mode") as $mode | {RULE}"#, self.name),
            _ => format!(r#""{mode}" as $mode | {RULE}"#),
        }
    }

    fn file(&self, mode: &str) -> Value {
        let name = &self.name;
        let mut rule = json!({
            "filter": {"match": {"type": ["order", "refund"]}},
            "jq": self.expression(mode),
            "lookups": [name],
            "to": {"queue": format!("{name}-work")},
        });
        if self.run == Run::Asynchronous {
            rule["run"] = json!("from_events");
        }

        json!({
            "project": name,
            "topics": {name: {}},
            "queues": {format!("{name}-work"): {}, format!("{name}-noise"): {}},
            "subscriptions": {
                format!("{name}/rule"): rule,
                format!("{name}/noise"): {
                    "filter": {"match": {"type": ["noise"]}},
                    "to": {"queue": format!("{name}-noise")},
                },
            },
        })
    }

    fn rollout(&self) -> Value {
        let mut guard = json!({"seconds": 2, "min_events": self.edit.min_events});
        if let Some(percent) = self.edit.drift_percent {
            guard["drift_percent"] = json!(percent);
        }
        if let Some(ratio) = self.edit.fuel_ratio {
            guard["fuel_p99_ratio"] = json!(ratio);
        }

        match self.trial {
            Trial::Shadow => json!({"mode": "shadow", "guard": guard}),
            Trial::Canary => json!({"mode": "canary", "share_percent": 90, "guard": guard}),
            Trial::GuardedSwitch => json!({"mode": "switch", "guard": guard}),
        }
    }

    fn push_table(&self, project: &Checkout, mode: &str) -> Finished {
        project.write("table.json", json!({ "mode": mode }).to_string());
        project.run(&format!(
            "lookup push {} table.json --deploy --wait 0",
            self.name
        ))
    }

    fn start_trial(&self, project: &Checkout, client: &Client) {
        let mode = self.edit.mode;
        let mut file = self.file(mode);
        file["rollout"] = self.rollout();

        match self.way {
            Way::ApplyAlone | Way::ApplyBeside => {
                if matches!(self.way, Way::ApplyBeside) {
                    let neighbour = &mut file["subscriptions"][format!("{}/noise", self.name)];
                    neighbour["filter"]["match"]["type"] = json!(["noise", "other"]);
                }
                project.edit(&file.to_string());
                project.run("apply --wait 0").exits(4);
            }
            Way::Console => {
                let mut config = client.read(&self.path());
                config["plugin"]["config"]["expression"] = json!(self.expression(mode));
                let member = json!({"topic": self.name, "subscription": "rule", "config": config});
                let change = json!({"members": [member], "rollout": self.rollout()});
                client.post("/v1/changes", &change).expect(201);
            }
            // A push has no options for its trial, but deploying its version again sets them.
            Way::LookupPush => {
                self.push_table(project, mode).exits(4);
                let mut terms = self.rollout();
                terms["plugin"] = client.read(&self.path())["canary"]["plugin"].take();
                terms["steps"] = json!([]);
                client
                    .post(&format!("{}/deployments", self.path()), &terms)
                    .expect(201);
            }
            Way::PluginDeploy => {
                let line = format!("plugin deploy --on {}/rule {}", self.name, self.flags());
                project
                    .command(&line)
                    .args(["--jq", &self.expression(mode)])
                    .ok();
            }
        }
    }

    fn flags(&self) -> String {
        let mode = match self.trial {
            Trial::Shadow => "shadow",
            Trial::Canary => "canary --share 90",
            Trial::GuardedSwitch => "switch",
        };

        let mut limits = vec![format!("seconds=2,events={}", self.edit.min_events)];
        limits.extend(
            self.edit
                .drift_percent
                .map(|percent| format!("drift={percent}%")),
        );
        limits.extend(self.edit.fuel_ratio.map(|ratio| format!("fuel={ratio}")));
        format!("--mode {mode} --guard {}", limits.join(","))
    }

    /// The refunds come first, and stay below 1 % of the events that a step needs.
    fn live_events(&self, round: usize) -> Vec<(&'static str, Value)> {
        let mut events = Vec::new();
        if round == 1 {
            events.extend((0..4).map(|_| ("refund", json!({"live": true, "rare": true}))));
        }
        for _ in 0..BATCH_EVENTS {
            events.push(("order", json!({"live": true})));
            if matches!(self.way, Way::ApplyBeside) {
                events.extend([("noise", json!({})), ("noise", json!({}))]);
            }
        }
        events
    }

    /// The ids are fixed, so that a canary always draws the same events.
    fn publish(&self, client: &Client, round: usize, events: &[(&str, Value)]) {
        let batch = events.iter().enumerate().map(|(index, (kind, data))| {
            let id = format!("{round}-{index}");
            json!({"specversion": "1.0", "id": id, "source": "/", "type": kind, "data": data})
        });
        let path = format!("/v1/topics/{}/messages", self.name);
        client
            .post_batch(&path, &Value::from_iter(batch))
            .expect(200);
    }

    fn reason(&self, client: &Client) -> String {
        let latest = self.latest_deployment(client);
        let reason = latest["reason"].as_str().unwrap();
        let Some(number) = reason.strip_prefix("change ") else {
            return reason.to_owned();
        };

        let change = client.read(&format!("/v1/changes/{number}"));
        change["ended"]["reason"].as_str().unwrap().to_owned()
    }
}
