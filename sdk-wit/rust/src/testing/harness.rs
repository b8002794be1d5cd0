//! The harnesses of the stateless worlds, and the core that all harnesses share.

use std::fmt;
use std::rc::Rc;

use serde_json::Value;

use super::lookups::run_with;
use super::{Lookups, TestEvent};
use crate::export::{Instance, Setup};
use crate::{
    Admission, Change, Failure, Filter, Output, Problem, Refusal, Router, Transform, Wishes,
};

/// A configured plugin, with its subscription's destinations and lookups.
pub(super) struct Harness<P> {
    instance: Instance<P>,
    pub(super) wishes: Wishes,
    destinations: Vec<String>,
    lookups: Rc<Lookups>,
}

impl<P> Harness<P> {
    pub(super) fn new<C: serde::de::DeserializeOwned>(
        config: &Value,
        destinations: &[&str],
        lookups: Lookups,
        configure: fn(C, &[String]) -> Result<P, Vec<Problem>>,
        wishes: fn(&P) -> Wishes,
    ) -> Result<Self, Vec<Problem>> {
        let destinations: Vec<String> =
            destinations.iter().map(|name| (*name).to_owned()).collect();
        let setup = Setup {
            config: config.to_string(),
            destinations: destinations.clone(),
        };

        let instance = Instance::new();
        let lookups = Rc::new(lookups);
        let wishes = run_with(&lookups, || instance.configure(&setup, configure, wishes))
            .map_err(|denial| vec![Problem::from(denial)])??;

        Ok(Self {
            instance,
            wishes,
            destinations,
            lookups,
        })
    }

    /// Calls the plugin with its lookups. A denied use of one fails the call, as in the broker.
    pub(super) fn call<T, E: From<Failure>>(
        &self,
        call: impl FnOnce(&Instance<P>) -> Result<T, E>,
    ) -> Result<T, E> {
        run_with(&self.lookups, || call(&self.instance)).map_err(Failure::from)?
    }

    fn run<T, E: From<Failure>>(
        &self,
        batch: &[TestEvent],
        handler: fn(&P, &crate::Event<'_>) -> Result<T, E>,
    ) -> Vec<Result<T, E>> {
        batch
            .iter()
            .map(|event| event.to_raw(&self.wishes))
            .map(|event| self.call(|instance| instance.run_one(&event, handler)))
            .collect()
    }

    /// Fails if a destination is not declared, as the broker does.
    fn check_destinations(&self, names: &[String]) -> Result<(), Failure> {
        match names.iter().find(|name| !self.destinations.contains(name)) {
            Some(name) => Err(Failure::reject(
                "unknown_destination",
                &format!("no destination {name:?} is declared"),
            )),
            None => Ok(()),
        }
    }

    /// Returns the outputs if all their destinations are declared.
    pub(super) fn check_outputs(&self, outputs: Vec<Output>) -> Result<Vec<Output>, Failure> {
        for output in &outputs {
            self.check_destinations(&output.to)?;
        }
        Ok(outputs)
    }
}

/// Implemented by hand, so that tests can unwrap a harness whose plugin is not [`fmt::Debug`].
impl<P> fmt::Debug for Harness<P> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Harness")
            .field("wishes", &self.wishes)
            .field("destinations", &self.destinations)
            .finish_non_exhaustive()
    }
}

/// Runs a [`Filter`].
pub struct FilterHarness<P>(Harness<P>);

impl<P> fmt::Debug for FilterHarness<P> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl<P: Filter> FilterHarness<P> {
    /// Configures the plugin for a subscription with a single destination.
    ///
    /// # Errors
    /// The problems that the plugin finds in the configuration.
    pub fn new(config: &Value) -> Result<Self, Vec<Problem>> {
        Self::with_lookups(config, Lookups::new())
    }

    /// Like [`Self::new`], for a stage that pins `lookups`.
    ///
    /// # Errors
    /// The problems that the plugin finds in the configuration.
    pub fn with_lookups(config: &Value, lookups: Lookups) -> Result<Self, Vec<Problem>> {
        Harness::new(config, &["default"], lookups, P::configure, P::wishes).map(Self)
    }

    /// Returns the parts of each event that the plugin requested.
    #[must_use]
    pub fn wishes(&self) -> &Wishes {
        &self.0.wishes
    }

    /// Runs a batch, and returns whether each event is delivered.
    #[must_use]
    pub fn matches(&self, batch: &[TestEvent]) -> Vec<Result<bool, Failure>> {
        self.0.run(batch, P::matches)
    }
}

/// Runs a [`Router`].
pub struct RouterHarness<P>(Harness<P>);

impl<P> fmt::Debug for RouterHarness<P> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl<P: Router> RouterHarness<P> {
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
        Harness::new(config, destinations, lookups, P::configure, P::wishes).map(Self)
    }

    /// Returns the parts of each event that the plugin requested.
    #[must_use]
    pub fn wishes(&self) -> &Wishes {
        &self.0.wishes
    }

    /// Runs a batch, and returns the destinations of each event.
    #[must_use]
    pub fn route(&self, batch: &[TestEvent]) -> Vec<Result<Vec<String>, Failure>> {
        let check = |result: Result<Vec<String>, Failure>| {
            result.and_then(|to| self.0.check_destinations(&to).map(|()| to))
        };
        self.0.run(batch, P::route).into_iter().map(check).collect()
    }
}

/// Runs a [`Transform`].
pub struct TransformHarness<P>(Harness<P>);

impl<P> fmt::Debug for TransformHarness<P> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl<P: Transform> TransformHarness<P> {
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
        Harness::new(config, destinations, lookups, P::configure, P::wishes).map(Self)
    }

    /// Returns the parts of each event that the plugin requested.
    #[must_use]
    pub fn wishes(&self) -> &Wishes {
        &self.0.wishes
    }

    /// Runs a batch, and returns the outputs of each event.
    #[must_use]
    pub fn transform(&self, batch: &[TestEvent]) -> Vec<Result<Vec<Output>, Failure>> {
        let results = self.0.run(batch, P::transform).into_iter();
        results
            .map(|result| self.0.check_outputs(result?))
            .collect()
    }
}

/// Runs an [`Admission`].
pub struct AdmissionHarness<P>(Harness<P>);

impl<P> fmt::Debug for AdmissionHarness<P> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl<P: Admission> AdmissionHarness<P> {
    /// Configures the plugin for a topic.
    ///
    /// # Errors
    /// The problems that the plugin finds in the configuration.
    pub fn new(config: &Value) -> Result<Self, Vec<Problem>> {
        Self::with_lookups(config, Lookups::new())
    }

    /// Like [`Self::new`], for a stage that pins `lookups`.
    ///
    /// # Errors
    /// The problems that the plugin finds in the configuration.
    pub fn with_lookups(config: &Value, lookups: Lookups) -> Result<Self, Vec<Problem>> {
        let configure = |config, _: &[String]| P::configure(config);
        Harness::new(config, &[], lookups, configure, P::wishes).map(Self)
    }

    /// Returns the parts of each event that the plugin requested.
    #[must_use]
    pub fn wishes(&self) -> &Wishes {
        &self.0.wishes
    }

    /// Runs a batch, and returns the change or the refusal for each event.
    #[must_use]
    pub fn admit(&self, batch: &[TestEvent]) -> Vec<Result<Option<Change>, Refusal>> {
        self.0.run(batch, P::admit)
    }
}
