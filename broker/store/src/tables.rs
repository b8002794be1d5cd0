//! The replicated state of a node: one fjall database with two keyspaces per Raft group (rows, and
//! spilled payloads), behind an in-memory write buffer.
//!
//! # Overlays
//! Writing a row to fjall costs about a microsecond, and most rows of a queue live for only
//! milliseconds. So writes go to an ordered map in memory, the *overlay*. Once it is large or a
//! second old, it is *frozen* between two commits. A background thread, the *flusher*, writes it to
//! fjall in one batch, together with the index of the last applied log entry. A row that is
//! inserted and removed within one overlay is never written. After a crash, the tables are at the
//! last written overlay, and the log is replayed from there.
//!
//! # Pages
//! Adjacent rows of a sequence are stored as one fjall row, a *page* (`page`). Only the code that
//! writes fjall (`write`, `staging`) and reads it (`keyspaces`, `recent`) handles pages. All other
//! code sees single rows.
//!
//! # Invariants
//! 1. fjall holds exactly one commit of each group: rows, reference counts and the applied index
//!    change in one batch.
//! 2. A read sees every earlier write of the tables' owner. It checks the active overlay, then the
//!    overlay in flight, then fjall.
//! 3. `flushed` advances only after a sync. The log retains everything that a replay from there
//!    needs ([`crate::refs`]).
//! 4. The apply thread never writes to fjall, because fjall stalls writers. It waits for the
//!    flusher only when its overlay is full, which bounds memory.
//! 5. The flusher sleeps while nothing is dirty.
//! 6. Nothing is written to fjall unless the disk has space for it, because fjall does not recover
//!    from a full disk (`disk_reserve`). Rows wait in memory, and owners block once that is full.
//! 7. A reference is counted exactly once: for a log segment, or for a spilled payload
//!    ([`crate::spill`]). A spilled payload is deleted in the same batch as its count.
//! 8. After a fault, nothing more is written, and every fallible call returns that fault. Damage in
//!    rows stops only their group, and only until it installs a snapshot.

pub(crate) mod counts;
pub(crate) mod disk_reserve;
pub(crate) mod fjall_fault;
mod flusher;
mod frozen_rows;
mod group;
pub(crate) mod handle;
mod journal;
pub(crate) mod journal_repair;
pub(crate) mod key;
pub(crate) mod keyspaces;
mod merge;
mod metrics;
mod options;
pub(crate) mod orphans;
mod overlay;
mod page;
pub(crate) mod payload;
mod recent;
mod reclaim;
mod references;
pub(crate) mod rows;
mod scrub;
pub(crate) mod shared;
#[cfg_attr(simulation, path = "tables/signal_simulated.rs")]
mod signal;
mod snapshot;
pub(crate) mod spilled;
pub(crate) mod staging;
pub(crate) mod state;
pub(crate) mod store;
#[cfg(test)]
mod tests;
#[cfg_attr(simulation, path = "tables/threads_simulated.rs")]
mod threads;
mod verify;
mod write;

pub use frozen_rows::FrozenRows;
pub use group::GroupTables;
pub use handle::{SpilledTotals, TableHandle};
pub use metrics::{TableMetrics, TableStats};
pub use options::TableOptions;
pub use snapshot::TableSnapshot;
pub use staging::Staging;
pub use store::TableStore;
pub use verify::TableVerification;
