//! Checks that a redo corrects the outputs of a faulty plugin version.
//!
//! 1. The subscription [`CORRECTED`] starts with the plugin version [`WRONG`]. Each output's id is
//!    `EVENT@VERSION`, so a received message shows which version produced it.
//! 2. Under load, clients switch to [`RIGHT`] and start redos of all retained events.
//! 3. While the queues drain, they repeat that until a finished redo reaches the last event.
//! 4. The history then requires the [`RIGHT`] output of each acknowledged event that this redo
//!    covered. Every other output is optional, and none may be stored twice.

use bytes::Bytes;
use millrace_model::catalog::Subscription;
use millrace_model::config::subscription::PluginBinding;
use millrace_model::document::JsonDocument;
use millrace_model::jobs::job::JobState;
use millrace_model::log::command::StartRedo;
use millrace_model::messaging::decision::{Edited, Verdict};
use millrace_model::messaging::output::byte_hash;
use millrace_model::{
    Command, Decision, Event, GroupId, Plan, PlanRequest, Proposal, Refusal, ReplicatedLog as _,
};
use millrace_service::{EventSelection, ServiceError, SubscriptionName};
use millrace_tests::{Fact, History, Outcome};

use crate::asynchronous::put_subscription;
use crate::client::{CLIENT, Client, name, pause, percent};
use crate::publisher::text;
use crate::resources::{CORRECTED, PAST};
use crate::run::LOAD_MS;
use crate::scene::{Phase, Published, SimulationState};
use crate::service::{decision, delivery};

/// The plugin's name, followed by its faulty version and its fixed one.
pub(crate) const PLUGIN: &str = "form";
const WRONG: &str = "1";
const RIGHT: &str = "2";

/// The longest time between two checks for a due redo, on one node.
const PAUSE_MS: u64 = 3_000;

/// The proposal that creates the subscription with the faulty version.
pub(crate) fn put_corrected() -> Proposal {
    put(WRONG)
}

/// A proposal that sets the subscription's plugin version.
fn put(version: &str) -> Proposal {
    let config = serde_json::json!({
        "to": { "queue": CORRECTED },
        "plugin": { "name": PLUGIN, "version": version },
    });
    put_subscription(CORRECTED, config)
}

/// The output of a plugin version for the event with this id.
fn output(version: &str, event: &str) -> Bytes {
    text(&id(version, event), "x")
}

/// The id of that output.
fn id(version: &str, event: &str) -> String {
    format!("{event}@{version}")
}

/// Simulates the subscription's plugin version: delivers one output to [`CORRECTED`].
pub(crate) fn plan(request: &PlanRequest, subscription: &Subscription, event: &Event) -> Plan {
    let plugin = subscription.settings.config.plugin.as_ref();
    let body = output(&plugin.expect("it has one").version, &event.id);

    // The decision records the output's hash, by which a redo detects a changed output.
    let edited = Edited {
        bytes: u32::try_from(body.len()).unwrap(),
        content_hashes: vec![byte_hash(&body)],
        details: None,
        provenance: None,
    };
    let made = Decision {
        edited: Some(edited),
        ..decision(subscription, Verdict::Delivered, 1)
    };

    Plan {
        deliveries: vec![delivery(request, CORRECTED, 1)],
        bodies: vec![body],
        decisions: vec![made],
        since: request.route.since,
        ..Plan::default()
    }
}

impl Client {
    /// Starts redos: at random under load, and then until all retained events are corrected.
    pub(crate) async fn correct_events(self) {
        while self.phase() != Phase::Done {
            pause(PAUSE_MS).await;
            let is_due = match self.phase() {
                // The first third of the load lets the faulty version produce outputs.
                Phase::Load => self.scene.now_ms.get() > LOAD_MS / 3 && percent(30),
                Phase::Drain => self.uncorrected().await.is_some_and(|left| left > 0),
                Phase::Setup | Phase::Done => false,
            };
            if is_due && self.catalog().is_some() {
                self.correct().await;
            }
        }
    }

