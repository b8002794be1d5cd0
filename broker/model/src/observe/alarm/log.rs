//! What alarms have said, and who was told.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Number;
use utoipa::ToSchema;

use super::AlarmConfig;
use crate::base::id::Revision;
use crate::base::name::Name;
use crate::limit;
use crate::time::Timestamp;

/// The objects for which an alarm fires, by name. At most
/// [`crate::limit::ALARM_OBJECTS_MAX`].
pub type Firing = BTreeMap<String, Fired>;

/// An object for which an alarm fires.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fired {
    /// Since when.
    pub since: Timestamp,
    /// The value when the log noted it last.
    pub value: Number,
    /// When notifiers were told last; never while the alarm is silenced.
    pub told_at: Option<Timestamp>,
}

/// How an alarm stands.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AlarmStatus {
    /// For what it fires.
    pub firing: Firing,
    /// The number of its last record; 0 before the first.
    pub last: u64,
}

/// What the leader of the catalog saw of an alarm at the end of a period. A note for another
/// version of the alarm, or for another last record, changes nothing. So each change is logged
/// once.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AlarmEvaluation {
    /// The alarm.
    pub alarm: Name,
    /// Its version.
    pub version: Revision,
    /// The number of its last record.
    pub last: u64,
    /// The end of the period.
    pub at: Timestamp,
    /// For what it fires now.
    pub firing: Firing,
    /// What has changed: one record each.
    pub news: Vec<AlarmChanges>,
}

/// What has changed for some objects at one time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AlarmChanges {
    /// The kind of change.
    pub kind: Kind,
    /// Whether nobody is told: the alarm is silenced, or ended before anybody was told of it.
    pub silenced: bool,
    /// The first [`crate::limit::ALARM_OBJECTS_TOLD`] of them.
    pub objects: Vec<ObjectValue>,
    /// How many others there are.
    pub more: u64,
}

impl AlarmChanges {
    /// News of `objects`. Those past the limit are only counted.
    #[must_use]
    pub fn new(kind: Kind, silenced: bool, mut objects: Vec<ObjectValue>) -> Self {
        let more = objects.len().saturating_sub(limit::ALARM_OBJECTS_TOLD);
        objects.truncate(limit::ALARM_OBJECTS_TOLD);
        Self {
            kind,
            silenced,
            objects,
            more: more as u64,
        }
    }
}

/// The kind of an alarm record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
#[schema(as = AlarmNews)]
pub enum Kind {
    /// The alarm started firing, or is still firing.
    Firing,
    /// The alarm stopped firing.
    Cleared,
    /// A test notification.
    Test,
    /// A heartbeat that confirms that alarms are being evaluated. Not recorded in the log.
    Heartbeat,
}

impl Kind {
    /// The word for it.
    #[must_use]
    pub fn word(self) -> &'static str {
        match self {
            Self::Firing => "firing",
            Self::Cleared => "cleared",
            Self::Test => "test",
            Self::Heartbeat => "heartbeat",
        }
    }
}

/// An object as an alarm saw it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ObjectValue {
    /// Its name.
    pub name: String,
    /// The value of the period.
    pub value: Number,
    /// Since when the alarm fires, or had fired, for it.
    pub since: Timestamp,
    /// Why a queue is as it is, if somebody asked.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub diagnosis: Option<String>,
}

impl ObjectValue {
    /// An object for which an alarm fires, with the value that is known.
    #[must_use]
    pub fn new(name: &str, fired: &Fired) -> Self {
        Self {
            name: name.to_owned(),
            value: fired.value.clone(),
            since: fired.since,
            diagnosis: None,
        }
    }
}

/// A record of the log: committed before anybody is told.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    /// Its number: larger than those before.
    pub number: u64,
    /// The end of the period that it is about.
    pub at: Timestamp,
    /// The alarm; for a test the notifier.
    pub alarm: Name,
    /// The alarm's configuration at that time.
    pub rule: AlarmConfig,
    /// What has changed.
    pub news: AlarmChanges,
    /// Who is told, and whether that is done.
    pub telling: Vec<AlarmDelivery>,
}

/// A notifier that is told of a record.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AlarmDelivery {
    /// The notifier.
    pub notifier: Name,
    /// When it was told, or given up; it waits until then.
    pub ended_at: Option<Timestamp>,
    /// Why it was given up, in words.
    pub failure: Option<String>,
}

impl AlarmDelivery {
    /// Whether the notifier is still to be told.
    #[must_use]
    pub fn waits(&self) -> bool {
        self.ended_at.is_none()
    }
}

impl Record {
    /// A record that a node sends by itself and that is not in the log. Its `telling` is empty.
    #[must_use]
    pub fn unlogged(alarm: Name, number: u64, at: Timestamp, news: AlarmChanges) -> Self {
        Self {
            number,
            at,
            alarm,
            rule: match news.kind {
                Kind::Heartbeat => AlarmConfig::example(),
                _ => AlarmConfig::no_majority(),
            },
            news,
            telling: Vec::new(),
        }
    }

    /// The id of the notification: the same for every notifier and every attempt.
    #[must_use]
    pub fn id(&self) -> String {
        if self.telling.is_empty() {
            // Several nodes may tell the same, each at its own time.
            let (number, kind) = (self.number, self.news.kind.word());
            // The id becomes a part of addresses, so the colon of an account prefix is replaced.
            let alarm = self.alarm.as_str().replace(':', ".");
            return format!("alarm_{alarm}_{number}_{kind}");
        }
        // Numbers begin anew in another cluster, which may have the same endpoints.
        format!("alarm_{}_{}", self.number, self.at.0)
    }

    /// Whether a notifier is still to be told.
    #[must_use]
    pub fn waits(&self) -> bool {
        self.telling.iter().any(AlarmDelivery::waits)
    }
}
