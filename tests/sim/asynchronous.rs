//! Asynchronous subscriptions with a stateful plugin that counts events ([`crate::counter`]).
//! Operators replay their events and change their plugin version.

use bytes::Bytes;
use millrace_model::config::plugin::{Description, World};
use millrace_model::document::JsonDocument;
use millrace_model::jobs::cursor::{Cursor, Replaying, Start};
use millrace_model::log::command::{CatalogCommand, Expect};
use millrace_model::messaging::state::StateSelection;
use millrace_model::messaging::timer::IMPORT;
use millrace_model::rollout::deployment::DeploymentDetails;
use millrace_model::{
    Command, GroupId, PluginVersion, Proposal, Refusal, ReplicatedLog as _, Timestamp, TopicConfig,
    Unavailable,
};
use millrace_service::{CursorStatus, ReplayRequest, ServiceError, SubscriptionName};

use crate::client::{CLIENT, Client, below, name, pause, percent};
use crate::handled::End;
use crate::planted_faults::Plant;
use crate::redos;
use crate::resources::{COUNTED, PAST};
use crate::run::LOAD_MS;
use crate::scene::{Phase, SimulationState, scene};

/// The asynchronous subscriptions of [`PAST`].
pub(crate) const ASYNCHRONOUS: [&str; 2] = ["count", "tally"];

/// The topic's retention in bytes. It retains twice as much for a lagging subscription, and never
/// receives more than that, so no subscription may miss an event.
const KEPT_BYTES: u64 = 8 << 10;

/// The maximum size of an event of the topic, in bytes.
const EVENT_BYTES_MAX: u64 = 400;

/// The plugin's versions. Each takes over the state of the previous one.
const VERSIONS: [&str; 2] = ["1", "2"];

/// The longest time between two subscription changes on one node.
const PAUSE_MS: u64 = 10_000;

/// The proposals that create the topic, the plugins and the subscriptions.
pub(crate) fn put_asynchronous_subscriptions() -> Vec<Proposal> {
    let mut all = vec![put_topic(KEPT_BYTES)];
    let plugins = [
        ("counter", World::Stateful),
        (redos::PLUGIN, World::Transform),
    ];
    for plugin in plugins {
        all.extend(VERSIONS.map(|version| put_plugin(plugin, version)));
    }
    all.extend(ASYNCHRONOUS.map(|subscription| put_asynchronous(subscription, VERSIONS[0])));
    all.push(redos::put_corrected());
    all
}

fn put_topic(retention_bytes: u64) -> Proposal {
    Proposal::bare(Command::from(CatalogCommand::PutTopic {
        cause: DeploymentDetails::default(),
        name: name(PAST),
        config: TopicConfig {
            retention_seconds: None,
            retention_bytes,
            ..TopicConfig::default()
        },
        among: vec![GroupId::DATA],
        expect: Expect::Any,
    }))
}

fn put_plugin((plugin, world): (&str, World), version: &str) -> Proposal {
    let has_timers = world == World::Stateful && scene().has_timers.get();
    let component = Bytes::from_static(b"component");
    let version = PluginVersion {
        name: name(plugin),
        version: version.to_owned(),
        digest: "sha256:0".to_owned(),
        bytes: component.len() as u64,
        uploaded_at: Timestamp(0),
        declared_version: None,
        description: Description {
            world,
            imports: Vec::from_iter(has_timers.then(|| format!("{IMPORT}0"))),
            description: String::new(),
            config_schema: JsonDocument(serde_json::json!({})),
            destinations: Vec::new(),
            migrates: false,
        },
    };
    Proposal {
        command: Command::from(CatalogCommand::PutPlugin { version }),
        payloads: vec![component],
    }
}

fn put_asynchronous(subscription: &str, version: &str) -> Proposal {
    let config = serde_json::json!({
        "to": { "queue": COUNTED },
        "run": "from_events",
        "start": { "sequence": 0 },
        "on_failure": "stop",
        "plugin": { "name": "counter", "version": version },
    });
    put_subscription(subscription, config)
}

/// A proposal that creates or updates a subscription of the topic.
pub(crate) fn put_subscription(subscription: &str, config: serde_json::Value) -> Proposal {
    Proposal::bare(Command::from(CatalogCommand::PutSubscription {
        topic: name(PAST),
        name: name(subscription),
        config: serde_json::from_value(config).expect("a subscription"),
        cause: DeploymentDetails::default(),
        expect: Expect::Any,
    }))
}

impl Client {
    /// Starts replays and changes the plugin version at random.
    pub(crate) async fn change_asynchronous_subscriptions(self) {
        while self.phase() != Phase::Done {
            pause(PAUSE_MS).await;
            if self.phase() != Phase::Load || self.catalog().is_none() {
                continue;
            }

            let subscription = ASYNCHRONOUS[usize::try_from(below(2)).unwrap()];
            let change = if self.scene.is_planted(Plant::Early) {
                put_topic(1)
            } else if percent(60) {
                self.replay(subscription).await;
                continue;
            } else {
                put_asynchronous(subscription, VERSIONS[usize::try_from(below(2)).unwrap()])
            };
            // A failed change needs no retry.
            let _ = self.cluster.commit(GroupId::CATALOG, change).await;
        }
    }

