//! Builders of [`Problem`].

use crate::Problem;

impl Problem {
    /// Creates a problem at a JSON Pointer into the configuration. An empty pointer refers to the
    /// whole configuration.
    pub fn new(pointer: impl Into<String>, message: impl Into<String>) -> Self {
        Self {
            pointer: pointer.into(),
            message: message.into(),
        }
    }

    /// Checks that the destination `name`, found at `pointer` in the configuration, is among the
    /// `declared` ones. Any name passes if `declared` is empty, which means that the destinations
    /// are not known yet.
    ///
    /// # Errors
    /// A single problem at `pointer`, which lists the declared destinations.
    pub fn unless_declared(
        pointer: &str,
        name: &str,
        declared: &[String],
    ) -> Result<(), Vec<Self>> {
        if declared.is_empty() || declared.iter().any(|destination| destination == name) {
            return Ok(());
        }
        let message = format!(
            "the subscription declares no destination {name:?}; it has: {}",
            declared.join(", ")
        );
        Err(vec![Self::new(pointer, message)])
    }
}
