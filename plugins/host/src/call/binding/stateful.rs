//! Runs stateful plugins, one event at a time.

use std::sync::Arc;
use std::time::Duration;

use millrace_model::config::plugin::World;
use millrace_model::event::Event;
use millrace_model::limit::{STATE_GET_KEYS_MAX, STATE_MIGRATED_BYTES_MAX};
use millrace_model::messaging::memory::PluginStateAccess;
use millrace_model::messaging::state::Entry;
use millrace_model::messaging::timer;
use millrace_model::router::{Migrated, PlanError};
use millrace_model::time::Timestamp;

use super::{Binding, NotReady, PluginResult, kept};
use crate::call::plan_budget::PlanBudget;
use crate::call::setups::{self, Grant};
use crate::runtime::allowance::Allowance;
use crate::runtime::configured::Configured;
use crate::runtime::failure::{CallError, Failure};
use crate::runtime::instance::{Decision, writes_bytes};

/// One step of a migration ends once its writes have this many bytes.
const MIGRATED_BYTES_MAX: usize = 4 << 20;

/// It also ends once its successful calls have run for this long.
const MIGRATING_TIME_MAX: Duration = Duration::from_millis(500);

/// The state that a stateful call uses, and the time at which it sees that state.
#[derive(Clone, Copy)]
pub(crate) struct StateAt<'s> {
    pub(crate) memory: &'s Arc<dyn PluginStateAccess>,
    pub(crate) at: Timestamp,
    /// Whether the events are those of the subscription's timers.
    pub(crate) are_timers: bool,
}

impl<'s> StateAt<'s> {
    pub(crate) fn new(memory: &'s Arc<dyn PluginStateAccess>, at: Timestamp) -> Self {
        Self {
            memory,
            at,
            are_timers: false,
        }
    }

    pub(crate) fn for_timers(self, are_timers: bool) -> Self {
        Self { are_timers, ..self }
    }
}

impl Binding {
    /// Whether the plugin is of the world `stateful`.
    pub(crate) fn is_stateful(&self) -> bool {
        self.version.description.world == World::Stateful
    }

    /// Whether the plugin imports the interface `timers`.
    pub(crate) fn has_timers(&self) -> bool {
        self.version.description.has_timers()
    }

    /// Runs a stateful plugin up to the first event on which it fails. Later events get
    /// [`Decision::OverBudget`], since the state that they must see is not yet decided.
    ///
    /// # Errors
    /// As [`Binding::run`], and when the state has changed meanwhile.
    pub(crate) async fn handle(
        &self,
        events: &[&Event],
        state: StateAt<'_>,
        budget: &PlanBudget<'_>,
    ) -> Result<Vec<PluginResult>, PlanError> {
        let place = self.places.try_acquire();
        let _place = place.map_err(|_| PlanError::Overloaded)?;
        let _turn = self.turn().await?;
        self.wait_for_fuel().await?;
        let mut verdicts = Vec::with_capacity(events.len());
        let mut restarts = 0;
        let handled = loop {
            let rest = &events[verdicts.len()..];
            let attempt = self.handle_in_turn(rest, state, budget, &mut verdicts);
            let attempt = attempt.await;
            if !self.restarts(&attempt, &mut restarts) {
                break attempt;
            }
        };
        if let Err(not_ready) = handled {
            verdicts.push(PluginResult::of(Err(self.failure(not_ready)?)));
        }
        verdicts.resize_with(events.len(), PluginResult::over_budget);
        self.count(&verdicts);
        Ok(verdicts)
    }

    async fn handle_in_turn(
        &self,
        events: &[&Event],
        state: StateAt<'_>,
        budget: &PlanBudget<'_>,
        verdicts: &mut Vec<PluginResult>,
    ) -> Result<(), NotReady> {
        let mut instance = self.instance().await?;
        for event in events {
            let verdict;
            (verdict, instance) = self.handle_one(instance, event, state).await?;
            let verdict = kept(budget, verdict).map_err(NotReady::Now)?;
            let goes_on = matches!(verdict.result, Ok(Decision::Handled(..)));
            verdicts.push(verdict);
            if !goes_on {
                return Ok(());
            }
        }
        instance.lend(None);
        self.release(instance);
        Ok(())
    }

