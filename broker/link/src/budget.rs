//! What the links of a node share: memory, concurrent requests, and threads for parsing.

use std::sync::Arc;

use millrace_lane::Lane;
use millrace_model::catalog::Link;
use millrace_model::{Account, limit};
use millrace_service::{Holder, MemoryBudget, MemoryReservation};

use crate::failure::Failure;

/// The concurrent requests of all links, beyond one for each.
const REQUESTS_MAX: usize = 128;

/// Requests are shared out like memory, at this size each.
const REQUEST_UNIT: usize = 1 << 20;

/// A larger response is parsed off the threads that serve requests.
const INLINE_BYTES_MAX: usize = 64 << 10;

pub(crate) struct Shared {
    memory: MemoryBudget,
    requests: MemoryBudget,
    parsing: Lane,
}

/// One link's access to the shared resources, within its account's share.
pub(crate) struct Budget {
    shared: Arc<Shared>,
    holder: Holder,
    account: Account,
}

impl Shared {
    pub(crate) fn new() -> Arc<Self> {
        Arc::new(Self {
            memory: MemoryBudget::new(limit::LINK_MEMORY_BYTES_MAX),
            requests: MemoryBudget::new(REQUESTS_MAX * REQUEST_UNIT),
            parsing: Lane::default(),
        })
    }

    pub(crate) fn of(self: &Arc<Self>, link: &Link) -> Budget {
        Budget {
            shared: Arc::clone(self),
            holder: Holder::link(link),
            account: link.name.account().unwrap_or_default(),
        }
    }
}

impl Budget {
    /// Takes memory, and waits a few seconds for it.
    pub(crate) async fn take(&self, bytes: usize) -> Result<MemoryReservation, Failure> {
        let taken = self.shared.memory.take(self.holder, bytes).await;
        let detail = "the links of this account hold all the memory that they may have";
        taken.map_err(|error| Failure::new(error.code(), detail))
    }

    pub(crate) fn try_take(&self, bytes: usize) -> Option<MemoryReservation> {
        self.shared.memory.try_take(self.holder, bytes).ok()
    }

    /// A permit for one more request. The first one is free, so that no link starves another.
    pub(crate) fn permit(&self, in_flight: usize) -> Option<MemoryReservation> {
        let units = if in_flight > 0 { REQUEST_UNIT } else { 0 };
        self.shared.requests.try_take(self.holder, units).ok()
    }

    /// Runs `job` on an input of `bytes`.
    pub(crate) async fn compute<T: Send + 'static>(
        &self,
        bytes: usize,
        job: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Failure> {
        if bytes <= INLINE_BYTES_MAX {
            return Ok(job());
        }
        let done = self.shared.parsing.run(self.account, job).await;
        done.map_err(|_| Failure::new("internal", "parsing a response was aborted"))
    }
}
