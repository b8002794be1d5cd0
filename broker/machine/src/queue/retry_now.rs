//! Ends the delays of entries that wait for a retry.

use millrace_model::log::command::RetryNow;
use millrace_model::log::outcome::Rewound;
use millrace_model::{Fault, Tables, Timestamp, limit};

use super::Queue;
use crate::storage::keys;

impl Queue {
    /// Makes the waiting retries due at `at`, so that the next tick makes them ready. Entries that
    /// were never received keep their delay. Examines a bounded number, and returns where to continue.
    pub(crate) fn retry_now(
        &mut self,
        tables: &mut dyn Tables,
        at: Timestamp,
        retry: RetryNow,
    ) -> Result<Rewound, Fault> {
        let until = retry.until.unwrap_or(self.row.tail);
        let delayed = self.delays.sequences(retry.from);
        let delayed = delayed.take_while(|sequence| *sequence < until);
        let mut sequences = Vec::from_iter(delayed.take(limit::RETRY_NOW_EXAMINED_MAX + 1));
        let next = sequences.get(limit::RETRY_NOW_EXAMINED_MAX).copied();
        sequences.truncate(limit::RETRY_NOW_EXAMINED_MAX);

        let mut moved = 0;
        for sequence in sequences {
            let mut entry = self.read(tables, sequence)?;
            if entry.receive_count == 0 {
                continue;
            }
            if let Some(due) = entry.due.filter(|due| *due > at) {
                self.end_delay(tables, sequence, due);
                self.delay(tables, sequence, &mut entry, at);
                tables.put(&keys::entry(self.id, sequence), entry.encode());
                self.refill_delays(tables)?;
                moved += 1;
            }
        }

        Ok(Rewound {
            moved,
            next: next.map(|next| (next, until)),
        })
    }
}
