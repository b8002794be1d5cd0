//! A *unit* is the part of a plan that the broker makes as one change: all routing writes on
//! connected topics.

use std::collections::BTreeSet;

use serde::Deserialize;
use serde_json::{Value, json};

use super::strategy::Strategy;
use super::verdict::Verdict;
use crate::client::Endpoint;
use crate::config::fields::VERSION;
use crate::config::key::Key;

/// The fields of topics and subscriptions that decide the outcome of an event.
pub(super) const ROUTING_FIELDS: [&str; 8] = [
    VERSION,
    "unmatched",
    "on_failure",
    "run",
    "schema",
    "schema_mode",
    "key_required",
    "max_message_bytes",
];

#[derive(Clone, Copy, Debug, PartialEq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum ChangeState {
    Running,
    Promoted,
    RolledBack,
}

/// A stored resource's part in the last change of its routing.
#[derive(Clone, Debug, Deserialize)]
pub(super) struct Membership {
    pub(super) number: u64,
    pub(super) state: ChangeState,
    /// Whether events can still take the side that is not in force.
    pub(super) open: bool,
    /// The fields in which the sides differ; none if the change adds or removes the resource.
    pub(super) fields: Vec<String>,
    /// The whole resource, as the broker has shown it.
    #[serde(skip)]
    pub(super) response: Value,
}

impl Membership {
    pub(super) fn from_response(response: &Value) -> Option<Self> {
        let membership = Self::deserialize(response.get("change")?).ok()?;
        Some(Self {
            response: response.clone(),
            ..membership
        })
    }

    /// Returns whether the resource is absent from the routing in force.
    pub(super) fn is_dormant(&self) -> bool {
        self.response["dormant"] == true
    }
}

/// What an item has to do with the unit at this index of the plan.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Role {
    /// The change writes it.
    Member(usize),
    /// It is written once the change is promoted.
    Dependent(usize),
    /// The policy of a new topic, which is written once the change has created that.
    Policy(usize),
}

#[derive(Debug, Default)]
pub(super) struct Unit {
    /// The account, unless it is the client's own.
    pub(super) account: Option<String>,
    /// The connected topics, changed or not.
    pub(super) topics: BTreeSet<Key>,
    /// The change that an earlier apply of the same file has opened.
    pub(super) existing: Option<u64>,
    /// The project's trials that this file ends.
    pub(super) replaces: BTreeSet<u64>,
    /// The changes on these topics that have ended, and wait for cursors.
    pub(super) closing: BTreeSet<u64>,
    /// The project's newest change when the plan was made.
    pub(super) after: u64,
    /// `None` if no change is opened.
    pub(super) strategy: Option<Strategy>,
    /// The asynchronous subscriptions whose backlog takes the routing in force.
    pub(super) hand_over: BTreeSet<Key>,
    /// Whether the user has accepted a mixture, so that no cursor is waited for.
    pub(super) accepts_mixture: bool,
    /// Whether it opens a change even if one deployment would do.
    pub(super) needs_change: bool,
    /// Whether it replaces a secret lookup. A trial would give one person two pseudonyms.
    pub(super) replaces_secret: bool,
    /// The broker's verdict. A unit that joins the additions of others has theirs too.
    pub(super) verdicts: Vec<Verdict>,
}

/// Returns the path of a change.
pub(super) fn endpoint(number: u64) -> Endpoint {
    Endpoint::of(["v1", "changes", &number.to_string()])
}

/// Names a topic or subscription in a request.
pub(super) fn names(key: &Key) -> Value {
    match key.name.split_once('/') {
        Some((topic, subscription)) => json!({"topic": topic, "subscription": subscription}),
        None => json!({"topic": key.name}),
    }
}
