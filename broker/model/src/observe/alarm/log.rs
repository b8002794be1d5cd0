//! The alarm log: changes of alarm states, and their notifications.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Number;
use utoipa::ToSchema;

use super::AlarmConfig;
use crate::base::id::Revision;
use crate::base::name::Name;
use crate::limit;
use crate::time::Timestamp;

/// The objects for which an alarm fires, by name. At most [`crate::limit::ALARM_OBJECTS_MAX`].
pub type Firing = BTreeMap<String, Fired>;

/// An object for which an alarm fires.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fired {
    /// When it started firing.
    pub since: Timestamp,
    /// The last logged value.
    pub value: Number,
    /// When notifiers were last notified. They are not notified while the alarm is silenced.
    #[serde(rename = "told_at")]
    pub notified_at: Option<Timestamp>,
}

/// The status of an alarm.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AlarmStatus {
    /// The objects for which it fires.
    pub firing: Firing,
    /// The number of its last record; 0 before the first.
    pub last: u64,
}

/// An alarm's evaluation by the catalog's leader at the end of a period. It is ignored unless
/// `version` and `last` match the alarm, so each change is logged once.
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
    /// The objects for which it fires now.
    pub firing: Firing,
    /// The changes; each becomes one record.
    #[serde(rename = "news")]
    pub transitions: Vec<AlarmChanges>,
}

/// One change of an alarm's state, for a set of objects.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AlarmChanges {
    /// The kind of change.
    pub kind: Kind,
    /// Whether no notification is sent: the alarm is silenced, or cleared before any was sent.
    pub silenced: bool,
    /// The first [`crate::limit::ALARM_OBJECTS_TOLD`] objects.
    pub objects: Vec<ObjectValue>,
    /// The number of further objects.
    pub more: u64,
}

impl AlarmChanges {
    /// A change of `objects`. Those beyond the limit are only counted.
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
    /// Its name.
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

/// An object with the value that an alarm measured.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ObjectValue {
    /// Its name.
    pub name: String,
    /// The value of the period.
    pub value: Number,
    /// When the alarm started firing for it.
    pub since: Timestamp,
    /// The diagnosis of a queue, if one was requested.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub diagnosis: Option<String>,
}

impl ObjectValue {
    /// A firing object with its last known value.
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

/// A record of the alarm log. It is committed before any notification is sent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AlarmLogEntry {
    /// Its number: larger than those before.
    pub number: u64,
    /// The end of the period that it is about.
    pub at: Timestamp,
    /// The alarm; for a test the notifier.
    pub alarm: Name,
    /// The alarm's configuration at that time.
    pub rule: AlarmConfig,
    /// The change.
    #[serde(rename = "news")]
    pub transition: AlarmChanges,
    /// The notifications with their status.
    #[serde(rename = "telling")]
    pub notifications: Vec<AlarmDelivery>,
}

/// The delivery of a record to one notifier.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AlarmDelivery {
    /// The notifier.
    pub notifier: Name,
    /// When it was sent or abandoned; `None` while it is pending.
    pub ended_at: Option<Timestamp>,
    /// Why it was abandoned.
    pub failure: Option<String>,
}

impl AlarmDelivery {
    /// Whether the notification is pending.
    #[must_use]
    pub fn waits(&self) -> bool {
        self.ended_at.is_none()
    }
}

impl AlarmLogEntry {
    /// A record that a node sends by itself and that is not in the log. It has no `notifications`.
    #[must_use]
    pub fn unlogged(alarm: Name, number: u64, at: Timestamp, transition: AlarmChanges) -> Self {
        Self {
            number,
            at,
            alarm,
            rule: match transition.kind {
                Kind::Heartbeat => AlarmConfig::example(),
                _ => AlarmConfig::no_majority(),
            },
            transition,
            notifications: Vec::new(),
        }
    }

    /// The id of the notification: the same for every notifier and every attempt.
    #[must_use]
    pub fn id(&self) -> String {
        if self.notifications.is_empty() {
            // Several nodes may send the same notification, each at its own time.
            let number = self.number;
            let kind = self.transition.kind.word();
            // The id becomes a part of addresses, so the colon of an account prefix is replaced.
            let alarm = self.alarm.as_str().replace(':', ".");
            return format!("alarm_{alarm}_{number}_{kind}");
        }

        // Numbers restart in another cluster, which may have the same endpoints.
        format!("alarm_{}_{}", self.number, self.at.0)
    }

    /// Whether any notification is pending.
    #[must_use]
    pub fn waits(&self) -> bool {
        self.notifications.iter().any(AlarmDelivery::waits)
    }
}
