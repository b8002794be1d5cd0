//! The audit record of retained events that were dropped for lack of disk space.

use crate::base::account::Account;
use crate::base::name::Name;

/// A range of a topic's events that was dropped before the end of its retention.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EarlyDrop {
    /// The topic's full name.
    pub topic: Name,
    /// The sequence of the first event.
    pub first: u64,
    /// The sequence of the last event.
    pub last: u64,
}

impl EarlyDrop {
    /// The action of the audit record.
    pub const ACTION: &str = "topic:drop_early";

    /// The resource of the audit record, as in `topic/orders/events/1-500`.
    #[must_use]
    pub fn resource(&self) -> String {
        format!("topic/{}/events/{}-{}", self.topic, self.first, self.last)
    }

    /// Reads an audit record. Returns `None` if it is about something else.
    #[must_use]
    pub fn parse(action: &str, resource: &str) -> Option<Self> {
        if action != Self::ACTION {
            return None;
        }
        let (topic, range) = resource.strip_prefix("topic/")?.rsplit_once("/events/")?;
        let (first, last) = range.split_once('-')?;
        let (account, name) = Account::split(topic);
        Some(Self {
            topic: Name::new(name).ok()?.full(account.unwrap_or_default()),
            first: first.parse().ok()?,
            last: last.parse().ok()?,
        })
    }
}
