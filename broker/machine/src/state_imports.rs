//! The imports of plugin states. Each fills two spaces of its own, for values and for timers.

use millrace_model::messaging::state::Size;
use millrace_model::{SubscriptionId, Timestamp};
use serde::{Deserialize, Serialize};

use crate::keys;
use crate::records::{Record, Records};

/// The last import of each subscription, until it expires.
pub(crate) type StateImports = Records<StateImport>;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StateImport {
    /// The number that the client chose.
    pub(crate) id: u64,
    /// The number of parts that have arrived.
    pub(crate) parts: u32,
    pub(crate) values: Size,
    pub(crate) timers: Size,
    /// Whether its spaces have become the state. The record then only recognizes retries.
    pub(crate) is_done: bool,
    pub(crate) expires_at: Timestamp,
}

impl Record for StateImport {
    type Id = SubscriptionId;
    const TAG: u8 = keys::STATE_IMPORT;
    const NAME: &str = "an import of a state";

    fn violation(&self) -> Option<&'static str> {
        let has_spaces = self.values.space > 0 || self.timers.space > 0;
        (self.is_done && has_spaces).then_some("it is done, and still has spaces")
    }
}
