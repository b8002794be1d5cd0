//! Moves payloads out of sparse log segments in the background.

use std::sync::Arc;
use std::time::Duration;

use millrace_model::{Fault, GroupId};
use millrace_store::spill::{GoodCopies, Repair, Scrub, ScrubProgress, Spiller};
use millrace_store::tables::TableHandle;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::platform;

/// Seconds of pause for each second of work, so that spilling uses at most a tenth of a core.
const REST: u32 = 9;

/// The spiller of a node. Each round holds the lock, so taking it waits for the current round.
pub(crate) type Shared = Arc<Mutex<Spiller>>;

/// Runs rounds until the tables are closed. A round that fails has changed nothing; the fault is
/// logged. The node goes on, since any reader of the same data meets the fault again.
pub(crate) async fn run(spiller: Shared, pause: Duration) {
    let mut rest = pause;
    loop {
        tokio::time::sleep(rest).await;
        let began = Instant::now();
        let spiller = Arc::clone(&spiller);
        match platform::blocking(move || round(&spiller)).await {
            Ok(Ok(())) => {}
            Ok(Err(fault)) => {
                tracing::warn!(%fault, "could not free the space of deleted events; retrying");
            }
            Err(panic) => {
                tracing::error!(%panic, "stopped moving payloads out of the log");
                return;
            }
        }
        rest = pause.max(began.elapsed() * REST);
    }
}

fn round(spiller: &Shared) -> Result<(), Fault> {
    let mut spiller = spiller.lock();
    // On a full disk, either step may fail until the other has made space.
    let compacted = spiller.compact();
    spiller.round()?;
    compacted
}

/// Runs [`Spiller::repair`], after the current round.
pub(crate) async fn repair(
    spiller: &Shared,
    tables: TableHandle,
    copies: GoodCopies,
) -> Result<Repair, Fault> {
    let spiller = Arc::clone(spiller);
    let repaired = platform::blocking(move || spiller.lock().repair(&tables, &copies)).await;
    repaired.map_err(|panic| Fault::new("repair a group", panic))?
}

/// Runs [`Spiller::scrub`], after the current round.
pub(crate) async fn scrub(
    spiller: &Shared,
    scrub: &Arc<Mutex<Scrub>>,
) -> Result<ScrubProgress, Fault> {
    let spiller = Arc::clone(spiller);
    let scrub = Arc::clone(scrub);
    let stepped = platform::blocking(move || spiller.lock().scrub(&mut scrub.lock())).await;
    stepped.map_err(|panic| Fault::new("scrub", panic))?
}

/// Adds the tables of a group, after the current round.
pub(crate) async fn add(spiller: &Shared, tables: TableHandle) -> Result<(), Fault> {
    let spiller = Arc::clone(spiller);
    let added = platform::blocking(move || spiller.lock().add(tables)).await;
    added.map_err(|panic| Fault::new("open a group", panic))
}

/// Removes the tables of a group, after the current round.
pub(crate) async fn remove(spiller: &Shared, group: GroupId) -> Result<(), Fault> {
    let spiller = Arc::clone(spiller);
    let removed = platform::blocking(move || spiller.lock().remove(group)).await;
    removed.map_err(|panic| Fault::new("stop a group", panic))
}

/// Waits for the end of a round. With the tables closed there will be no further one.
pub(crate) async fn settled(spiller: &Shared) {
    let spiller = Arc::clone(spiller);
    let waited = platform::blocking(move || drop(spiller.lock())).await;
    if let Err(panic) = waited {
        tracing::warn!(%panic, "did not wait for a move out of the log to finish");
    }
}
