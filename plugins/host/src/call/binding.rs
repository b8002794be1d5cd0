//! [`Binding`]: a plugin version with a configuration, as one subscription uses it.

mod calls;
mod first_call;
mod instances;
mod stateful;
mod withheld;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use millrace_lane::Tenant;
use millrace_model::PluginVersion;
use millrace_model::config::lookup::Pins;
use millrace_model::config::plugin::Wishes;
use millrace_model::event::Event;
use millrace_model::observe::plugin_log::Level;
use millrace_model::router::PlanError;
use millrace_model::time::Timestamp;
use tokio::sync::{Semaphore, SemaphorePermit};

pub(crate) use self::stateful::StateAt;
use crate::call::batching::Batching;
use crate::call::isolation::Isolation;
use crate::call::meter::Meter;
use crate::call::plan_budget::PlanBudget;
use crate::call::setups::Setups;
use crate::call::shared::Shared;
use crate::observe::fuel_account::FuelAccount;
use crate::observe::log_writer::LogWriter;
use crate::observe::owner::Purpose;
use crate::observe::stats::Stats;
use crate::runtime::contract::Problem;
use crate::runtime::failure::{CallError, Failure};
use crate::runtime::idle::BindingKey;
use crate::runtime::instance::Decision;

/// The result of a plugin for one event.
#[derive(Clone)]
pub(crate) struct PluginResult {
    /// A decision, or why the plugin failed on it.
    pub(crate) result: Result<Decision, Failure>,
    /// Its share of the instructions that the call used.
    pub(crate) fuel: u64,
    /// The event's share of the call's duration, including waits. Zero if the call failed.
    pub(crate) time: Duration,
    /// The same without waiting.
    pub(crate) ran: Duration,
    /// The index of the last stage that got the event: the one that failed on it or dropped it, if
    /// one did.
    pub(crate) stage: usize,
    /// Whether the version's own filter does not take the event.
    pub(crate) is_filtered: bool,
}

impl PluginResult {
    /// A verdict that used no fuel and no time.
    pub(crate) fn of(result: Result<Decision, Failure>) -> Self {
        Self {
            result,
            fuel: 0,
            time: Duration::ZERO,
            ran: Duration::ZERO,
            stage: 0,
            is_filtered: false,
        }
    }
}

/// A configured plugin. It limits its running and waiting calls, so a plugin that never returns
/// blocks no other binding.
pub(crate) struct Binding {
    pub(crate) shared: Arc<Shared>,
    key: BindingKey,
    version: Arc<PluginVersion>,
    /// `name@version`.
    pub(crate) plugin: String,
    log: Arc<LogWriter>,
    config: String,
    lookups: Pins,
    destinations: Vec<String>,
    /// Calls that may run.
    turns: Semaphore,
    /// Calls that may run or wait.
    places: Semaphore,
    stats: Arc<Stats>,
    /// Whether a result was seen to depend on other events, because the plugin draws random numbers
    /// or keeps state. Each event then gets its own call.
    is_impure: AtomicBool,
    /// Whether the plugin is impure because it keeps state between events. Each event gets a new
    /// instance then.
    remembers: AtomicBool,
    /// The batch size with which a run begins.
    batch_events: AtomicUsize,
    /// Runs so far.
    runs: AtomicU64,
    /// The fuel account of the subscription.
    account: Arc<FuelAccount>,
    /// The tenant whose share of the slow lane and of the memory budget it uses.
    pub(crate) tenant: Tenant,
    /// The bytes of memory that a new instance reserves, based on what earlier ones needed.
    memory_bytes: AtomicUsize,
    /// Whether a run waits for fuel. Only the first stage of a pipeline does: a later one that gave
    /// up would waste the work of those before it, on every attempt.
    pub(crate) waits_for_fuel: bool,
    /// Grants first calls the allowance for setup.
    pub(crate) setups: Arc<Setups>,
    /// Measures the calls of a test run.
    pub(crate) meter: Option<Meter>,
}

/// Why a binding has no instance to run.
enum NotReady {
    /// The plugin is at fault: its events get this failure.
    Failed(Failure),
    /// The node is at fault: no plan can be made now.
    Now(PlanError),
    /// The memory budget stopped an instance that needed this many bytes.
    Starved(usize),
}

