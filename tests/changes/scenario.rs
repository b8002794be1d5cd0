//! The ways in which a broker goes from the old file to the new one, under traffic.

mod guard;
pub(crate) mod plants;
mod redo;
mod review;

use std::thread;
use std::time::{Duration, Instant};

use fastrand::Rng;
use millrace_tests::{Client, Cluster};
use serde_json::{Value, json};

use self::guard::Harm;
use crate::checks::{Allowed, Evidence, Side};
use crate::generator::Pair;
use crate::operator::Operator;
use crate::oracle::{Observed, await_cursors, observe};
use crate::routing::{BYSTANDER, EDITED, ENTRY, SLOW};
use crate::traffic::{Promise, SAMPLES, TIMEOUT, Traffic};

pub(crate) type Scenario = fn(&mut Run<'_>);

/// Seeds take these in turn.
pub(crate) const SCENARIOS: [(&str, Scenario); 13] = [
    ("canary, promote", |run| run.promoted_canary()),
    ("canary, rollback", |run| run.rolled_back(Trial::Canary)),
    ("steps", |run| run.steps()),
    ("rollback after promotion", |run| run.undone_promotion()),
    ("killed apply", |run| run.killed_apply()),
    ("revert", |run| run.revert()),
    ("real guard", |run| run.judged_by_guard()),
    ("switch", |run| run.switch()),
    ("shadow", |run| run.rolled_back(Trial::Shadow)),
    ("kill in a canary", |run| run.leader_killed_in_canary()),
    ("kill in an apply", |run| run.leader_killed_in_apply()),
    ("refused file", |run| run.refused_file()),
    ("apply --now", |run| run.immediate()),
];

const SHARE_PERCENT: u8 = 50;

/// A generated change may fail on many events, or take all of them from a queue.
const ACCEPT: &str = "--accept guard_exceeded --accept outage";

#[derive(Clone, Copy, PartialEq)]
enum Trial {
    Canary,
    Shadow,
}

impl Trial {
    /// The guard tolerates all failures, so that only the scenario ends the trial.
    fn rollout(self) -> Value {
        let guard = json!({"failures_percent": 100});
        match self {
            Self::Canary => {
                json!({"mode": "canary", "share_percent": SHARE_PERCENT, "guard": guard})
            }
            Self::Shadow => json!({"mode": "shadow", "guard": guard}),
        }
    }
}

/// One seed on the broker under test. Its methods panic if the broker misbehaves.
pub(crate) struct Run<'a> {
    cluster: &'a mut Cluster,
    client: Client,
    pair: &'a Pair,
    random: Rng,
    traffic: Traffic<'a>,
    harm: Harm,
    is_lagging: bool,
    edited_from: Option<usize>,
    /// How long the first apply took. It scales the moments of kills to this machine.
    apply_time: Duration,
    /// The side in force after the change, if there was one.
    finished_on: Option<Side>,
    planted_redo_flags: &'static str,
    /// The plan of the new file, as JSON.
    pub(crate) plan: Value,
    pub(crate) operator: Operator,
    /// The optional steps that took place.
    pub(crate) covered: Vec<&'static str>,
}

impl<'a> Run<'a> {
    pub(crate) fn new(cluster: &'a mut Cluster, pair: &'a Pair, random: Rng) -> Self {
        Self {
            client: cluster.client(1),
            traffic: Traffic::new(cluster, &pair.old),
            operator: Operator::new(cluster),
            cluster,
            pair,
            random,
            harm: Harm::None,
            is_lagging: false,
            edited_from: None,
            apply_time: Duration::ZERO,
            finished_on: None,
            planted_redo_flags: "",
            plan: Value::Null,
            covered: Vec::new(),
        }
    }

    pub(crate) fn play(&mut self, scenario: Scenario, allowed: &Allowed) {
        self.harm = Harm::of(allowed);
        self.write_old();
        let began = Instant::now();
        self.operator.run("apply").exits(0);
        self.apply_time = began.elapsed();
        // The report has the old file, which says the same.
        self.operator.transcript.clear();

        self.publish(Promise::Old);
        self.review();
        scenario(self);
    }

    pub(crate) fn observe(&self) -> Observed {
        let Pair { old, new, .. } = self.pair;
        observe(&self.client, &[old, new], &self.traffic.events)
    }

