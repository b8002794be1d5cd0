//! Gets and returns the instances of a binding, within the memory budget.

use std::sync::atomic::Ordering;

use millrace_lane::Turn;
use millrace_model::observe::plugin_log::Level;
use millrace_model::router::PlanError;

use super::{Binding, NotReady};
use crate::compile::jobs::CompileError;
use crate::compile::key::ComponentKey;
use crate::runtime::configured::Configured;
use crate::runtime::contract::{Problem, Setup};
use crate::runtime::failure::Failure;
use crate::runtime::memory_budget::Claim;

/// Most restarts of a run after the memory budget stopped a call. Each doubles the reservation.
const RESTARTS_MAX: u32 = 12;

impl Binding {
    /// An idle instance, or else a new one.
    pub(super) async fn instance(&self) -> Result<Configured, NotReady> {
        match self.idle_instance() {
            Some(instance) => Ok(instance),
            None => self.fresh().await,
        }
    }

    pub(super) fn idle_instance(&self) -> Option<Configured> {
        self.shared.idle.take(self.key)?.resume(self.claim())
    }

    /// Keeps an instance for the next run, unless it is old, seems to leak, or holds something of
    /// its events.
    pub(super) fn release(&self, instance: Configured) {
        let limits = &self.shared.sandbox.limits;
        if instance.growth_bytes() > limits.instance_growth_bytes_max {
            let reason = format!("grew by {} MiB", instance.growth_bytes() >> 20);
            return self.note_growth(&instance, &reason);
        }
        if instance.batches() >= limits.instance_batches_max
            || instance.retains_random()
            || self.keeps_state()
        {
            return;
        }

        let bytes = instance.memory_bytes();
        self.memory_bytes.store(bytes, Ordering::Relaxed);
        self.shared.idle.put(self.key, instance);
    }

    /// Logs and counts that an instance is replaced because of its memory.
    pub(super) fn note_growth(&self, instance: &Configured, reason: &str) {
        self.stats.replaced();
        let line = format!(
            "an instance {reason} within {} calls, and is replaced: the plugin may keep data of \
             earlier events",
            instance.batches()
        );
        self.log.write(vec![(Level::Warn, line)], 0, &[]);
    }

    /// Replaces an instance. It is dropped first, since its successor may wait for memory.
    pub(super) async fn renew(&self, spent: Configured) -> Result<Configured, NotReady> {
        drop(spent);
        self.fresh().await
    }

    /// A new instance, configured. The caller must hold no other one.
    pub(super) async fn fresh(&self) -> Result<Configured, NotReady> {
        // Boxed, to keep the future of a run that finds an idle instance small.
        Box::pin(self.configured()).await?.map_err(|problems| {
            let first = problems.first().map_or_else(String::new, |one| {
                format!("{}: {}", one.pointer, one.message)
            });
            let detail = format!("the plugin rejected its configuration: {first}");
            NotReady::Failed(Failure::new("plugin_refuses_configuration", detail))
        })
    }

    /// A new instance, or the plugin's objections to its configuration.
    pub(super) async fn configured(&self) -> Result<Result<Configured, Vec<Problem>>, NotReady> {
        let Self {
            shared, version, ..
        } = self;
        let key = ComponentKey::of(version);
        let compiled = shared.compiler.load(&key, version.bytes).await;
        let compiled = compiled.map_err(|error| {
            NotReady::Now(match error {
                CompileError::Overloaded => PlanError::Overloaded,
                CompileError::Invalid(why) | CompileError::Unavailable(why) => {
                    PlanError::Unavailable(format!("{}: {why}", self.plugin))
                }
            })
        })?;

        let lookups = shared.lookups.of_stage(self.tenant.account, &self.lookups);
        let lookups = lookups.await.map_err(NotReady::Now)?;

        let claim = self.claim();
        let _turn = self.turn_to_start(claim).await?;
        let bytes = self.memory_bytes.load(Ordering::Relaxed);
        let instance = shared.instance(&compiled, &self.log, self.tenant, bytes, claim);
        let instance = instance.await?;
        let mut instance = instance.ok_or_else(|| NotReady::Now(self.memory_spent()))?;

        instance.set_lookups(lookups);
        let setup = Setup {
            config: &self.config,
            destinations: &self.destinations,
        };
        let startup = instance.cost();
        let mut configured = Configured::new(instance, setup).await?;
        if let Ok(instance) = &mut configured {
            match &self.meter {
                Some(meter) => meter.started(startup, instance.cost()),
                None => instance.stop_timing(),
            }
        }
        Ok(configured)
    }

    /// Waits for a turn to start. Additional runs skip this, since they may wait long for memory.
    async fn turn_to_start(&self, claim: Claim) -> Result<Option<Turn>, NotReady> {
        if matches!(claim, Claim::Further) {
            return Ok(None);
        }
        let wait_max = self.shared.sandbox.limits.memory_wait_max;
        let turn = tokio::time::timeout(wait_max, self.shared.start_turns.take(self.tenant)).await;
        turn.map(Some)
            .map_err(|_| NotReady::Now(PlanError::Overloaded))
    }

    /// Whether the budget stopped an attempt, which then continues with a larger reservation.
    pub(super) fn restarts<T>(&self, attempt: &Result<T, NotReady>, restarts: &mut u32) -> bool {
        let Err(NotReady::Starved(bytes)) = attempt else {
            return false;
        };
        let bytes = (2 * bytes).min(self.shared.sandbox.limits.memory_bytes_max);
        self.memory_bytes.fetch_max(bytes, Ordering::Relaxed);
        *restarts += 1;
        *restarts <= RESTARTS_MAX
    }

    /// The failure of the plugin.
    ///
    /// # Errors
    /// [`PlanError`] when the node is at fault.
    pub(super) fn failure(&self, not_ready: NotReady) -> Result<Failure, PlanError> {
        match not_ready {
            NotReady::Failed(failure) => Ok(failure),
            NotReady::Now(error) => Err(error),
            NotReady::Starved(_) => Err(self.memory_spent()),
        }
    }

    fn memory_spent(&self) -> PlanError {
        PlanError::MemorySpent(self.plugin.clone())
    }

    fn claim(&self) -> Claim {
        let runs = self.shared.sandbox.limits.binding_runs_max - self.turns.available_permits();
        if runs > 1 {
            Claim::Further
        } else {
            Claim::First
        }
    }
}
