//! [`Instance`]: one instance of a component, called within its limits.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use millrace_model::config::plugin::World;
use millrace_model::limit::plugin_call_units;
use millrace_model::messaging::memory::PluginStateAccess;
use millrace_model::messaging::state::{Write, Writes};
use millrace_model::rollout::trial::CallCost;
use millrace_model::{Event as CloudEvent, Timestamp};
use wasmtime::Store;
use wasmtime::component::{self, ComponentNamedList, Func, Lift, Lower};

use crate::observe::log_writer::LogWriter;
use crate::runtime::allowance::{Allowance, Phase};
use crate::runtime::clock::FIRST_SLICE_TICKS;
use crate::runtime::compiled::Compiled;
use crate::runtime::contract::{
    self, Change, Description, Event, MIGRATE, OldEntry, Output, Payload, Problem, Refusal, Setup,
    Wishes, entry,
};
use crate::runtime::failure::{CallError, FailedCall, Failure, problem};
use crate::runtime::footprint::Footprint;
use crate::runtime::guest::{Guest, PinnedLookup};
use crate::runtime::memory_budget::{Claim, Lease};
use crate::runtime::sandbox::Sandbox;
use crate::runtime::slow_lane::Permit;
use crate::runtime::stopwatch::Stopwatch;

/// A plugin's decision for one event.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Decision {
    /// Whether a filter keeps the event.
    Keep(bool),
    /// A router's destinations.
    To(Vec<String>),
    /// A transform's outputs; one if an admission changes the event.
    Outputs(Vec<Output>),
    /// An admission plugin's refusal, with its reason.
    Refuse(millrace_model::Problem),
    /// The outputs of a stateful plugin, with its state writes for the event.
    Handled(Vec<Output>, Writes),
    /// No decision is kept: it was too large, or a stateful plugin stopped before this event.
    OverBudget,
}

impl Decision {
    /// Approximate heap bytes that it holds.
    pub(crate) fn bytes(&self) -> usize {
        match self {
            Self::Keep(_) | Self::OverBudget => 0,
            Self::To(names) => texts(names),
            Self::Outputs(outputs) => outputs.iter().map(output_bytes).sum(),
            Self::Handled(outputs, writes) => {
                outputs.iter().map(output_bytes).sum::<usize>() + writes_bytes(writes.iter())
            }
            Self::Refuse(why) => why.pointer.len() + why.code.len() + why.detail.len(),
        }
    }

    /// Converts the result of an admission plugin. `Ok(None)` leaves the event unchanged.
    fn admission(returned: Result<Option<Change>, Refusal>) -> Self {
        match returned {
            Ok(None) => Self::Keep(true),
            Ok(Some(change)) => Self::Outputs(vec![Output {
                payload: change.payload,
                attributes: change.attributes,
                ..Output::same(Vec::new())
            }]),
            Err(why) => Self::Refuse(problem(why.pointer, &why.code, &why.detail)),
        }
    }
}

/// Approximate memory of state writes, in bytes.
pub(crate) fn writes_bytes<'w>(writes: impl IntoIterator<Item = &'w Write>) -> usize {
    let bytes = writes.into_iter().map(|write| {
        let value = write.value.as_ref().map_or(0, |value| value.bytes.len());
        size_of::<Write>() + write.key.len() + value
    });
    bytes.sum()
}

/// Approximate memory of an output, in bytes.
pub(crate) fn output_bytes(output: &Output) -> usize {
    let edits = output.attributes.iter();
    let edits = edits.map(|edit| edit.name.len() + edit.value.as_ref().map_or(0, String::len));
    let data = match &output.payload {
        Payload::Same => 0,
        Payload::Replaced(data) => data.len(),
    };
    let edits = size_of_val(&*output.attributes) + edits.sum::<usize>();
    size_of::<Output>() + texts(&output.to) + edits + data
}

fn texts(texts: &[String]) -> usize {
    size_of_val(texts) + texts.iter().map(String::len).sum::<usize>()
}

