//! [`Purpose`] and [`Owner`]: what a plugin runs for.

use std::sync::Arc;

use millrace_model::SubscriptionId;
use millrace_model::observe::printout::{Printout, Printouts};

use crate::observe::fuel_account::FuelAccount;

/// Why a plugin runs, which decides who sees the lines that it prints.
#[derive(Clone, Debug)]
pub(crate) enum Purpose {
    /// It is deployed, and handles real traffic. Only such a plugin appears in logs and metrics.
    Live(Owner),
    /// It only looks at events. Its lines go to the caller's printout, or nowhere.
    Looking(Option<Printout>),
}

impl Purpose {
    /// For a subscription or admission of an isolated router.
    pub(crate) fn looking_at(id: SubscriptionId, printouts: &Printouts) -> Self {
        Self::Looking(printouts.get(&id).cloned())
    }

    pub(crate) fn owner(&self) -> Option<&Owner> {
        match self {
            Self::Live(owner) => Some(owner),
            Self::Looking(_) => None,
        }
    }
}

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