impl Binding {
    /// A binding that loads its component when it is first used.
    pub(crate) fn new(
        shared: &Arc<Shared>,
        version: Arc<PluginVersion>,
        config: String,
        lookups: Pins,
        destinations: Vec<String>,
        purpose: Purpose,
    ) -> Self {
        let limits = &shared.sandbox.limits;
        let plugin = format!("{}@{}", version.name, version.version);
        let owner = purpose.owner();
        let stats = match owner {
            Some(owner) => shared.stats.of(&plugin, owner),
            None => Arc::default(),
        };

        let account = owner.map(|owner| Arc::clone(&owner.account));
        let account = account.unwrap_or_else(|| Arc::new(FuelAccount::new(None)));
        // The plugins of a subscription share its fuel account.
        let tenant = Tenant::of(&version.name, Arc::as_ptr(&account).addr() as u64);

        // A plan or a backtest must not use up the allowance of live events.
        let setups = match owner {
            Some(_) => shared.setups.of(&plugin, &config),
            None => Arc::default(),
        };

        let withholds = withheld::applies(&version, owner);
        let mut log = LogWriter::new(
            &shared.sandbox.log,
            plugin.clone(),
            purpose,
            Arc::clone(&stats),
        );
        log.withholds = withholds;

        Self {
            key: BindingKey {
                account: tenant.account,
                number: shared.number(),
            },
            log: Arc::new(log),
            turns: Semaphore::new(limits.binding_runs_max),
            places: Semaphore::new(limits.binding_runs_max + limits.binding_waiting_max),
            stats,
            is_impure: AtomicBool::new(false),
            remembers: AtomicBool::new(false),
            batch_events: AtomicUsize::new(limits.batch_events_max),
            runs: AtomicU64::new(0),
            account,
            tenant,
            memory_bytes: AtomicUsize::new(0),
            waits_for_fuel: true,
            setups,
            meter: None,
            shared: Arc::clone(shared),
            plugin,
            version,
            config,
            lookups,
            destinations,
        }
    }

    /// Runs the plugin on all events in calls of bounded size, and returns one verdict for each. A
    /// call that fails as a whole is repeated in parts, so that a bad event fails alone. A verdict
    /// that does not fit into `budget` becomes [`Decision::OverBudget`].
    ///
    /// # Errors
    /// [`PlanError`] when no turn, instance or component is available.
    pub(crate) async fn run(
        &self,
        events: &[&Event],
        accepted_at: Timestamp,
        budget: &PlanBudget<'_>,
    ) -> Result<Vec<PluginResult>, PlanError> {
        let _place = self
            .places
            .try_acquire()
            .map_err(|_| PlanError::Overloaded)?;
        let mut turn = Some(self.turn().await?);
        self.wait_for_fuel().await?;

        let mut verdicts = Vec::with_capacity(events.len());
        let mut restarts = 0;
        let result = loop {
            let attempt = self.run_in_turn(&mut turn, events, accepted_at, budget, &mut verdicts);
            let attempt = attempt.await;
            if !self.restarts(&attempt, &mut restarts) {
                break attempt;
            }
        };
        if let Err(not_ready) = result {
            // The plugin cannot be started: all remaining events get this failure.
            let failure = self.failure(not_ready)?;
            let remaining = events.len() - verdicts.len();
            fail_all(budget, remaining, &failure, 0, &mut verdicts)?;
        }

        self.try_again(events, accepted_at, budget, &mut verdicts)
            .await?;
        assert_eq!(verdicts.len(), events.len(), "one verdict for each event");
        self.count(&verdicts);
        Ok(verdicts)
    }

