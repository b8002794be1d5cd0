//! Builders of [`Output`].

use crate::{AttributeEdit, Output, Payload};

impl Output {
    /// Creates an output that delivers the unchanged event to all of the subscription's
    /// destinations.
    #[must_use]
    pub fn same() -> Self {
        Self {
            to: Vec::new(),
            payload: Payload::Same,
            attributes: Vec::new(),
            delay_ms: None,
        }
    }

    /// Creates an output that delivers the event with new data to all of the subscription's
    /// destinations.
    #[must_use]
    pub fn replaced(data: Vec<u8>) -> Self {
        Self {
            to: Vec::new(),
            payload: Payload::Replaced(data),
            attributes: Vec::new(),
            delay_ms: None,
        }
    }

    /// Adds a destination. An output with destinations is delivered only to those.
    #[must_use]
    pub fn to(mut self, destination: &str) -> Self {
        self.to.push(destination.to_owned());
        self
    }

    /// Delays delivery by `ms` milliseconds.
    #[must_use]
    pub fn delay_ms(mut self, ms: u64) -> Self {
        self.delay_ms = Some(ms);
        self
    }

    /// Sets an attribute, replacing any existing value.
    #[must_use]
    pub fn set(mut self, name: &str, value: &str) -> Self {
        self.attributes.push(AttributeEdit {
            name: name.to_owned(),
            value: Some(value.to_owned()),
        });
        self
    }

    /// Removes an attribute.
    #[must_use]
    pub fn remove(mut self, name: &str) -> Self {
        self.attributes.push(AttributeEdit {
            name: name.to_owned(),
            value: None,
        });
        self
    }
}
