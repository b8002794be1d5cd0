//! Builders of [`Description`].

use crate::{Description, Destination};

impl Description {
    /// Creates a description that allows any configuration and lists no destinations. Consider
    /// `env!("CARGO_PKG_NAME")` and `env!("CARGO_PKG_VERSION")` for `name` and `version`.
    #[must_use]
    pub fn new(name: &str, version: &str, summary: &str) -> Self {
        Self {
            name: name.to_owned(),
            version: version.to_owned(),
            summary: summary.to_owned(),
            config_schema: "{}".to_owned(),
            destinations: Vec::new(),
        }
    }

    /// Sets the JSON Schema (2020-12) of the configuration. Use `include_str!` to keep the schema
    /// in a separate file.
    #[must_use]
    pub fn config_schema(mut self, schema: &str) -> Self {
        schema.clone_into(&mut self.config_schema);
        self
    }

    /// Documents a destination name that is built into the plugin rather than configured.
    #[must_use]
    pub fn destination(mut self, name: &str, summary: &str) -> Self {
        self.destinations.push(Destination {
            name: name.to_owned(),
            summary: summary.to_owned(),
        });
        self
    }
}
