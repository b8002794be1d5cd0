//! [`Owner`]: the subscription that a plugin runs for.

use std::sync::Arc;

use crate::observe::fuel_account::FuelAccount;

/// The subscription that a plugin runs for.
#[derive(Clone, Debug)]
pub(crate) struct Owner {
    pub(crate) topic: String,
    pub(crate) subscription: String,
    pub(crate) account: Arc<FuelAccount>,
}

impl Owner {
    /// The subscription name of an admission in metrics and logs. No subscription can have it.
    pub(crate) const ADMISSION: &str = "(admission)";
}
