//! The harness of stateful plugins.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt;

use serde_json::Value;

use super::harness::Harness;
use super::store::{self, Store};
use super::{Lookups, TestEvent};
use crate::bindings::filter::millrace::plugin::types::OldEntry;
use crate::event::TIMER_TYPE;
use crate::{Failure, Migrating, Output, Problem, Stateful, Wishes};

/// Runs a [`Stateful`] plugin against an in-memory state, which starts empty.
pub struct StatefulHarness<P> {
    harness: Harness<P>,
    store: RefCell<Store>,
}

impl<P> fmt::Debug for StatefulHarness<P> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.harness.fmt(f)
    }
}

impl<P: Stateful> StatefulHarness<P> {
    /// Configures the plugin for a subscription that declares `destinations`.
    ///
    /// # Errors
    /// The problems that the plugin finds in the configuration.
    pub fn new(config: &Value, destinations: &[&str]) -> Result<Self, Vec<Problem>> {
        Self::with_lookups(config, destinations, Lookups::new())
    }

    /// Like [`Self::new`], for a stage that pins `lookups`.
    ///
    /// # Errors
    /// The problems that the plugin finds in the configuration.
    pub fn with_lookups(
        config: &Value,
        destinations: &[&str],
        lookups: Lookups,
    ) -> Result<Self, Vec<Problem>> {
        let harness = Harness::new(config, destinations, lookups, P::configure, P::wishes)?;
        Ok(Self {
            harness,
            store: RefCell::default(),
        })
    }

    /// Returns the parts of each event that the plugin requested.
    #[must_use]
    pub fn wishes(&self) -> &Wishes {
        &self.harness.wishes
    }

    /// Handles the events in order, and returns the outputs of each. A failed event's changes to
    /// the state and the timers are discarded.
    #[must_use]
    pub fn handle(&self, events: &[TestEvent]) -> Vec<Result<Vec<Output>, Failure>> {
        events.iter().map(|event| self.handle_one(event)).collect()
    }

    /// Fires the timers that are due by `until_ms`, in order, and returns the result of each. To
    /// match the broker, call this before each event, with that event's acceptance time.
    #[must_use]
    pub fn fire(&self, until_ms: u64) -> Vec<Result<Vec<Output>, Failure>> {
        let events = std::iter::from_fn(|| self.take_timer(until_ms));
        events.map(|event| self.handle_one(&event)).collect()
    }

    /// Removes the earliest timer if it is due by `until_ms`, and returns its event.
    fn take_timer(&self, until_ms: u64) -> Option<TestEvent> {
        let timers = &mut self.store.borrow_mut().timers;
        let (due_at_ms, key) = timers
            .iter()
            .map(|(key, timer)| (timer.due_at_ms, key.clone()))
            .min()?;
        if due_at_ms > until_ms {
            return None;
        }
        let timer = timers.remove(&key)?;
        let event = TestEvent::new(TIMER_TYPE)
            .attribute("subject", &key)
            .accepted_at_ms(due_at_ms);
        Some(if timer.data.is_empty() {
            event
        } else {
            event.body(&timer.data)
        })
    }

    /// Runs the plugin on a copy of the store, which replaces the original only on success.
    fn handle_one(&self, event: &TestEvent) -> Result<Vec<Output>, Failure> {
        let event = event.to_raw(&self.harness.wishes);
        store::set_current(self.store.borrow().snapshot_at(event.accepted_at_ms));
        let outputs = self
            .harness
            .call(|instance| instance.run_one(&event, P::handle))?;
        let outputs = self.harness.check_outputs(outputs)?;
        self.store.replace(store::take_current());
        Ok(outputs)
    }

    /// Replaces the state with the result of migrating `old`. Pending timers are kept.
    ///
    /// # Errors
    /// The plugin's failure, which leaves the state unchanged.
    pub fn migrate(&self, old: &[OldEntry]) -> Result<(), Failure>
    where
        P: Migrating,
    {
        store::set_current(Store::default());
        self.harness
            .call(|instance| instance.migrate(old, P::migrate))?;
        let previous = self.store.replace(store::take_current());
        self.store.borrow_mut().timers = previous.timers;
        Ok(())
    }

    /// Returns all keys of the state with their values.
    #[must_use]
    pub fn state(&self) -> BTreeMap<String, Vec<u8>> {
        let store = self.store.borrow();
        store
            .scan("", None)
            .map(|(key, stored)| (key.clone(), stored.value.clone()))
            .collect()
    }
}
