//! [`Sandbox`]: the runtime that all plugins of a node share.

use std::sync::Arc;

use millrace_lane::Tenant;
use wasmtime::component::Linker;
use wasmtime::{Engine, Store};

use crate::limits::Limits;
use crate::observe::log_ring::LogRing;
use crate::observe::log_writer::LogWriter;
use crate::runtime::clock::Clock;
use crate::runtime::engine::{self, EngineLayout};
use crate::runtime::guest::Guest;
use crate::runtime::memory_budget::Lease;
use crate::runtime::slow_lane::{Permit, SlowLane};

/// The engine, its clock and its limits.
pub(crate) struct Sandbox {
    pub(crate) limits: Arc<Limits>,
    pub(crate) clock: Clock,
    pub(crate) engine: Engine,
    /// The engine settings that components must be compiled for.
    pub(crate) form: EngineLayout,
    pub(crate) linker: Linker<Guest>,
    /// The log lines of plugins.
    pub(crate) log: Arc<LogRing>,
    lane: SlowLane,
}

impl Sandbox {
    /// A sandbox with these limits.
    pub(crate) fn new(limits: Limits, log: Arc<LogRing>) -> wasmtime::Result<Self> {
        let (engine, form) = engine::engine(&limits)?;
        Ok(Self {
            form,
            linker: engine::linker(&engine)?,
            clock: Clock::start(engine.clone())?,
            lane: SlowLane::new(),
            log,
            limits: Arc::new(limits),
            engine,
        })
    }

    /// Waits for a place in the slow lane.
    pub(crate) async fn slow_place(&self, tenant: Tenant) -> Permit {
        self.lane.permit(tenant).await
    }

    /// An empty store under all limits, whose guest writes to `log`.
    pub(crate) fn store(&self, log: Arc<LogWriter>, lease: Lease) -> Store<Guest> {
        let guest = Guest::new(Arc::clone(&self.limits), self.lane.clone(), log, lease);
        let mut store = Store::new(&self.engine, guest);
        store.limiter(|guest| guest);
        store.set_hostcall_fuel(self.limits.output_bytes_max);
        store.epoch_deadline_callback(Guest::slice_over);
        store
    }
}
