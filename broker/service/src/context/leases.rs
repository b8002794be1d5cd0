//! The nonces of leases, which tell receipts from before a restore apart from later ones.

use millrace_model::admin::recovery::Recovery;
use millrace_model::log::command::Receive;

use crate::Context;

impl Context {
    pub(crate) fn recovery(&self) -> Recovery {
        let catalog = self.full_catalog();
        catalog.recovery.at(catalog.version)
    }

    /// Draws the nonce for a receive that is not a named attempt.
    pub(crate) fn nonce(&self) -> u64 {
        self.recovery()
            .mark(self.entropy().number() & !Receive::AGAIN)
    }
}