    /// Switches to the fixed version, and starts a redo of all retained events.
    ///
    /// Commits directly to the log, because the service would compile the plugin's schema on
    /// another thread, whose timing does not depend on the seed.
    async fn correct(&self) {
        // Errors are ignored: a later round repeats both steps.
        let _ = self.cluster.commit(GroupId::CATALOG, put(RIGHT)).await;
        let Some(Some((from, to))) = self.kept_in_past().await else {
            return;
        };

        let catalog = self.cluster.catalog();
        let route = &catalog.topics[&name(PAST)];
        let start = StartRedo {
            subscription: route.subscriptions[&name(CORRECTED)].id,
            topic: route.topic.id,
            pipeline: PluginBinding {
                lookups: Default::default(),
                name: name(PLUGIN),
                version: RIGHT.to_owned(),
                config: JsonDocument(serde_json::json!({})),
            }
            .into(),
            mode: millrace_model::rollout::redo::RedoMode::Correct,
            from,
            to,
        };

        let start = Proposal::bare(Command::StartRedo(start));
        let started = self.cluster.commit(route.topic.group, start).await;
        let node = self.node;
        self.scene
            .log(format!("node {node}: {from} to {to} again: {started:?}"));
    }

    /// The sequences of the first and last retained event of [`PAST`].
    ///
    /// Returns `None` if the read failed, and `Some(None)` if the topic retains no events.
    async fn kept_in_past(&self) -> Option<Option<(u64, u64)>> {
        let kept =
            self.service
                .messaging()
                .topic_events(CLIENT, PAST, EventSelection::From(0), 100);
        let kept = kept.await.ok()?.items;
        let (first, last) = (kept.first(), kept.last());
        let ends = first.zip(last);
        Some(ends.map(|((first, _), (last, _))| (first.sequence, last.sequence)))
    }

    /// Returns 0 if all retained events are corrected, 1 if a redo is still needed, and `None` if a
    /// read failed. Once a redo has corrected them, records its range for the final check.
    pub(crate) async fn uncorrected(&self) -> Option<u64> {
        let Some((_, last)) = self.kept_in_past().await? else {
            return Some(0);
        };

        // Only the latest redo counts. It must have finished, and reached the last event.
        let redo = self
            .service
            .rollout()
            .last_redo(CLIENT, SubscriptionName::new(PAST, CORRECTED))
            .await;
        let task = match redo {
            Ok(redo) => redo.task,
            Err(ServiceError::Refused(Refusal::RedoNotFound)) => return Some(1),
            Err(_) => return None,
        };
        if task.state != JobState::Done || task.to != last {
            return Some(1);
        }

        // The redo skipped the oldest events if retention had already dropped them.
        let first = task.from + task.found.gone;
        self.scene.corrected.set((first, task.to));
        Some(0)
    }
}

impl SimulationState {
    /// Records in the history which of an event's two outputs must, may or must not be delivered.
    /// `outcome` is the outcome of the event's publish.
    pub(crate) fn close_corrected(&self, event: &str, published: &Published, outcome: Outcome) {
        let (first, last) = self.corrected.get();
        let sequence = published.sequence;
        let is_right = sequence.is_some_and(|sequence| (first..=last).contains(&sequence));

        // `Acknowledged` makes an output required, `Unknown` optional and `Refused` forbidden. The
        // faulty output is never required: a redo may have retracted it, or the event came later.
        for version in [WRONG, RIGHT] {
            self.history.record(Fact::Published {
                id: id(version, event),
                digest: History::digest(&output(version, event)),
                queues: vec![CORRECTED.to_owned()],
                once: true,
                outcome: match outcome {
                    Outcome::Acknowledged if version == WRONG || !is_right => Outcome::Unknown,
                    other => other,
                },
            });
        }
    }
}
