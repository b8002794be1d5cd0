//! Spilling: moves payloads out of the log, so that disk use follows the amount of live data.
//!
//! A segment can be recycled only when no row refers to it, so one old message could retain 64 MiB.
//! A background task therefore copies the live payloads of sparse segments into the tables'
//! *payloads* keyspace, which stores values in separate files. Each spilled payload has a row with
//! its reference count. The bytes and the count are deleted in one batch with the last reference.
//!
//! # The steps of a move, and crash safety
//! 1. The tables record that a move has begun ([`SpillState::copying`](crate::tables)), and start
//!    tracking changes of the references to the segments. A view of the rows is taken at a known
//!    commit.
//! 2. The view is scanned to count the references to each payload in the segments. An unreferenced
//!    payload cannot gain a reference later: its entry is purged and applied, and a new reference
//!    to an old payload is always copied from an existing one.
//! 3. The payloads are read from the log, verified, written to the keyspace and synced, followed by
//!    their counts. A crash up to here leaves orphaned payloads and counts. The next startup
//!    removes them, because the flag from step 1 was durable first.
//! 4. Under the tables' lock and between two freezes, the changes since the view are added to the
//!    counts, the segments are marked as spilled, and their own counts are dropped. This happens in
//!    memory, and becomes durable atomically with the referring rows. A crash before that is the
//!    same as a crash in step 3.
//! 5. After the sync that makes step 4 durable, the tables report to the log that they no longer
//!    need the segments.
//!
//! Reads try the log first. Until step 5, both copies exist and are identical.

mod audit;
mod choose;
mod collect;
mod payloads;
mod round;
mod row_map;
mod scrub;
mod spiller;

#[cfg(test)]
pub(crate) mod tests;

pub use audit::audit;
pub use choose::SpillOptions;
pub use collect::ReferencesOf;
pub(crate) use collect::window;
pub use payloads::Payloads;
pub(crate) use payloads::read_payloads;
pub use round::{GoodCopies, Repair};
pub use scrub::{Scrub, ScrubProgress};
pub use spiller::{SpillCounters, Spiller};

use std::time::Duration;

/// The longest time that a snapshot may be read, because it retains log segments and old rows on
/// disk.
pub(crate) const SNAPSHOT_AGE_MAX: Duration = Duration::from_secs(30 * 60);
