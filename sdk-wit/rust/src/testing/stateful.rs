//! [`StatefulHarness`]: runs a plugin that remembers.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt;

use serde_json::Value;

use super::TestEvent;
use super::harness::Harness;
use super::store::{self, Store};
use crate::bindings::filter::millrace::plugin::types::OldEntry;
use crate::event::TIMER_TYPE;
use crate::{Failure, Migrating, Output, Problem, Stateful, Wishes};

/// Runs a [`Stateful`], with a state that begins empty.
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
    /// What the plugin finds wrong with the configuration.
    pub fn new(config: &Value, destinations: &[&str]) -> Result<Self, Vec<Problem>> {
        let harness = Harness::new(config, destinations, P::configure, P::wishes)?;
        Ok(Self {
            harness,
            store: RefCell::default(),
        })
    }

    /// What the plugin asks to be handed of each event.
    #[must_use]
    pub fn wishes(&self) -> &Wishes {
        &self.harness.wishes
    }

    /// Runs events, one after the other: what is delivered in place of each one. Nothing that a
    /// failed event has changed in the state is kept.
    #[must_use]
    pub fn handle(&self, events: &[TestEvent]) -> Vec<Result<Vec<Output>, Failure>> {
        events.iter().map(|event| self.handle_one(event)).collect()
    }

    /// Fires the timers that are due by `until_ms`, in order, and returns the result of each. Call
    /// it before each event, with the time of that event.
    #[must_use]
    pub fn fire(&self, until_ms: u64) -> Vec<Result<Vec<Output>, Failure>> {
        let events = std::iter::from_fn(|| self.take_timer(until_ms));
        events.map(|event| self.handle_one(&event)).collect()
    }

    fn take_timer(&self, until_ms: u64) -> Option<TestEvent> {
        let timers = &mut self.store.borrow_mut().timers;
        let (at, key) = timers
            .iter()
            .map(|(key, (at, _))| (*at, key.clone()))
            .min()?;
        let (_, data) = (at <= until_ms).then(|| timers.remove(&key))??;
        let event = TestEvent::new(TIMER_TYPE).attribute("subject", &key);
        let event = event.accepted_at_ms(at);
        Some(if data.is_empty() {
            event
        } else {
            event.body(&data)
        })
    }

    fn handle_one(&self, event: &TestEvent) -> Result<Vec<Output>, Failure> {
        let handed = event.handed(&self.harness.wishes);
        store::lend(self.store.borrow().at(handed.accepted_at_ms));
        let outputs = self.harness.instance.run_one(&handed, P::handle)?;
        let outputs = self.harness.checked(outputs)?;
        self.store.replace(store::take());
        Ok(outputs)
    }

    /// Has the plugin make its state of what another version remembers, in place of its own.
    ///
    /// # Errors
    /// Why it does not. Its state stays as it was then.
    pub fn migrate(&self, old: &[OldEntry]) -> Result<(), Failure>
    where
        P: Migrating,
    {
        store::lend(Store::default());
        self.harness.instance.migrate(old, P::migrate)?;
        let before = self.store.replace(store::take());
        self.store.borrow_mut().timers = before.timers;
        Ok(())
    }

    /// What the plugin remembers: the values of all keys.
    #[must_use]
    pub fn state(&self) -> BTreeMap<String, Vec<u8>> {
        let store = self.store.borrow();
        let values = store.scan("", None);
        let values = values.map(|(key, kept)| (key.clone(), kept.value.clone()));
        values.collect()
    }
}