    /// Decides the events that have no verdict yet, batch by batch.
    async fn run_in_turn<'b>(
        &'b self,
        turn: &mut Option<SemaphorePermit<'b>>,
        events: &[&Event],
        accepted_at: Timestamp,
        budget: &PlanBudget<'_>,
        verdicts: &mut Vec<PluginResult>,
    ) -> Result<(), NotReady> {
        let mut batching = Batching::new(&self.shared.sandbox.limits, &self.batch_events);
        let mut instance = self.instance().await?;
        while verdicts.len() < events.len() {
            let rest = &events[verdicts.len()..];
            let was_fresh = instance.is_fresh();
            let expects_setup = was_fresh && batching.isolates() && self.setups.proven().is_some();
            let count = if self.is_impure() || expects_setup {
                1
            } else {
                batching.count(rest, instance.wants_body())
            };
            let result = self.call(&mut instance, &rest[..count], accepted_at);
            let result = result.await?;

            // The plugin drew random numbers, which must be seeded for each event: start over with
            // one event in each call.
            if instance.drew_unseeded() {
                self.is_impure.store(true, Ordering::Relaxed);
                instance = self.renew(instance).await?;
                continue;
            }

            // Batching weighs a call against its limits, which grow with its events.
            let ran = instance.ran() / instance.units();
            let fuel = instance.fuel();
            let units = u64::from(instance.units());
            let is_reusable = result.is_ok() && !self.keeps_state() && !instance.retains_random();
            let reusable = is_reusable.then_some(instance);

            let mut is_set_up = false;
            let result = match result {
                Err(failure) if count == 1 && was_fresh && failure.is_timeout() => {
                    let again = self.repeat_first_call(turn, rest[0], accepted_at, failure);
                    let again = Box::pin(again).await?;
                    is_set_up = again.is_ok();
                    if let Err(failure) = &again {
                        self.log_timeout(rest[0], failure);
                    }
                    again.map(|verdict| vec![verdict])
                }
                result => result,
            };

            match result {
                Ok(results) => {
                    batching.succeeded(count, ran, fuel / units);
                    for verdict in results {
                        verdicts.push(kept(budget, verdict).map_err(NotReady::Now)?);
                    }
                }
                // State from earlier batches may have caused the failure: repeat the call in a
                // fresh instance.
                Err(_) if count == 1 && !was_fresh => {}
                Err(failure) => {
                    if !batching.splits(count, ran) {
                        let failure = if count > 1 { failure.shared() } else { failure };
                        let fuel = fuel / count as u64;
                        fail_all(budget, count, &failure, fuel, verdicts).map_err(NotReady::Now)?;
                    }
                }
            }

            instance = match reusable {
                Some(instance) => instance,
                None if verdicts.len() == events.len() => return Ok(()),
                None if is_set_up => self.instance().await?,
                None => self.fresh().await?,
            };
        }

        self.release(instance);
        Ok(())
    }

    /// Retries each event for which the plugin asked for a retry: once, alone, in a new instance.
    /// The second result is final. A third attempt or a pause would change nothing, since the
    /// plugin's clock always shows `accepted_at`.
    async fn try_again(
        &self,
        events: &[&Event],
        accepted_at: Timestamp,
        budget: &PlanBudget<'_>,
        verdicts: &mut [PluginResult],
    ) -> Result<(), PlanError> {
        let mut isolation = Isolation::new(self.shared.sandbox.limits.isolation_time_max);
        let mut restarts = 0;
        for (event, verdict) in events.iter().zip(verdicts) {
            let may_succeed = matches!(&verdict.result, Err(failure) if failure.may_succeed);
            if !may_succeed || !isolation.goes_on() {
                continue;
            }
            let again = loop {
                let attempt = self.call_alone(event, accepted_at, &mut isolation).await;
                if !self.restarts(&attempt, &mut restarts) {
                    break attempt;
                }
            };
            match again {
                Ok(Ok(mut results)) => *verdict = kept(budget, results.swap_remove(0))?,
                Ok(Err(failure)) => verdict.result = Err(failure),
                // If the plugin cannot be started, its first result stands.
                Err(not_ready) => return self.failure(not_ready).map(drop),
            }
        }
        Ok(())
    }

    async fn call_alone(
        &self,
        event: &Event,
        accepted_at: Timestamp,
        isolation: &mut Isolation,
    ) -> Result<Result<Vec<PluginResult>, Failure>, NotReady> {
        let mut instance = self.fresh().await?;
        // The event has ended once, so it is in no endless loop.
        if let Some(extra) = self.setups.proven() {
            instance.allow_setup(extra);
        }
        let result = self.call(&mut instance, &[event], accepted_at).await?;
        self.stats.tried_again();
        isolation.spend(instance.ran());
        Ok(result)
    }

    /// Instantiates and configures once, as a run would.
    ///
    /// # Errors
    /// The outer one as [`Binding::run`]; the inner ones are the plugin's: problems, or a failure.
    pub(crate) async fn try_out(
        &self,
    ) -> Result<Result<Result<Wishes, Vec<Problem>>, Failure>, PlanError> {
        let _place = self
            .places
            .try_acquire()
            .map_err(|_| PlanError::Overloaded)?;
        let _turn = self.turn().await?;
        let mut restarts = 0;
        loop {
            match self.configured().await {
                attempt if self.restarts(&attempt, &mut restarts) => {}
                Ok(result) => return Ok(Ok(result.map(|configured| configured.wishes()))),
                Err(not_ready) => return self.failure(not_ready).map(Err),
            }
        }
    }

    /// Waits until the subscription is within its fuel limit.
    async fn wait_for_fuel(&self) -> Result<(), PlanError> {
        let waits = self.waits_for_fuel && !self.account.has_cursor;
        let wait_max = self.shared.sandbox.limits.binding_wait_max;
        if waits && !self.account.settle(wait_max).await {
            return Err(PlanError::FuelSpent(self.plugin.clone()));
        }
        Ok(())
    }

    /// The counters of this plugin version for its subscription.
    pub(crate) fn stats(&self) -> &Stats {
        &self.stats
    }

    /// Whether the plugin was seen to keep state between events.
    pub(crate) fn keeps_state(&self) -> bool {
        self.remembers.load(Ordering::Relaxed)
    }

    /// Whether each event is decided alone.
    fn is_impure(&self) -> bool {
        self.is_impure.load(Ordering::Relaxed)
    }

    /// The zero-based number of the next run.
    pub(crate) fn next_run(&self) -> u64 {
        self.runs.fetch_add(1, Ordering::Relaxed)
    }

    /// Undoes [`Self::next_run`].
    pub(crate) fn repeat_run(&self) {
        self.runs.fetch_sub(1, Ordering::Relaxed);
    }

    /// A copy of the binding with separate instances, no metrics and no log.
    pub(crate) fn silent_copy(&self) -> Self {
        let mut copy = Self::new(
            &self.shared,
            Arc::clone(&self.version),
            self.config.clone(),
            self.lookups.clone(),
            self.destinations.clone(),
            Purpose::Looking(None),
        );
        copy.setups = Arc::clone(&self.setups);
        copy
    }

    /// Gives each event a new instance from now on, because `event` had a different result alone.
    pub(crate) fn note_impurity(&self, event: &str) {
        self.is_impure.store(true, Ordering::Relaxed);
        self.remembers.store(true, Ordering::Relaxed);
        self.shared.idle.forget(self.key);
        self.stats.found_impure();
        let line = format!(
            "the result for event {event} depends on other events: from now on each event \
             gets a new instance, which is slower and may change results; a plugin must not keep \
             state between events"
        );
        self.log.write(vec![(Level::Warn, line)], 0, &[]);
    }

    async fn turn(&self) -> Result<SemaphorePermit<'_>, PlanError> {
        if let Ok(turn) = self.turns.try_acquire() {
            return Ok(turn);
        }
        let waiting = tokio::time::timeout(
            self.shared.sandbox.limits.binding_wait_max,
            self.turns.acquire(),
        );
        waiting
            .await
            .ok()
            .and_then(Result::ok)
            .ok_or(PlanError::Overloaded)
    }

    fn count(&self, verdicts: &[PluginResult]) {
        let keeps_state = self.keeps_state();
        for verdict in verdicts {
            match &verdict.result {
                Err(failure) => self.stats.failed(&failure.code),
                // The result is used, but a new instance may change it: raise `plugin-fails`.
                Ok(_) if keeps_state => self.stats.failed("impure_plugin"),
                Ok(_) => {}
            }
        }
    }
}

