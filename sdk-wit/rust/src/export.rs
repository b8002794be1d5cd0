//! Runtime support for the export macros. Plugins do not use this module directly.

use std::cell::OnceCell;

use serde::de::DeserializeOwned;

use crate::bindings::filter::millrace::plugin::types::OldEntry;
pub use crate::bindings::filter::millrace::plugin::types::{Event, Setup};
use crate::{Failure, Problem, Wishes};

/// Holds the configured plugin and its wishes. The broker configures an instance only once.
#[allow(missing_debug_implementations)]
pub struct Instance<P>(OnceCell<(P, Wishes)>);

impl<P> Default for Instance<P> {
    fn default() -> Self {
        Self::new()
    }
}

impl<P> Instance<P> {
    /// Creates an unconfigured instance.
    #[must_use]
    pub const fn new() -> Self {
        Self(OnceCell::new())
    }

    /// Parses the configuration, creates the plugin, and returns its wishes.
    ///
    /// # Errors
    /// The problems with the configuration, or a single problem if the instance is already
    /// configured.
    pub fn configure<C: DeserializeOwned>(
        &self,
        setup: &Setup,
        configure: fn(C, &[String]) -> Result<P, Vec<Problem>>,
        wishes: fn(&P) -> Wishes,
    ) -> Result<Wishes, Vec<Problem>> {
        log_panics();
        let plugin = configure(read_config(&setup.config)?, &setup.destinations)?;
        let wishes = wishes(&plugin);
        match self.0.set((plugin, wishes.clone())) {
            Ok(()) => Ok(wishes),
            Err(_) => Err(vec![Problem::new(
                "",
                "this instance is configured already",
            )]),
        }
    }

    /// Calls `handler` for each event of the batch.
    pub fn run<T, E: From<Failure>>(
        &self,
        batch: &[Event],
        handler: fn(&P, &crate::Event<'_>) -> Result<T, E>,
    ) -> Vec<Result<T, E>> {
        batch
            .iter()
            .map(|event| self.run_one(event, handler))
            .collect()
    }

    /// Calls `handler` for one event.
    ///
    /// # Errors
    /// The handler's error, or `not_configured` if the instance has not been configured.
    pub fn run_one<T, E: From<Failure>>(
        &self,
        event: &Event,
        handler: fn(&P, &crate::Event<'_>) -> Result<T, E>,
    ) -> Result<T, E> {
        let (plugin, wishes) = self.configured()?;
        handler(plugin, &crate::Event::new(wishes, event))
    }

    /// Calls `handler` for each entry of the previous state, and stops at the first failure.
    ///
    /// # Errors
    /// As [`Instance::run_one`].
    pub fn migrate(
        &self,
        old: &[OldEntry],
        handler: fn(&P, &OldEntry) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let (plugin, _) = self.configured()?;
        old.iter().try_for_each(|entry| handler(plugin, entry))
    }

    fn configured(&self) -> Result<&(P, Wishes), Failure> {
        let failure = || Failure::reject("not_configured", "the instance was not configured");
        self.0.get().ok_or_else(failure)
    }
}

/// Logs panic messages, since the trap that follows a panic carries no message.
fn log_panics() {
    #[cfg(target_family = "wasm")]
    std::panic::set_hook(Box::new(|panic| crate::log::error(&panic.to_string())));
}

/// Deserializes the configuration, and reports an error as a problem at its JSON Pointer.
fn read_config<C: DeserializeOwned>(text: &str) -> Result<C, Vec<Problem>> {
    let reader = &mut serde_json::Deserializer::from_str(text);
    serde_path_to_error::deserialize(reader).map_err(|error| {
        vec![Problem::new(
            pointer_to(error.path()),
            error.inner().to_string(),
        )]
    })
}

fn pointer_to(path: &serde_path_to_error::Path) -> String {
    use serde_path_to_error::Segment;
    let mut pointer = String::new();
    for segment in path {
        match segment {
            Segment::Seq { index } => pointer.push_str(&format!("/{index}")),
            Segment::Map { key } => {
                pointer.push_str(&format!("/{}", key.replace('~', "~0").replace('/', "~1")))
            }
            // A variant's name is a JSON key only if the enum is externally tagged, so it is left
            // out of the pointer.
            Segment::Enum { .. } | Segment::Unknown => {}
        }
    }
    pointer
}
