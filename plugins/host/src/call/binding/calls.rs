//! Makes one call of a plugin, and accounts for it.

use std::time::Instant;

use millrace_model::event::Event;
use millrace_model::time::Timestamp;

use super::{Binding, NotReady, PluginResult};
use crate::call::meter::Reading;
use crate::runtime::allowance::Allowance;
use crate::runtime::configured::Configured;
use crate::runtime::failure::{CallError, Failure};

impl Binding {
    /// Makes one call. The inner error is the plugin's failure, which leaves the instance unusable.
    pub(super) async fn call(
        &self,
        instance: &mut Configured,
        events: &[&Event],
        accepted_at: Timestamp,
    ) -> Result<Result<Vec<PluginResult>, Failure>, NotReady> {
        let draws = self.is_impure();
        self.call_as(instance, events, accepted_at, draws).await
    }

    /// Makes a call with one event, from which the plugin's random numbers are derived.
    pub(super) async fn call_seeded(
        &self,
        instance: &mut Configured,
        event: &Event,
        accepted_at: Timestamp,
    ) -> Result<Result<PluginResult, Failure>, NotReady> {
        let result = self.call_as(instance, &[event], accepted_at, true).await?;
        Ok(result.map(|mut verdicts| verdicts.swap_remove(0)))
    }

    async fn call_as(
        &self,
        instance: &mut Configured,
        events: &[&Event],
        accepted_at: Timestamp,
        draws: bool,
    ) -> Result<Result<Vec<PluginResult>, Failure>, NotReady> {
        if self.account.is_heavy() {
            instance.begin_slowly(self.shared.sandbox.slow_place(self.tenant).await);
        }

        let began = Instant::now();
        let is_first = instance.is_fresh();
        let result = instance.run(events, accepted_at, draws).await;
        let time = began.elapsed();

        // What exceeds the limits of a call is setup, which is not charged in any phase.
        let limits = Allowance::of_call(&self.shared.sandbox.limits, instance.units());
        let Allowance { time: ran, fuel } = instance.used().at_most(limits);
        self.stats.ran(events.len(), instance.units(), time, fuel);
        self.account.charge(fuel);
        if let Some(meter) = &self.meter {
            let cost = instance.cost();
            meter.called(Reading { cost, is_first });
        }

        match result {
            Ok(results) => {
                let count = u32::try_from(events.len()).unwrap_or(u32::MAX);
                let verdicts = results.into_iter().map(|result| PluginResult {
                    fuel: fuel / u64::from(count),
                    time: time / count,
                    ran: ran / count,
                    ..PluginResult::of(result)
                });
                Ok(Ok(verdicts.collect()))
            }
            Err(CallError::Failed(failure)) => {
                if failure.is_out_of_memory() && !is_first {
                    self.note_growth(instance, "ran out of memory");
                }
                Ok(Err(failure))
            }
            Err(error) => Err(error.into()),
        }
    }
}