    pub(crate) fn evidence<'b>(&'b self, allowed: &'b Allowed, observed: Observed) -> Evidence<'b> {
        let Pair { old, new, .. } = self.pair;
        let given_up = old
            .subscriptions
            .iter()
            .chain(&new.subscriptions)
            .map(|subscription| old.full_name(subscription))
            .filter(|name| self.operator.gave_up(name))
            .collect();

        Evidence {
            new,
            allowed,
            events: &self.traffic.events,
            observed,
            given_up,
            edited_from: self.edited_from,
        }
    }
}

/// The scenarios.
impl Run<'_> {
    fn switch(&mut self) {
        self.write_new(json!("switch"));
        self.finish_on_new(Promise::Either);
    }

    fn immediate(&mut self) {
        self.maybe_lag();
        self.apply_now();
        self.finish_on_new(Promise::New);
    }

    fn promoted_canary(&mut self) {
        self.maybe_lag();
        if self.open(Trial::Canary) {
            self.maybe_edit_by_hand();
            self.promote();
        }
        self.finish_on_new(Promise::New);
    }

    fn rolled_back(&mut self, trial: Trial) {
        self.maybe_lag();
        if !self.open(trial) {
            return self.undo_promotion();
        }

        self.maybe_edit_by_hand();
        let promise = match trial {
            Trial::Canary => Promise::Either,
            Trial::Shadow => Promise::Old,
        };
        self.traffic
            .during(promise, || self.operator.run("rollback"))
            .exits(0);
        self.finish_on_old();

        self.operator.run("apply --wait 120").exits(3);
        self.finish_on_old();
    }

    fn steps(&mut self) {
        let guard = json!({"seconds": 1, "min_events": 1, "failures_percent": 100});
        self.write_new(json!({"steps": [30, 100], "guard": guard, "accept": ["outage"]}));
        self.finish_on_new(Promise::Either);
    }

    fn undone_promotion(&mut self) {
        self.maybe_lag();
        if self.random.bool() {
            self.apply_now();
        } else if self.open(Trial::Canary) {
            self.promote();
        }
        self.undo_promotion();
    }

    fn revert(&mut self) {
        self.maybe_lag();
        if self.open(Trial::Canary) && self.random.bool() {
            self.promote();
        }
        self.end_lag();

        self.write_old();
        let now = if self.random.bool() { " --now" } else { "" };
        let flags = format!("--wait 120 {ACCEPT}{now}");
        self.traffic
            .during(Promise::Either, || self.operator.apply(&flags))
            .exits(0);
        self.finish_on_old();
    }

    fn killed_apply(&mut self) {
        self.write_new(json!("switch"));
        let delay = self.moment_in_apply();
        self.traffic
            .during(Promise::Either, || self.operator.kill_after("apply", delay));

        self.publish(Promise::Either);
        self.finish_on_new(Promise::Either);
    }

    fn leader_killed_in_apply(&mut self) {
        self.write_new(json!("switch"));
        let delay = self.moment_in_apply();
        let leader = self.choose_leader();
        self.traffic.during(Promise::Either, || {
            thread::scope(|scope| {
                // It may end in any way, as long as one repeat finishes.
                scope.spawn(|| self.operator.apply("--wait 120"));
                thread::sleep(delay);
                self.cluster.node(leader).kill_and_restart();
            });
        });
        self.reconnect();

        self.publish(Promise::Either);
        self.finish_on_new(Promise::Either);
    }

    fn leader_killed_in_canary(&mut self) {
        self.maybe_lag();
        let is_on_trial = self.open(Trial::Canary);
        let promise = if is_on_trial {
            Promise::Canary
        } else {
            Promise::New
        };

        let leader = self.choose_leader();
        self.traffic
            .during(promise, || self.cluster.node(leader).kill_and_restart());
        self.reconnect();
        self.publish(promise);

        if is_on_trial {
            self.promote();
        }
        self.finish_on_new(Promise::New);
    }

    fn refused_file(&mut self) {
        let Pair { old, new, .. } = self.pair;
        let entry = new.scoped(ENTRY);
        let invalid = match self.random.u8(..3) {
            0 => json!({"to": {"queue": new.scoped("missing")}}),
            1 => json!({"to": {"topic": entry}}),
            _ => json!({"to": {"queue": new.scoped(EDITED)}, "jq": "select("}),
        };
        self.operator
            .note(&format!("the new file, with the subscription {invalid}"));
        let mut file = new.file();
        file["rollout"] = json!("switch");
        file["subscriptions"][format!("{entry}/wrong")] = invalid;
        self.operator.write(&file);

        let applied = self
            .traffic
            .during(Promise::Unchanged, || self.operator.apply("--wait 120"));
        assert!(
            matches!(applied.code, Some(1 | 2)),
            "invariant 5: the file was not refused"
        );

        self.publish(Promise::Unchanged);
        self.assert_old_side_in_force();
        await_cursors(&self.client, old);
    }
}