/// A live instance. After a failed call it must be dropped: it cannot be entered again.
pub(crate) struct Instance {
    sandbox: Arc<Sandbox>,
    store: Store<Guest>,
    instance: component::Instance,
    world: World,
    run: Func,
    batches: u32,
    /// The factor by which the last call's time and fuel limits were multiplied.
    units: u32,
    /// The time and fuel limits of the last call.
    allowance: Allowance,
    /// Extra time and fuel for the next call, so that libraries can initialize.
    setup: Option<Allowance>,
    footprint: Footprint,
    stopwatch: Stopwatch,
    /// Its linear memory when it first became idle.
    settled_bytes: Option<usize>,
}

impl Instance {
    /// Instantiates `compiled`; its start functions run within the limits, too.
    ///
    /// # Errors
    /// [`CallError`] when it fails or no instance is free.
    pub(crate) async fn start(
        sandbox: &Arc<Sandbox>,
        compiled: &Compiled,
        log: Arc<LogWriter>,
        lease: Lease,
    ) -> Result<Self, CallError> {
        let mut store = sandbox.store(log, lease);
        let mut footprint = Footprint::default();
        let mut stopwatch = Stopwatch::on();
        let allowance = Allowance::of_setup(&sandbox.limits);
        let started = async {
            let _running = sandbox.clock.run();
            allow(&mut store, allowance)?;
            let start = pin!(compiled.pre.instantiate_async(&mut store));
            stopwatch.measure(pin!(footprint.measure(start))).await
        };
        let started = started.await;

        footprint.initial_bytes = store.data().memory_bytes();
        store.data_mut().end();
        store.data_mut().write_lines(&[]);

        let instance = started
            .map_err(|error| failed(&error, sandbox, store.data(), Phase::Startup, allowance))?;
        let run = function(&mut store, instance, entry(compiled.world))?;
        Ok(Self {
            sandbox: Arc::clone(sandbox),
            store,
            instance,
            world: compiled.world,
            run,
            batches: 0,
            units: 1,
            allowance,
            setup: None,
            footprint,
            stopwatch,
            settled_bytes: None,
        })
    }

    /// Calls the plugin's `describe` function.
    ///
    /// # Errors
    /// [`CallError`] when the call fails.
    pub(crate) async fn describe(&mut self) -> Result<Description, CallError> {
        let describe = function(&mut self.store, self.instance, "describe")?;
        let described = self.call(describe, Phase::Describe, ()).await;
        self.write_lines(&[]);
        described.map(|(description,)| description)
    }

    /// Gives the plugin the lookups of its stage. Call this before [`Self::configure`].
    pub(crate) fn set_lookups(&mut self, lookups: Vec<PinnedLookup>) {
        self.store.data_mut().set_lookups(lookups);
    }

    /// Passes the configuration to the plugin. The inner error is the plugin's rejection.
    ///
    /// # Errors
    /// [`CallError`] when the call fails.
    pub(crate) async fn configure(
        &mut self,
        setup: Setup<'_>,
    ) -> Result<Result<Wishes, Vec<Problem>>, CallError> {
        let configure = function(&mut self.store, self.instance, "configure")?;
        let configured = self.call(configure, Phase::Configure, (setup,)).await;
        self.write_lines(&[]);
        configured.map(|(result,)| result)
    }

    /// Writes the lines of the last call to the log, tagged with its events.
    pub(crate) fn write_lines(&mut self, events: &[&CloudEvent]) {
        self.store.data_mut().write_lines(events);
    }

