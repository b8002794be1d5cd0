//! The data that passes from a source to the target.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use crate::client::Endpoint;
use crate::client::lookups::Lookup;
use crate::config::Resources;
use crate::input::values::Subscription;

/// The low bits of a sequence, which number a message. The higher bits are its partition.
pub(super) const SEQUENCE_BITS: u32 = 47;

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct PluginId {
    pub(super) name: String,
    pub(super) version: String,
}

/// The resources of one account of a broker.
#[derive(Default)]
pub(super) struct Inventory {
    /// Configurations, as `config export` prints them.
    pub(super) configs: Resources,
    /// When each queue and topic was created, by kind and name.
    pub(super) created: BTreeMap<(String, String), String>,
    /// The digest of each plugin version.
    pub(super) plugins: BTreeMap<PluginId, String>,
    pub(super) lookups: BTreeMap<String, Lookup>,
    /// The queues and parked lists, in the order in which they are copied.
    pub(super) lists: Vec<List>,
    /// Data of the source that an import does not copy.
    pub(super) gaps: Vec<Gap>,
}

impl Inventory {
    /// Returns the names of the resources of a kind.
    pub(super) fn names(&self, kind: &str) -> Vec<String> {
        let configs = self.configs.get(kind).into_iter().flatten();
        configs.map(|(name, _)| name.clone()).collect()
    }

    /// Returns whether both describe the same broker, even under different addresses. That is
    /// assumed if most of their common resources were created in the same millisecond.
    pub(super) fn is_same_as(&self, other: &Self) -> bool {
        let times = self.created.iter();
        let common = times.filter_map(|(key, time)| Some((time, other.created.get(key)?)));
        let (equal, different): (Vec<_>, Vec<_>) =
            common.partition(|(ours, theirs)| ours == theirs);
        equal.len() > different.len()
    }
}

/// A queue or a parked list of the source.
pub(super) struct List {
    pub(super) place: Place,
    /// The name under which the target stores its position in the list. It is the same in every
    /// run, and differs for a new list of the same name.
    pub(super) origin: String,
}

/// The name of a list, which is the same in both brokers.
pub(super) enum Place {
    Queue(String),
    Parked(Subscription),
}

impl List {
    /// Returns the list's name in reports.
    pub(super) fn resource(&self, prefix: &str) -> String {
        match &self.place {
            Place::Queue(name) => format!("queue {prefix}{name}"),
            Place::Parked(subscription) => format!(
                "parked events of {prefix}{}/{}",
                subscription.topic, subscription.name
            ),
        }
    }

    /// Returns the origin of one partition. Each partition numbers its messages separately, and so
    /// has its own position.
    pub(super) fn origin_of(&self, partition: u64) -> String {
        match partition {
            0 => self.origin.clone(),
            _ => format!("{} {partition}", self.origin),
        }
    }

    /// Returns the queue or subscription that has the list.
    pub(super) fn owner(&self) -> Endpoint {
        match &self.place {
            Place::Queue(name) => Endpoint::of(["v1", "queues", name]),
            Place::Parked(subscription) => subscription.path(),
        }
    }
}

/// Data or a setting that is not copied.
pub(super) struct Gap {
    /// The kind of its resource, as in `queues`.
    pub(super) kind: &'static str,
    pub(super) name: String,
    pub(super) detail: String,
    /// Whether events stay behind, so that the import is incomplete.
    pub(super) is_failure: bool,
}

impl Gap {
    pub(super) fn new(kind: &'static str, name: &str, detail: impl Into<String>) -> Self {
        Self {
            kind,
            name: name.to_owned(),
            detail: detail.into(),
            is_failure: false,
        }
    }

    pub(super) fn failure(mut self) -> Self {
        self.is_failure = true;
        self
    }
}

/// Returns the name of a resource in reports, as in `queue orders`. `kind` is a plural.
pub(super) fn resource(kind: &str, prefix: &str, name: &str) -> String {
    let kind = kind.replace("ies", "y").replace('_', " ");
    format!("{} {prefix}{name}", kind.trim_end_matches('s'))
}

/// A page of a list.
pub(super) struct Page {
    /// The items, in ascending order of their sequences.
    pub(super) items: Vec<Item>,
    pub(super) is_last: bool,
}

/// A message or a parked event, in the form that the import routes of the target take.
#[derive(Serialize)]
pub(super) struct Item {
    pub(super) sequence: u64,
    #[serde(flatten)]
    pub(super) state: State,
    pub(super) event: Box<RawValue>,
}

/// The state of an event in the source. Times are in RFC 3339.
#[derive(Serialize)]
#[serde(untagged)]
pub(super) enum State {
    Message {
        deliver_at: Option<String>,
        leased_until: Option<String>,
        dead_letter: Option<DeadLetter>,
    },
    Parked {
        parked_at: String,
        code: String,
        reason: String,
        plugin: Option<String>,
    },
}

/// Where and why a message was dead-lettered.
#[derive(Serialize, Deserialize)]
pub(super) struct DeadLetter {
    pub(super) queue: String,
    pub(super) sequence: u64,
    pub(super) reason: String,
    pub(super) detail: Option<String>,
    pub(super) receives: u64,
    pub(super) first_received_at: Option<String>,
    pub(super) dead_at: String,
}