/// Charges the verdict to `budget`, or makes it [`Decision::OverBudget`] if it does not fit.
pub(crate) fn kept(
    budget: &PlanBudget<'_>,
    verdict: PluginResult,
) -> Result<PluginResult, PlanError> {
    let result = verdict.result.as_ref();
    let bytes = result.map_or_else(Failure::bytes, Decision::bytes);
    if budget.take(size_of::<PluginResult>() + bytes)? {
        return Ok(verdict);
    }
    Ok(PluginResult {
        result: Ok(Decision::OverBudget),
        ..verdict
    })
}

/// Gives each of `count` events the same failure, with the fuel of one event.
fn fail_all(
    budget: &PlanBudget<'_>,
    count: usize,
    failure: &Failure,
    fuel: u64,
    verdicts: &mut Vec<PluginResult>,
) -> Result<(), PlanError> {
    for _ in 0..count {
        let failed = PluginResult::of(Err(failure.clone()));
        verdicts.push(kept(budget, PluginResult { fuel, ..failed })?);
    }
    Ok(())
}

impl Drop for Binding {
    fn drop(&mut self) {
        self.shared.idle.forget(self.key);
    }
}

impl From<CallError> for NotReady {
    fn from(error: CallError) -> Self {
        match error {
            CallError::Failed(failure) => Self::Failed(failure),
            CallError::Busy => Self::Now(PlanError::Overloaded),
            CallError::Starved(bytes) => Self::Starved(bytes),
        }
    }
}