    /// Runs one event on the state, and returns its verdict with the instance to use next. A
    /// failure in a used instance is retried in a new one, and a timeout there with an allowance
    /// for setup.
    async fn handle_one(
        &self,
        mut instance: Configured,
        event: &Event,
        state: StateAt<'_>,
    ) -> Result<(PluginResult, Configured), NotReady> {
        let StateAt { memory, at, .. } = state;
        let has_timers = self.has_timers();
        if has_timers && !state.are_timers && event.kind == timer::EVENT_TYPE {
            let detail = format!(
                "the plugin would mistake an event of the type {} for its own timer: give the \
                 event another type",
                timer::EVENT_TYPE
            );
            let failure = Failure::new("reserved_type", detail);
            return Ok((PluginResult::of(Err(failure)), instance));
        }

        if instance.retains_random() {
            instance = self.renew(instance).await?;
        }
        let mut grant: Option<Grant<'_>> = None;
        loop {
            let was_fresh = instance.is_fresh();
            instance.lend(Some(Arc::clone(memory)));
            if has_timers {
                instance.allow_timers(event);
            }

            memory.begin(at);
            let called = self.call_seeded(&mut instance, event, at).await?;
            let had_setup = grant.is_some();
            let had_whole_setup = grant.as_ref().is_some_and(Grant::is_whole);
            if let Some(grant) = grant.take() {
                grant.end(instance.used(), called.as_ref().err());
            }

            match called {
                Ok(mut verdict) => {
                    let result = &verdict.result;
                    if !was_fresh && matches!(result, Err(failure) if failure.may_succeed) {
                        self.stats.tried_again();
                        instance = self.renew(instance).await?;
                        continue;
                    }

                    let writes = memory.end(verdict.result.is_ok());
                    verdict.result = verdict.result.map(|decision| match decision {
                        Decision::Outputs(outputs) => Decision::Handled(outputs, writes),
                        other => other,
                    });
                    return Ok((verdict, instance));
                }
                // Data that earlier events left in the instance may be the cause.
                Err(_) if !was_fresh => instance = self.renew(instance).await?,
                Err(mut failure) => {
                    memory.end(false);
                    if failure.is_timeout() && !had_setup {
                        let granted = self.setups.grant(&self.shared.sandbox.limits).await;
                        grant = granted.map_err(NotReady::Now)?;
                        if let Some(grant) = &grant {
                            instance = self.renew(instance).await?;
                            instance.allow_setup(grant.extra);
                            continue;
                        }
                    }
                    if failure.is_timeout() && !had_whole_setup {
                        failure = setups::lacking(failure);
                    }
                    self.log_timeout(event, &failure);
                    return Ok((PluginResult::of(Err(failure)), instance));
                }
            }
        }
    }
}

impl Binding {
    /// Lets the plugin build its state from `old`, the state of another version. Stops early at the
    /// limits of a step. The inner error is the plugin's failure.
    ///
    /// # Errors
    /// As [`Binding::handle`].
    pub(crate) async fn migrate(
        &self,
        old: &[Entry],
        state: StateAt<'_>,
    ) -> Result<Result<Migrated, Failure>, PlanError> {
        let place = self.places.try_acquire();
        let _place = place.map_err(|_| PlanError::Overloaded)?;
        let _turn = self.turn().await?;

        let mut migrated = Migrated::default();
        let mut restarts = 0;
        loop {
            match self.migrate_in_turn(old, state, &mut migrated).await {
                attempt if self.restarts(&attempt, &mut restarts) => {}
                Ok(()) => return Ok(Ok(migrated)),
                Err(not_ready) => {
                    let failure = self.failure(not_ready)?;
                    self.stats.failed(&failure.code);
                    return Ok(Err(failure));
                }
            }
        }
    }

    async fn migrate_in_turn(
        &self,
        old: &[Entry],
        state: StateAt<'_>,
        migrated: &mut Migrated,
    ) -> Result<(), NotReady> {
        if old.is_empty() {
            return Ok(());
        }

        let StateAt { memory, at, .. } = state;
        let mut instance = self.migrating_instance(memory).await?;

        let mut part_keys_max = STATE_GET_KEYS_MAX;
        let mut ran = Duration::ZERO;
        while migrated.keys < old.len() && writes_bytes(&migrated.writes) < MIGRATED_BYTES_MAX {
            let part = first_part(&old[migrated.keys..], part_keys_max);
            memory.begin(at);
            let result = instance.migrate(part, at).await;
            let has_succeeded = matches!(result, Ok(Ok(())));
            migrated.writes.extend(memory.end(has_succeeded).values);

            if part.len() > 1 && matches!(result, Err(CallError::Failed(_))) {
                // The limits of a call may be too tight for these keys together.
                part_keys_max = part.len() / 2;
                drop(instance);
                instance = self.migrating_instance(memory).await?;
                continue;
            }

            result?.map_err(NotReady::Failed)?;
            migrated.keys += part.len();
            ran += instance.ran();
            if ran >= MIGRATING_TIME_MAX {
                break;
            }
        }
        Ok(())
    }

    /// A new instance with access to the state. A failed migration is not repeated for each event,
    /// so its first call can always have the allowance for setup.
    async fn migrating_instance(
        &self,
        memory: &Arc<dyn PluginStateAccess>,
    ) -> Result<Configured, NotReady> {
        let mut instance = self.fresh().await?;
        instance.lend(Some(Arc::clone(memory)));
        instance.allow_setup(Allowance::of_setup(&self.shared.sandbox.limits));
        Ok(instance)
    }
}

impl PluginResult {
    /// The verdict of a version in which a timer of the other version does not fire.
    pub(crate) fn not_fired() -> Self {
        Self::of(Ok(Decision::Outputs(Vec::new())))
    }

    /// The verdict of a version whose filter does not take the event.
    pub(crate) fn filtered() -> Self {
        Self {
            is_filtered: true,
            ..Self::of(Ok(Decision::Keep(false)))
        }
    }

    /// The verdict for an event that the plugin has not handled yet.
    pub(crate) fn over_budget() -> Self {
        Self::of(Ok(Decision::OverBudget))
    }
}

/// The entries for one call: at least one, and at most `most`.
fn first_part(old: &[Entry], most: usize) -> &[Entry] {
    let mut bytes = 0;
    let fits = |(key, value): &&Entry| {
        bytes += key.len() + value.bytes.len();
        bytes <= STATE_MIGRATED_BYTES_MAX
    };
    let count = old.iter().take(most).take_while(fits).count();
    &old[..count.max(1)]
}
