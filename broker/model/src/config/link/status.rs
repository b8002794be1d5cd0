//! The state of links, as nodes report it and users see it.

use std::collections::BTreeMap;

use parking_lot::{Mutex, MutexGuard};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::{Advice, Revision, Timestamp, problem};

/// The cause of a link's failure or incident.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = LinkCause)]
pub struct Cause {
    /// An error code of this broker or of the remote system.
    pub code: String,
    /// A human-readable reason.
    pub detail: String,
    /// The `millrace` commands that `detail` has in backticks.
    // Only the node that responds adds commands, so the causes that nodes exchange have none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schema(required = false)]
    pub commands: Vec<String>,
    /// When it began, if that is known.
    #[serde(
        default,
        with = "crate::time::text::optional",
        skip_serializing_if = "Option::is_none"
    )]
    #[schema(value_type = Option<String>, format = DateTime)]
    pub since: Option<Timestamp>,
    /// Text of the other end or of a check, which can contain an event. It is in no log, and a
    /// response has it only through [`Self::reveal`].
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[schema(ignore)]
    pub quote: String,
}

impl Cause {
    /// A cause without a time. The texts are shortened, since they can quote a remote system.
    #[must_use]
    pub fn new(code: &str, detail: &str) -> Self {
        Self {
            code: code[..code.floor_char_boundary(128)].to_owned(),
            detail: problem::excerpt(detail),
            commands: Vec::new(),
            since: None,
            quote: String::new(),
        }
    }

    /// A cause whose detail says what to do.
    #[must_use]
    pub fn with_advice(code: &str, advice: Advice) -> Self {
        Self {
            commands: advice.commands,
            ..Self::new(code, &advice.text)
        }
    }

    /// The same cause with a quote.
    #[must_use]
    pub fn quoting(self, quote: &str) -> Self {
        let quote = problem::excerpt(quote);
        Self { quote, ..self }
    }

    /// Moves the quote into the detail if the reader may see events, and otherwise drops it.
    pub fn reveal(&mut self, may_peek: bool) {
        let quote = std::mem::take(&mut self.quote);
        if may_peek && !quote.is_empty() {
            self.detail = format!("{} ({quote})", self.detail);
        }
    }
}

/// The state of a link.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum LinkState {
    /// No node has contacted the other end yet with this configuration.
    #[default]
    Starting,
    /// It works.
    Running,
    /// It is paused.
    Paused,
    /// It has an `error`, and keeps retrying.
    Failing,
}

/// The state and the counters of a link.
#[derive(Clone, Debug, Default, Serialize, ToSchema)]
pub struct LinkCounters {
    /// Its state.
    pub state: LinkState,
    /// Events that wait at the source; null if that is not known.
    pub lag: Option<u64>,
    /// How long the next event has waited, in seconds.
    pub lag_seconds: u64,
    /// Events that its destination has stored.
    pub transferred: u64,
    /// Events that it has moved to its dead-letter queue.
    pub dead_lettered: u64,
    /// Events that the target lacks: `incidents` has the causes.
    pub lost: u64,
    /// Why it is failing.
    pub error: Option<Cause>,
    /// Past losses and restores, the last dead letter, and warnings.
    pub incidents: Vec<Cause>,
}

/// One node's record of a link that it runs or has run. Nodes exchange it as JSON.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Activity {
    /// When the node began to count.
    pub started_at: Timestamp,
    /// The version of the link that the node runs, once it has tried the other end.
    pub running: Option<Revision>,
    /// Events transferred.
    pub transferred: u64,
    /// Events moved to the dead-letter queue.
    pub dead_lettered: u64,
    /// Why the last of them was rejected.
    pub last_dead_letter: Option<Cause>,
    /// Events not sent back to a cluster that they came from.
    pub echoes: u64,
    /// See [`super::Progress::lost`].
    pub lost: u64,
    /// Messages in the remote queue of an inbound link.
    pub backlog: Option<u64>,
    /// Why they cannot be counted.
    pub backlog_error: Option<Cause>,
    /// When the last pulled message was sent, unless the remote queue was empty since.
    pub sent_at: Option<Timestamp>,
    /// Why the link is failing.
    pub error: Option<Cause>,
}

/// The activities of a node, by [`crate::catalog::Link::id`].
#[derive(Debug, Default)]
pub struct Activities(Mutex<BTreeMap<u64, Activity>>);

impl Activities {
    /// Locks them.
    pub fn lock(&self) -> MutexGuard<'_, BTreeMap<u64, Activity>> {
        self.0.lock()
    }
}
