//! A subscription whose plugin makes something wrong of each event, until its second version comes.
//! Redos put right what the first version made.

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
use crate::scene::{Phase, Published, Scene};
use crate::service::{decision, delivery};

/// The plugin, with its wrong version and its right one.
pub(crate) const PLUGIN: &str = "form";
const WRONG: &str = "1";
const RIGHT: &str = "2";

/// Longest time from one redo to the next, at one node.
const PAUSE_MS: u64 = 3_000;

/// What makes the subscription with the wrong version.
pub(crate) fn put_corrected() -> Proposal {
    put(WRONG)
}

fn put(version: &str) -> Proposal {
    let config = serde_json::json!({
        "to": { "queue": CORRECTED },
        "plugin": { "name": PLUGIN, "version": version },
    });
    put_subscription(CORRECTED, config)
}

/// What a version of the plugin makes of an event.
fn output(version: &str, event: &str) -> Bytes {
    text(&id(version, event), "x")
}

fn id(version: &str, event: &str) -> String {
    format!("{event}@{version}")
}

/// The plan of an event, by the plugin that the subscription has there.
pub(crate) fn plan(request: &PlanRequest, subscription: &Subscription, event: &Event) -> Plan {
    let plugin = subscription.settings.config.plugin.as_ref();
    let body = output(&plugin.expect("it has one").version, &event.id);
    let edited = Edited {
        bytes: u32::try_from(body.len()).unwrap(),
        forms: vec![byte_hash(&body)],
        details: None,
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
    /// Puts events right, now and then, and in the end until all of them are.
    pub(crate) async fn correct_events(self) {
        while self.phase() != Phase::Done {
            pause(PAUSE_MS).await;
            let is_due = match self.phase() {
                Phase::Load => self.scene.now_ms.get() > LOAD_MS / 3 && percent(30),
                Phase::Drain => self.uncorrected().await.is_some_and(|left| left > 0),
                Phase::Setup | Phase::Done => false,
            };
            if is_due && self.catalog().is_some() {
                self.correct().await;
            }
        }
    }

    /// Begins a redo of all events that the topic keeps. Not through the service: that compiles the
    /// schema of the plugin in a thread, whose time no seed decides.
    async fn correct(&self) {
        // An attempt that is lost is as good as none.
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
            .tell(format!("node {node}: {from} to {to} again: {started:?}"));
    }

    /// The first event and the last that the topic keeps, if it keeps any.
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

    /// 0 when the right version has handled all events that the topic keeps.
    pub(crate) async fn uncorrected(&self) -> Option<u64> {
        let Some((_, last)) = self.kept_in_past().await? else {
            return Some(0);
        };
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
        let first = task.from + task.found.gone;
        self.scene.corrected.set((first, task.to));
        Some(0)
    }
}

impl Scene {
    /// Tells the history what may come of an event, and that the right thing must if a redo had it.
    pub(crate) fn close_corrected(&self, event: &str, published: &Published, outcome: Outcome) {
        let (first, last) = self.corrected.get();
        let sequence = published.sequence;
        let is_right = sequence.is_some_and(|sequence| (first..=last).contains(&sequence));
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
