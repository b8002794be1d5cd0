//! Parked events are dropped for good.

use millrace_model::log::command::Discard;
use millrace_model::{Fault, Outcome, Tables};

use crate::machine::Machine;

impl Machine<dyn Tables> {
    /// Drops one parked event of a subscription, or all of them. In the second case, later ticks
    /// remove the rows.
    pub(crate) fn discard(&mut self, discard: Discard) -> Result<Outcome, Fault> {
        let subscription = discard.subscription;
        let Some(sequence) = discard.sequence else {
            let (count, dead) = self.parked.clear(subscription);
            self.sweeps.parked(&mut self.tables, subscription, dead);
            return Ok(Outcome::Purged(count));
        };
        let parked = self.parked.event(&self.tables, subscription, sequence)?;
        let Some(parked) = parked else {
            return Ok(Outcome::Purged(0));
        };
        self.parked
            .take_out(&mut self.tables, subscription, sequence);
        self.tables.release(parked.payload, 1);
        self.parked.advance(&self.tables, subscription)?;
        Ok(Outcome::Purged(1))
    }
}
