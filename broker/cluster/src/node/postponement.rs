//! Lets plans that keep going stale overtake the next change of the catalog.
//!
//! Each change invalidates the plans in progress, so a series of changes would starve any publish
//! that takes longer than the gap between two of them.

use std::time::Duration;

use millrace_model::Feature;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until};

use super::Node;
use crate::routing::forward::{self, Request};

/// The longest time that a change waits.
const WAIT_MAX: Duration = Duration::from_secs(2);

const RESPONSE_MAX: Duration = Duration::from_millis(200);

/// The deadline until which the catalog's leader delays changes.
#[derive(Debug, Default)]
pub(crate) struct Postponement(Mutex<Option<Instant>>);

impl Postponement {
    pub(crate) fn extend(&self, time: Duration) {
        let mut end = self.0.lock();
        *end = (*end).max(Some(Instant::now() + time.min(WAIT_MAX)));
    }

    /// Returns the deadline, unless it has passed.
    pub(super) fn end(&self) -> Option<Instant> {
        let end = *self.0.lock();
        end.filter(|end| *end > Instant::now())
    }

    pub(super) async fn wait(&self) {
        let deadline = Instant::now() + WAIT_MAX;
        while let Some(end) = self.end()
            && Instant::now() < deadline
        {
            sleep_until(end.min(deadline)).await;
        }
    }
}

impl Node {
    /// See [`millrace_model::ReplicatedLog::postpone_changes`].
    pub(crate) async fn postpone_changes(&self, time: Duration) {
        match self.meta_route().leader().place() {
            Ok(None) => self.postponement.extend(time),
            Ok(Some(leader)) if self.catalog().has(Feature::PostponedChanges) => {
                let request = Request::PostponeChanges(time);
                let deadline = Instant::now() + RESPONSE_MAX;
                // The plan may succeed without it.
                let _ = forward::ask(self.peers(), leader, &request, Vec::new(), deadline).await;
            }
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_change_waits_for_extensions_but_not_forever() {
        let postponement = Postponement::default();
        let began = Instant::now();
        let extend_forever = async {
            loop {
                postponement.extend(Duration::from_millis(300));
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        };

        tokio::select! {
            biased;
            () = extend_forever => {}
            () = postponement.wait() => {}
        }
        assert_eq!(began.elapsed(), WAIT_MAX);
    }
}
