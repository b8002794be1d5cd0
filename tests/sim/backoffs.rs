//! Checks that an entry of [`ONE`] that keeps failing is delayed between its attempts.
//!
//! A backoff is too short only if both the group's clock and simulated time agree. Either can be
//! misleading: a new leader's clock may be ahead, and a queue may move to a group that is behind.

use std::collections::{BTreeMap, BTreeSet};

use millrace_model::Receipt;
use millrace_model::log::outcome::Lease;

use crate::resources::ONE;

/// The first receive whose nack delays the entry, and the length of that delay.
const FIRST_DELAYED: u32 = 5;
const FIRST_DELAY_MS: u64 = 1_000;

/// A lease: its entry's sequence, and its receive count.
type Attempt = (u64, u32);

/// The start of a lease on both clocks. The simulated time is taken when the consumer gets it.
#[derive(Clone, Copy)]
struct Start {
    group_ms: u64,
    simulated_ms: u64,
}

impl Start {
    fn ms_since(self, earlier: Self) -> u64 {
        let by_group = self.group_ms.saturating_sub(earlier.group_ms);
        by_group.max(self.simulated_ms.saturating_sub(earlier.simulated_ms))
    }
}

#[derive(Default)]
pub(crate) struct Backoffs {
    starts: BTreeMap<Attempt, Start>,
    /// The leases that ended in a confirmed nack without a delay.
    failed: BTreeSet<Attempt>,
}

/// Whether consumers fail on this lease. They succeed in the end, so that the queue drains.
pub(crate) fn always_fails(receipt: &Receipt) -> bool {
    receipt.sequence.is_multiple_of(25) && receipt.receive_count <= FIRST_DELAYED + 1
}

impl Backoffs {
    pub(crate) fn note_lease(&mut self, lease: &Lease, seconds: u32, now_ms: u64) {
        let attempt = (lease.receipt.sequence, lease.receipt.receive_count);
        let start = Start {
            group_ms: lease.visible_at.0 - u64::from(seconds) * 1_000,
            simulated_ms: now_ms,
        };
        self.starts.insert(attempt, start);
    }

    pub(crate) fn note_failures(&mut self, receipts: &[Receipt]) {
        let attempts = receipts.iter().map(|it| (it.sequence, it.receive_count));
        self.failed.extend(attempts);
    }

    /// Describes the first entry that was redelivered before its backoff had ended.
    pub(crate) fn too_early(&self) -> Option<String> {
        self.failed.iter().find_map(|&(sequence, count)| {
            let least = FIRST_DELAY_MS << count.checked_sub(FIRST_DELAYED)?;
            let next = self.starts.get(&(sequence, count + 1))?;
            let ms = next.ms_since(*self.starts.get(&(sequence, count))?);
            (ms < least).then(|| {
                format!("no backoff: entry {sequence} of {ONE} is back {ms} ms after lease {count}")
            })
        })
    }
}
