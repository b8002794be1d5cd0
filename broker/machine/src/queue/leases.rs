//! The leased entries of a queue, in memory: at most [`millrace_model::limit::QUEUE_LEASED_MAX`].

use std::collections::{BTreeMap, BTreeSet};

use millrace_model::Timestamp;
use millrace_model::log::command::Receive;

use super::entry::Entry;

/// The leased entries, by sequence and by the end of their lease.
///
/// Invariants: each entry has a lease, and is in `ends`. It is in `repeatable` exactly if its nonce
/// has [`Receive::AGAIN`].
#[derive(Debug, Default)]
pub(crate) struct Leases {
    /// Entries are boxed so that a removal shifts pointers instead of whole entries.
    entries: BTreeMap<u64, Box<Entry>>,
    ends: BTreeSet<(Timestamp, u64)>,
    /// The nonces and sequences of the leases that a repeated receive can ask for.
    repeatable: BTreeSet<(u64, u64)>,
}

impl Leases {
    pub(crate) fn insert(&mut self, sequence: u64, entry: Entry) {
        let term = entry.lease.expect("the entry is leased");
        let replaced = self.entries.insert(sequence, Box::new(entry));
        assert!(replaced.is_none(), "an entry is leased once");
        self.ends.insert((term.visible_at, sequence));
        if term.nonce & Receive::AGAIN != 0 {
            self.repeatable.insert((term.nonce, sequence));
        }
    }

    pub(crate) fn remove(&mut self, sequence: u64) -> Option<Entry> {
        let entry = self.entries.remove(&sequence)?;
        let term = entry.lease.expect("the entry is leased");
        let was_listed = self.ends.remove(&(term.visible_at, sequence));
        assert!(was_listed, "every lease has its end listed");
        self.repeatable.remove(&(term.nonce, sequence));
        Some(*entry)
    }

    pub(crate) fn get(&self, sequence: u64) -> Option<&Entry> {
        self.entries.get(&sequence).map(Box::as_ref)
    }

    /// Sets the end of a lease, and returns the updated entry.
    pub(crate) fn extend(&mut self, sequence: u64, visible_at: Timestamp) -> Option<&Entry> {
        let entry = self.entries.get_mut(&sequence)?;
        let term = entry.lease.as_mut().expect("the entry is leased");
        self.ends.remove(&(term.visible_at, sequence));
        term.visible_at = visible_at;
        self.ends.insert((visible_at, sequence));
        Some(entry)
    }

    /// Returns the time and sequence of the lease that ends first.
    pub(crate) fn first_end(&self) -> Option<(Timestamp, u64)> {
        self.ends.first().copied()
    }

    pub(crate) fn first_sequence(&self) -> Option<u64> {
        self.entries.keys().next().copied()
    }

    /// Returns the leases of one repeatable receive, in order.
    pub(crate) fn leases_of(&self, nonce: u64) -> impl Iterator<Item = (u64, &Entry)> {
        let leases = self.repeatable.range((nonce, 0)..=(nonce, u64::MAX));
        leases.map(|(_, sequence)| (*sequence, &*self.entries[sequence]))
    }

    pub(crate) fn sequences(&self, from: u64) -> impl Iterator<Item = u64> {
        self.entries.range(from..).map(|(sequence, _)| *sequence)
    }

    pub(crate) fn len(&self) -> u64 {
        self.entries.len() as u64
    }

    pub(crate) fn is_consistent(&self) -> bool {
        let mut ends = BTreeSet::new();
        let mut repeatable = BTreeSet::new();
        for (&sequence, entry) in &self.entries {
            let Some(term) = entry.lease else {
                return false;
            };
            ends.insert((term.visible_at, sequence));
            if term.nonce & Receive::AGAIN != 0 {
                repeatable.insert((term.nonce, sequence));
            }
        }
        self.ends == ends && self.repeatable == repeatable
    }
}