    /// Runs a batch, and returns one result for each event. Call [`Instance::write_lines`]
    /// afterwards.
    ///
    /// # Errors
    /// [`CallError`] when the call fails as a whole.
    pub(crate) async fn run(
        &mut self,
        batch: &[Event<'_>],
    ) -> Result<Vec<Result<Decision, Failure>>, CallError> {
        self.batches += 1;
        let sizes = batch.iter().filter_map(|event| event.body.map(<[u8]>::len));
        self.units = plugin_call_units(sizes.max().unwrap_or(0));

        let phase = match self.setup {
            Some(_) => Phase::FirstCall,
            None => Phase::Call,
        };
        let results: Vec<Result<Decision, Failure>> = match self.world {
            World::Filter => decisions(self.call(self.run, phase, (batch,)).await?, Decision::Keep),
            World::Router => decisions(self.call(self.run, phase, (batch,)).await?, Decision::To),
            World::Transform => decisions(
                self.call(self.run, phase, (batch,)).await?,
                Decision::Outputs,
            ),
            World::Admission => {
                let (returned,): (Vec<_>,) = self.call(self.run, phase, (batch,)).await?;
                let returned = returned.into_iter().map(Decision::admission);
                returned.map(Ok).collect()
            }
            World::Stateful => {
                let [event] = batch else {
                    let detail = "a stateful plugin handles one event at a time";
                    return Err(CallError::Failed(Failure::contract(detail)));
                };
                let (returned,) = self.call(self.run, phase, (*event,)).await?;
                decisions((vec![returned],), Decision::Outputs)
            }
        };

        if results.len() != batch.len() {
            let detail = format!(
                "the plugin returned {} results for {} events",
                results.len(),
                batch.len()
            );
            return Err(CallError::Failed(Failure::contract(detail)));
        }
        Ok(results)
    }

    /// Passes the state of another version to the plugin. The inner error is the plugin's
    /// rejection. Call [`Instance::write_lines`] afterwards.
    ///
    /// # Errors
    /// [`CallError`] when the call fails.
    pub(crate) async fn migrate(
        &mut self,
        old: &[OldEntry<'_>],
    ) -> Result<Result<(), Failure>, CallError> {
        self.units = 1;
        let migrate = function(&mut self.store, self.instance, MIGRATE)?;
        let (returned,): (Result<(), contract::Failure>,) =
            self.call(migrate, Phase::Migrate, (old,)).await?;
        Ok(returned.map_err(Failure::of_plugin))
    }

    /// Whether the plugin may have seeded a generator with the random numbers of an event.
    pub(crate) fn retains_random(&self) -> bool {
        self.store.data().retains_random()
    }

    /// Whether the plugin drew random numbers in the last call that no event had seeded.
    pub(crate) fn drew_unseeded(&self) -> bool {
        self.store.data().drew_unseeded()
    }

    /// Sets the guest's clock for the next call, and seeds its random numbers from the `only`
    /// event.
    pub(crate) fn prepare(&mut self, accepted_at: Timestamp, only: Option<&CloudEvent>) {
        let guest = self.store.data_mut();
        guest.set_now(accepted_at);
        let Some(event) = only else {
            return guest.random().unseed();
        };
        let seed = [event.source.as_bytes(), &[0], event.id.as_bytes()].concat();
        guest.random().seed(seed);
    }

    /// Gives the plugin access to its state; `None` takes the access away.
    pub(crate) fn lend(&mut self, memory: Option<Arc<dyn PluginStateAccess>>) {
        self.store.data_mut().lend(memory);
    }

    /// Lets the plugin set timers for `event`, until the next [`Self::lend`].
    pub(crate) fn allow_timers(&mut self, event: &CloudEvent) {
        self.store.data_mut().allow_timers(event);
    }

    /// Starts the next call in the slow lane.
    pub(crate) fn begin_slowly(&mut self, place: Permit) {
        self.store.data_mut().begin_slowly(place);
    }

    /// Adds `extra` to the limits of the next call.
    pub(crate) fn allow_setup(&mut self, extra: Allowance) {
        self.setup = Some(extra);
    }

    /// Stops measuring the exact time of calls, which only [`Self::cost`] needs.
    pub(crate) fn stop_timing(&mut self) {
        self.stopwatch.is_on = false;
    }

    /// Returns the resource usage and limits of the last call.
    pub(crate) fn cost(&self) -> CallCost {
        let micros = |time: Duration| u64::try_from(time.as_micros()).unwrap_or(u64::MAX);
        CallCost {
            fuel: self.fuel(),
            fuel_max: self.allowance.fuel,
            micros: micros(self.stopwatch.time),
            micros_max: micros(self.allowance.time),
            memory_bytes: self.memory_bytes() as u64,
            memory_bytes_max: self.sandbox.limits.memory_bytes_max as u64,
        }
    }

    /// Whether it has not run a batch yet.
    pub(crate) fn is_fresh(&self) -> bool {
        self.batches == 0
    }

    /// Computing time of the last call, without its last slice. Waiting does not count.
    pub(crate) fn ran(&self) -> Duration {
        self.store.data().ran()
    }

    /// Instructions that the last call used, even if it failed.
    pub(crate) fn fuel(&self) -> u64 {
        let left = self.store.get_fuel().unwrap_or(0);
        self.allowance.fuel.saturating_sub(left)
    }

    /// The factor by which the last call's time and fuel limits were multiplied.
    pub(crate) fn units(&self) -> u32 {
        self.units
    }

    /// Bytes of linear memory.
    pub(crate) fn memory_bytes(&self) -> usize {
        self.store.data().memory_bytes()
    }

    /// Whether it has been idle before.
    pub(crate) fn is_reused(&self) -> bool {
        self.settled_bytes.is_some()
    }

    /// Counts its memory as idle, and returns the bytes that it then holds of the budget.
    pub(crate) fn suspend(&mut self) -> usize {
        let linear_bytes = self.memory_bytes();
        self.settled_bytes.get_or_insert(linear_bytes);
        let used_bytes = self.footprint.bytes(linear_bytes);
        self.store.data_mut().lease().suspend(used_bytes)
    }

    /// Counts all its linear memory as running again, if the budget allows that.
    pub(crate) fn resume(&mut self, claim: Claim) -> bool {
        let linear_bytes = self.memory_bytes();
        self.store.data_mut().lease().resume(linear_bytes, claim)
    }

    /// The number of calls with events so far.
    pub(crate) fn batches(&self) -> u32 {
        self.batches
    }

    /// Returns the growth of linear memory since the instance was first idle, in bytes.
    pub(crate) fn growth_bytes(&self) -> usize {
        self.settled_bytes
            .map_or(0, |settled| self.memory_bytes() - settled)
    }

    async fn call<P, R>(&mut self, function: Func, phase: Phase, params: P) -> Result<R, CallError>
    where
        P: ComponentNamedList + Lower + Send + Sync,
        R: ComponentNamedList + Lift + Send + Sync + 'static,
    {
        let limits = &self.sandbox.limits;
        self.allowance = match phase {
            Phase::Startup | Phase::Describe | Phase::Configure => Allowance::of_setup(limits),
            Phase::FirstCall | Phase::Call | Phase::Migrate => {
                Allowance::of_call(limits, self.units).plus(self.setup.take().unwrap_or_default())
            }
        };

        let result = async {
            let _running = self.sandbox.clock.run();
            allow(&mut self.store, self.allowance)?;
            let function = function.typed::<P, R>(&self.store)?;
            let call = pin!(function.call_async(&mut self.store, params));
            let call = pin!(self.footprint.measure(call));
            self.stopwatch.measure(call).await
        };
        let result = result.await;

        self.store.data_mut().end();
        let guest = self.store.data();
        result.map_err(|error| failed(&error, &self.sandbox, guest, phase, self.allowance))
    }
}

fn failed(
    error: &wasmtime::Error,
    sandbox: &Sandbox,
    guest: &Guest,
    phase: Phase,
    allowance: Allowance,
) -> CallError {
    if let Some(bytes) = guest.starved_at() {
        return CallError::Starved(bytes);
    }

    let call = FailedCall {
        phase,
        allowance,
        limits: &sandbox.limits,
        memory_refused: guest.memory_refused(),
    };
    CallError::sort(error, call).after(guest.output_tail())
}

/// Grants one call its time and its fuel.
fn allow(store: &mut Store<Guest>, allowance: Allowance) -> wasmtime::Result<()> {
    store.data_mut().begin(allowance.time);
    store.set_epoch_deadline(FIRST_SLICE_TICKS.into());
    store.set_fuel(allowance.fuel)
}

fn function(
    store: &mut Store<Guest>,
    instance: component::Instance,
    name: &str,
) -> Result<Func, CallError> {
    let found = instance.get_func(store, name);
    found.ok_or_else(|| CallError::Failed(Failure::contract(format!("{name} is not a function"))))
}

fn decisions<T>(
    (results,): (Vec<Result<T, contract::Failure>>,),
    decision: fn(T) -> Decision,
) -> Vec<Result<Decision, Failure>> {
    results
        .into_iter()
        .map(|result| result.map(decision).map_err(Failure::of_plugin))
        .collect()
}