    /// Replays a random range of the events that a subscription has processed.
    async fn replay(&self, subscription: &str) {
        let place = SubscriptionName::new(PAST, subscription);
        let Ok(CursorStatus { cursor, .. }) = self.service.jobs().cursor(CLIENT, place).await
        else {
            return;
        };
        let done = cursor.replay.map_or(cursor.next, |replay| replay.then) - 1;
        if done == 0 {
            return;
        }

        let from = Start {
            sequence: Some(1 + below(done)),
            time: None,
        };
        let to = percent(80).then(|| done.min(from.sequence.unwrap_or(0) + below(15)));
        let order = ReplayRequest {
            from,
            to,
            has_new_ids: true,
        };

        // The outcome is unknown until the response arrives, and this node may crash before that.
        self.scene.followed(subscription).doubts += 1;
        let ordered = self.service.jobs().replay(CLIENT, place, order, None).await;
        let ordered = ordered.map(|status| status.cursor);
        self.scene.log(format!(
            "node {}: {subscription} is to go back: {order:?}: {ordered:?}",
            self.node
        ));
        self.note_replay(subscription, to, ordered);
    }

    /// Records the outcome of a request for a replay up to the event `to`.
    fn note_replay(
        &self,
        subscription: &str,
        to: Option<u64>,
        ordered: Result<Cursor, ServiceError>,
    ) {
        let mut followed = self.scene.followed(subscription);
        match ordered {
            Ok(Cursor { next, replay, .. }) => {
                // The topic may no longer retain any event of the range.
                if let Some(Replaying { number, then, .. }) = replay {
                    followed.doubts -= 1;
                    let part = (next, to.unwrap_or(then - 1));
                    followed.replays.insert(number, part);
                }
            }
            Err(
                ServiceError::Refused(Refusal::StalePlan(_) | Refusal::TopicMoving)
                | ServiceError::Unavailable(
                    Unavailable::NoQuorum
                    | Unavailable::NotReady(_)
                    | Unavailable::Overloaded
                    | Unavailable::StorageFull,
                ),
            ) => followed.doubts -= 1,
            Err(ServiceError::Problem(problem))
                if problem.code == "conflicting_settings" && self.scene.has_timers.get() =>
            {
                followed.doubts -= 1;
            }
            Err(ServiceError::Unavailable(_)) => {}
            Err(denied) => {
                let what = format!("a replay of {subscription} is refused: {denied}");
                self.scene.report_wrong(what);
            }
        }
    }

    /// Counts a subscription's pending events and timers, and records its state if there are none.
    pub(crate) async fn behind(&self, subscription: &str) -> Option<u64> {
        let place = SubscriptionName::new(PAST, subscription);
        let CursorStatus { cursor, last } = self.service.jobs().cursor(CLIENT, place).await.ok()?;
        let timers = self
            .service
            .jobs()
            .timer_summary(CLIENT, place)
            .await
            .ok()?;
        let lag = cursor.lag(last) + timers.size.keys;

        if lag == 0 {
            let wanted = StateSelection::Prefix {
                prefix: String::new(),
                after: None,
                limit: 100,
            };
            let state = self
                .service
                .jobs()
                .state(CLIENT, place, wanted)
                .await
                .ok()?;
            let entries = state.entries.into_iter();
            let counts = entries.filter_map(|(key, value)| {
                let count = std::str::from_utf8(&value.bytes).ok()?.parse().ok()?;
                Some((key, count))
            });
            self.scene.followed(subscription).end = Some(End {
                last,
                missed: cursor.missed,
                counts: counts.collect(),
            });
        }
        Some(lag)
    }
}

impl SimulationState {
    /// Whether the topic has capacity for another event. The budget is spread over the load phase.
    pub(crate) fn has_room_in_past(&self) -> bool {
        let room = 2 * KEPT_BYTES * self.now_ms.get().min(LOAD_MS) / LOAD_MS;
        self.past_bytes.get() + EVENT_BYTES_MAX <= room
    }
}

/// Applies a planted fault to a command that advances, replays or redoes a subscription.
pub(crate) fn spoil(command: &mut Command) {
    let is_planted = |plant| scene().is_planted(plant);
    match command {
        Command::Advance(advance) if !advance.events.is_empty() => {
            if is_planted(Plant::Cursor) {
                advance.upto = advance.events[0].sequence - 1;
            }
            if is_planted(Plant::State) {
                let writes = advance.events.iter_mut().map(|event| &mut event.writes);
                writes.for_each(|writes| writes.retain(|write| !write.key.starts_with("key/")));
            }
        }
        Command::Replay(replay) if replay.to != Some(replay.from) => {
            if is_planted(Plant::Replay) {
                replay.to = Some(replay.from);
            }
        }
        Command::Redo(redo) if !redo.events.is_empty() => {
            if is_planted(Plant::Redo) {
                let made = redo
                    .events
                    .iter_mut()
                    .flat_map(|event| &mut event.decisions);
                made.for_each(|made| made.edited = None);
            }
        }
        _ => {}
    }
}
