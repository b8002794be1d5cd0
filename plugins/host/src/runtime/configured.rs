//! [`Configured`]: an instance with its configuration, ready for batches.

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use millrace_model::config::plugin::Wishes;
use millrace_model::event::{Data, Event};
use millrace_model::messaging::memory::PluginStateAccess;
use millrace_model::messaging::state::{Entry, Value};
use millrace_model::rollout::trial::CallCost;
use millrace_model::time::Timestamp;

use crate::runtime::allowance::Allowance;
use crate::runtime::contract;
use crate::runtime::failure::{CallError, Failure};
use crate::runtime::instance::{Decision, Instance};
use crate::runtime::memory_budget::Claim;
use crate::runtime::slow_lane::Permit;

/// Most attributes that an instance may request.
const WISHES_MAX: usize = 64;

/// An instance that accepted its configuration, with the parts of each event that it requested.
pub(crate) struct Configured {
    instance: Instance,
    wishes: contract::Wishes,
}

impl Configured {
    /// Configures an instance. The inner error is the plugin's rejection.
    ///
    /// # Errors
    /// [`CallError`] when the plugin fails, or requests invalid or too many attributes.
    pub(crate) async fn new(
        mut instance: Instance,
        setup: contract::Setup<'_>,
    ) -> Result<Result<Self, Vec<contract::Problem>>, CallError> {
        let wishes = match instance.configure(setup).await? {
            Ok(wishes) => wishes,
            Err(problems) => return Ok(Err(problems)),
        };
        let known = wishes.attributes.iter().all(|name| is_attribute(name));
        if wishes.attributes.len() > WISHES_MAX || !known {
            let detail = format!(
                "wishes may list at most {WISHES_MAX} attributes, with names of lower-case \
                 letters and digits"
            );
            return Err(CallError::Failed(Failure::contract(detail)));
        }
        Ok(Ok(Self { instance, wishes }))
    }

    /// The parts of each event that the plugin reads.
    pub(crate) fn wishes(&self) -> Wishes {
        Wishes {
            attributes: self.wishes.attributes.clone(),
            data: self.wishes.body,
        }
    }

    /// Whether the plugin reads the data.
    pub(crate) fn wants_body(&self) -> bool {
        self.wishes.body
    }

    /// Whether it has not run a batch yet.
    pub(crate) fn is_fresh(&self) -> bool {
        self.instance.is_fresh()
    }

    /// Running time of the last call, excluding waits.
    pub(crate) fn ran(&self) -> Duration {
        self.instance.ran()
    }

    /// Instructions that the last call used.
    pub(crate) fn fuel(&self) -> u64 {
        self.instance.fuel()
    }

    /// The time and the fuel that the last call used.
    pub(crate) fn used(&self) -> Allowance {
        Allowance {
            time: self.ran(),
            fuel: self.fuel(),
        }
    }

    /// Returns the resource usage and limits of the last call.
    pub(crate) fn cost(&self) -> CallCost {
        self.instance.cost()
    }

    /// Stops measuring the exact time of calls, which only [`Self::cost`] needs.
    pub(crate) fn stop_timing(&mut self) {
        self.instance.stop_timing();
    }

    /// Adds `extra` to the limits of the next call.
    pub(crate) fn allow_setup(&mut self, extra: Allowance) {
        self.instance.allow_setup(extra);
    }

    /// The factor by which the last call's time and fuel limits were multiplied.
    pub(crate) fn units(&self) -> u32 {
        self.instance.units()
    }

    /// Gives the plugin access to its state; `None` takes the access away.
    pub(crate) fn lend(&mut self, memory: Option<Arc<dyn PluginStateAccess>>) {
        self.instance.lend(memory);
    }

    /// Lets the plugin set timers for `event`, until the next [`Self::lend`].
    pub(crate) fn allow_timers(&mut self, event: &Event) {
        self.instance.allow_timers(event);
    }

    /// Starts the next call in the slow lane.
    pub(crate) fn begin_slowly(&mut self, place: Permit) {
        self.instance.begin_slowly(place);
    }

