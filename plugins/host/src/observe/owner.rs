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