/// The steps of the scenarios.
impl Run<'_> {
    fn write_old(&mut self) {
        self.operator.note("the old file");
        self.operator.write(&self.pair.old.file());
    }

    fn write_new(&mut self, rollout: Value) {
        self.operator
            .note(&format!("the new file, with the rollout {rollout}"));
        let mut file = self.pair.new.file();
        file["rollout"] = rollout;
        self.operator.write(&file);
    }

    /// Publishes each sample once.
    fn publish(&mut self, promise: Promise) {
        let first = self.traffic.events.len();
        self.operator
            .note(&format!("events {first}..{}: {promise:?}", first + SAMPLES));
        self.traffic.publish(SAMPLES, promise);

        if self.pair.changes_only_a_cursor() {
            await_cursors(&self.client, &self.pair.old);
        }
    }

    /// Applies the new file as far as it gets without a promotion by hand or the end of a lag.
    fn start_change(&mut self, flag: &str, promise: Promise) {
        let seconds = if self.is_lagging { 1 } else { 120 };
        let flags = format!("--wait {seconds} {ACCEPT} {flag}");
        let applied = self
            .traffic
            .during(promise, || self.operator.apply(flags.trim_end()));
        assert!(
            matches!(applied.code, Some(0 | 4)),
            "apply refused a correct file"
        );
    }

    fn apply_now(&mut self) {
        self.write_new(Trial::Canary.rollout());
        self.start_change("--now", Promise::Either);
        self.await_change("the switch", |change| change["state"] == "promoted");
        self.publish(Promise::New);
    }

    /// Returns false if the change has switched at once, as mere additions do, for example.
    fn open(&mut self, trial: Trial) -> bool {
        let needs_trial = self.pair.changes_a_version();
        let is_shadow = trial == Trial::Shadow;
        self.write_new(trial.rollout());
        self.start_change(
            "",
            if is_shadow && needs_trial {
                Promise::Old
            } else {
                Promise::Either
            },
        );

        let change = self.await_change("the start of the change", |change| {
            change["state"] != "running" || is_shadow || change["share_percent"] == SHARE_PERCENT
        });
        if change["state"] == "promoted" && !needs_trial {
            self.cover("a switch in place of a trial");
            self.publish(Promise::New);
            return false;
        }
        assert_eq!(change["state"], "running", "the file asks for a trial");

        for _ in 0..3 {
            self.publish(if is_shadow {
                Promise::Old
            } else {
                Promise::Canary
            });
        }
        self.assert_old_side_in_force();
        true
    }

    fn promote(&mut self) {
        self.traffic
            .during(Promise::Either, || self.operator.run("promote"))
            .exits(0);
        self.publish(Promise::New);
    }

    fn undo_promotion(&mut self) {
        let old = &self.pair.old;
        let lacks_topic = old.subscriptions.iter().any(|subscription| {
            self.client.get(&old.topic_path(&subscription.topic)).status == 404
        });

        if lacks_topic {
            self.cover("a rollback to a deleted topic");
            self.traffic
                .during(Promise::New, || self.operator.run("rollback"))
                .exits(1);
            self.finish_on_new(Promise::New);
        } else {
            self.traffic
                .during(Promise::Either, || self.operator.run("rollback"))
                .exits(0);
            self.finish_on_old();
        }
    }

    /// One apply must finish whatever is left. `promise` holds while it runs.
    fn finish_on_new(&mut self, promise: Promise) {
        let Pair { old, new, .. } = self.pair;
        self.end_lag();
        let applied = self
            .traffic
            .during(promise, || self.operator.apply("--wait 120"));
        assert!(
            applied.is_ok(),
            "invariant 5: one apply did not finish the change"
        );

        self.publish(Promise::New);
        for path in old.paths().difference(&new.paths()) {
            assert_eq!(
                self.client.get(path).status,
                404,
                "invariant 5: {path} is left over"
            );
        }
        await_cursors(&self.client, new);
        self.finished_on = Some(Side::New);
    }

    fn finish_on_old(&mut self) {
        self.publish(Promise::Old);
        self.assert_old_side_in_force();

        self.end_lag();
        self.await_change("the change to close", |change| change["open"] == false);
        await_cursors(&self.client, &self.pair.old);
        self.finished_on = Some(Side::Old);
    }

    fn assert_old_side_in_force(&self) {
        for path in self.pair.old.paths() {
            let response = self.client.get(&path);
            assert_ne!(response.status, 404, "invariant 6: {path} is deleted");
            assert_ne!(
                response.with(200).json()["dormant"],
                true,
                "invariant 6: {path} is dormant"
            );
        }
    }

    /// Waits until a condition holds for the project's latest change, and returns that.
    fn await_change(&self, what: &str, holds: impl Fn(&Value) -> bool) -> Value {
        TIMEOUT.value(what, || {
            let page = self.client.read("/v1/changes");
            let changes = page["items"].as_array().expect("a page has items");
            let latest = changes
                .iter()
                .find(|change| change["project"] == self.pair.old.project);
            let latest = latest.cloned().expect("the project has a change");
            if holds(&latest) {
                Ok(latest)
            } else {
                Err(latest)
            }
        })
    }

    fn maybe_lag(&mut self) {
        let has_cursor = self
            .pair
            .old
            .cursors()
            .chain(self.pair.new.cursors())
            .count()
            > 0;
        let keeps_backlog = !self.pair.changes_only_a_cursor() && !self.pair.only_removes();
        if has_cursor && keeps_backlog && self.random.u8(..3) > 0 {
            self.operator
                .note("the cursors' queue is limited to one message");
            self.limit_queue(SLOW, Some(1));
            self.is_lagging = true;
            self.publish(Promise::Old);
        }
    }

    fn end_lag(&mut self) {
        if !self.is_lagging {
            return;
        }

        let Pair { old, new, .. } = self.pair;
        let has_backlog = old.cursors().chain(new.cursors()).any(|cursor| {
            let position = self.client.get(&format!("{}/cursor", old.path(cursor)));
            position.json()["lag"].as_u64() > Some(0)
        });
        if has_backlog {
            self.cover("a lagging cursor");
        }

        self.operator.note("the queue's limit is lifted");
        self.limit_queue(SLOW, None);
        self.is_lagging = false;
    }

    fn limit_queue(&self, queue: &str, max_entries: Option<usize>) {
        let old = &self.pair.old;
        let mut config = old.queue(queue);
        config["max_entries"] = json!(max_entries);
        self.client
            .update(&format!("/v1/queues/{}", old.scoped(queue)), &config);
    }

    fn maybe_edit_by_hand(&mut self) {
        if self.random.u8(..3) > 0 {
            self.cover("an edit of the bystander");
            let old = &self.pair.old;
            let path = format!("{}/subscriptions/{BYSTANDER}", old.topic_path(ENTRY));
            self.client.update(&path, &old.bystander(EDITED));

            self.edited_from = Some(self.traffic.events.len());
            let latest = self.traffic.events.last().expect("the trial had events");
            self.publish(latest.promise);
        }
    }

    fn moment_in_apply(&mut self) -> Duration {
        self.apply_time.mul_f32(2.0 * self.random.f32())
    }

    /// The node that leads the catalog or the entry topic.
    fn choose_leader(&mut self) -> u64 {
        let topic = self.client.read(&self.pair.old.topic_path(ENTRY));
        let topic_group = topic["group"].as_u64().expect("a topic has a group");
        let group = if self.random.bool() { 0 } else { topic_group };

        let leader = self
            .cluster
            .wait("a leader", |cluster| cluster.leader(group));
        self.operator.note(&format!(
            "killing node {leader}, the leader of group {group}"
        ));
        leader
    }

    /// Drops the connections to a killed process.
    fn reconnect(&mut self) {
        self.client = self.cluster.client(1);
    }

    fn cover(&mut self, step: &'static str) {
        self.operator.note(step);
        self.covered.push(step);
    }
}
