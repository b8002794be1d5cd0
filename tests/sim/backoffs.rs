//! Checks that an entry of [`ONE`] that keeps failing rests between its attempts.
//!
//! The check uses the times in the leases, which come from the group's clock like the backoff.

use std::collections::{BTreeMap, BTreeSet};

use millrace_model::Receipt;
use millrace_model::log::outcome::Lease;

use crate::places::ONE;

/// The first receive whose nack delays the entry, and the length of that delay.
const FIRST_DELAYED: u32 = 5;
const FIRST_DELAY_MS: u64 = 1_000;

/// A lease: its entry's sequence, and its receive count.
type Attempt = (u64, u32);

#[derive(Default)]
pub(crate) struct Backoffs {
    began_at: BTreeMap<Attempt, u64>,
    /// The leases that ended in a confirmed nack without a delay.
    failed: BTreeSet<Attempt>,
}

/// Whether consumers fail on this lease. They succeed in the end, so that the queue drains.
pub(crate) fn always_fails(receipt: &Receipt) -> bool {
    receipt.sequence.is_multiple_of(25) && receipt.receive_count <= FIRST_DELAYED + 1
}

impl Backoffs {
    pub(crate) fn note_lease(&mut self, lease: &Lease, seconds: u32) {
        let attempt = (lease.receipt.sequence, lease.receipt.receive_count);
        let began_at = lease.visible_at.0 - u64::from(seconds) * 1_000;
        self.began_at.insert(attempt, began_at);
    }

    pub(crate) fn note_failures(&mut self, receipts: &[Receipt]) {
        let attempts = receipts.iter().map(|it| (it.sequence, it.receive_count));
        self.failed.extend(attempts);
    }

    /// The first entry that came back before its backoff had ended, in words.
    pub(crate) fn too_early(&self) -> Option<String> {
        self.failed.iter().find_map(|&(sequence, count)| {
            let least = FIRST_DELAY_MS << count.checked_sub(FIRST_DELAYED)?;
            let next = self.began_at.get(&(sequence, count + 1))?;
            let ms = next.saturating_sub(*self.began_at.get(&(sequence, count))?);
            (ms < least).then(|| {
                format!("no backoff: entry {sequence} of {ONE} is back {ms} ms after lease {count}")
            })
        })
    }
}
