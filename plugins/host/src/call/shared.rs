//! [`Shared`]: the parts of the host that bindings hold on to.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use millrace_lane::{Tenant, Turns};
use millrace_model::limit;

use crate::call::audit_turns::AuditTurns;
use crate::call::plan_budget::{NodePlanBudget, PlanBudget};
use crate::call::setups::SharedSetups;
use crate::call::side_lane::SideLane;
use crate::compile::compiler::Compiler;
use crate::compile::lookups::LoadedLookups;
use crate::observe::log_writer::LogWriter;
use crate::observe::score::ScoreBoard;
use crate::observe::stats::AllStats;
use crate::runtime::compiled::Compiled;
use crate::runtime::failure::CallError;
use crate::runtime::idle::Idle;
use crate::runtime::instance::Instance;
use crate::runtime::memory_budget::{Claim, MemoryBudget};
use crate::runtime::sandbox::Sandbox;

/// Limits concurrent starts per account, since a large burst would evict all idle instances.
const ACCOUNT_STARTS_MAX: usize = 16;

/// The sandbox, compiler, lookups, idle instances, counters and memory budgets.
pub(crate) struct Shared {
    pub(crate) sandbox: Arc<Sandbox>,
    pub(crate) idle: Arc<Idle>,
    pub(crate) budget: Arc<MemoryBudget>,
    pub(crate) stats: Arc<AllStats>,
    pub(crate) compiler: Arc<Compiler>,
    pub(crate) lookups: LoadedLookups,
    pub(crate) scores: Arc<ScoreBoard>,
    pub(crate) side_lane: SideLane,
    pub(crate) audits: AuditTurns,
    pub(crate) start_turns: Turns,
    pub(crate) setups: SharedSetups,
    /// The instances started so far.
    pub(crate) starts: AtomicU64,
    bindings: AtomicU64,
    plan_budget: NodePlanBudget,
}

impl Shared {
    pub(crate) fn new(
        sandbox: Arc<Sandbox>,
        compiler: Compiler,
        lookups: LoadedLookups,
        scores: Arc<ScoreBoard>,
    ) -> Self {
        let idle = Arc::new(Idle::default());
        let evictable = Arc::downgrade(&idle);
        let evict = move || evictable.upgrade().is_some_and(|idle| idle.evict_one());
        Self {
            idle,
            budget: Arc::new(MemoryBudget::new(&sandbox.limits, evict)),
            compiler: Arc::new(compiler),
            lookups,
            plan_budget: NodePlanBudget::new(sandbox.limits.node_plans_bytes_max),
            sandbox,
            stats: Arc::clone(&scores.plugins),
            scores,
            side_lane: SideLane::default(),
            audits: AuditTurns::default(),
            start_turns: Turns::new(usize::MAX, ACCOUNT_STARTS_MAX),
            setups: SharedSetups::default(),
            starts: AtomicU64::new(0),
            bindings: AtomicU64::new(0),
        }
    }

    /// A budget for the plans of one request, or for the results of the plugins at one topic.
    pub(crate) fn plan_budget(&self) -> PlanBudget<'_> {
        PlanBudget::new(&self.plan_budget, limit::REQUEST_PLANS_BYTES_MAX)
    }

    /// A number for a new binding.
    pub(crate) fn number(&self) -> u64 {
        self.bindings.fetch_add(1, Ordering::Relaxed)
    }

    /// Starts an instance with `bytes` of memory reserved, and evicts idle ones if the budget or
    /// the pool is used up. Returns `None` if the wait for memory times out.
    ///
    /// # Errors
    /// [`CallError`] when it fails to start, or all instances are busy.
    pub(crate) async fn instance(
        &self,
        compiled: &Compiled,
        log: &Arc<LogWriter>,
        tenant: Tenant,
        bytes: usize,
        claim: Claim,
    ) -> Result<Option<Instance>, CallError> {
        loop {
            let Some(lease) = self.budget.reserve(tenant, bytes, claim).await else {
                return Ok(None);
            };
            match Instance::start(&self.sandbox, compiled, Arc::clone(log), lease).await {
                Err(CallError::Busy) if self.idle.evict_one() => {}
                started => {
                    self.starts.fetch_add(1, Ordering::Relaxed);
                    return started.map(Some);
                }
            }
        }
    }
}