    /// Bytes of linear memory.
    pub(crate) fn memory_bytes(&self) -> usize {
        self.instance.memory_bytes()
    }

    /// Whether it has been idle before.
    pub(crate) fn is_reused(&self) -> bool {
        self.instance.is_reused()
    }

    /// Counts its memory as idle, and returns the bytes that it then holds of the budget.
    pub(crate) fn suspend(&mut self) -> usize {
        self.instance.suspend()
    }

    /// Resumes an idle instance, or drops it if the memory budget does not allow that.
    pub(crate) fn resume(mut self, claim: Claim) -> Option<Self> {
        self.instance.resume(claim).then_some(self)
    }

    /// The number of calls with events so far.
    pub(crate) fn batches(&self) -> u32 {
        self.instance.batches()
    }

    /// Returns the growth of linear memory since the instance was first idle, in bytes.
    pub(crate) fn growth_bytes(&self) -> usize {
        self.instance.growth_bytes()
    }

    /// Whether the plugin may have seeded a generator with the random numbers of an event.
    pub(crate) fn retains_random(&self) -> bool {
        self.instance.retains_random()
    }

    /// Whether the plugin drew random numbers in the last call that no event had seeded.
    pub(crate) fn drew_unseeded(&self) -> bool {
        self.instance.drew_unseeded()
    }

    /// Passes the state of another version, as of `at`, to the plugin. The inner error is the
    /// plugin's rejection.
    ///
    /// # Errors
    /// [`CallError`] when the call fails.
    pub(crate) async fn migrate(
        &mut self,
        old: &[Entry],
        at: Timestamp,
    ) -> Result<Result<(), Failure>, CallError> {
        let handed = old.iter().map(|(key, value)| contract::OldEntry {
            key,
            value: &value.bytes,
            ttl_ms: ttl_ms(value, at),
        });
        let handed: Vec<_> = handed.collect();
        self.instance.prepare(at, None);
        let result = self.instance.migrate(&handed).await;
        self.instance.write_lines(&[]);
        result
    }

    /// Runs the plugin on the requested parts of each event, with three allocations per batch. If
    /// the plugin `draws` random numbers, a batch of one event seeds them from that event.
    ///
    /// # Errors
    /// [`CallError`] when the call fails as a whole.
    pub(crate) async fn run(
        &mut self,
        events: &[&Event],
        accepted_at: Timestamp,
        draws: bool,
    ) -> Result<Vec<Result<Decision, Failure>>, CallError> {
        let names = &self.wishes.attributes;
        let values: Vec<Option<Cow<'_, str>>> = events
            .iter()
            .flat_map(|event| names.iter().map(|name| event.attribute(name)))
            .collect();
        let values: Vec<Option<&str>> = values.iter().map(Option::as_deref).collect();
        let bodies: Vec<Option<Bytes>> = if self.wishes.body {
            events.iter().map(|event| body(event)).collect()
        } else {
            Vec::new()
        };

        let handed = (0..events.len()).map(|at| contract::Event {
            attributes: &values[at * names.len()..(at + 1) * names.len()],
            accepted_at_ms: accepted_at.0,
            body: bodies.get(at).and_then(Option::as_deref),
        });
        let batch: Vec<contract::Event<'_>> = handed.collect();

        let seed_event = match events {
            [only] if draws => Some(*only),
            _ => None,
        };
        self.instance.prepare(accepted_at, seed_event);
        let result = self.instance.run(&batch).await;
        self.instance.write_lines(events);
        result
    }
}

/// Milliseconds until a value expires.
fn ttl_ms(value: &Value, at: Timestamp) -> Option<u64> {
    value.expires_at.map(|expires_at| expires_at.since(at))
}

fn body(event: &Event) -> Option<Bytes> {
    match &event.data {
        Data::None => None,
        data => Some(data.bytes()),
    }
}

fn is_attribute(name: &str) -> bool {
    (1..=64).contains(&name.len())
        && name
            .bytes()
            .all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit())
}
