//! Builders of [`Change`].

use crate::{AttributeEdit, Change, Payload};

impl Change {
    /// Creates a change that keeps the event's data.
    #[must_use]
    pub fn same() -> Self {
        Self {
            payload: Payload::Same,
            attributes: Vec::new(),
        }
    }

    /// Creates a change that replaces the event's data.
    #[must_use]
    pub fn replaced(data: Vec<u8>) -> Self {
        Self {
            payload: Payload::Replaced(data),
            attributes: Vec::new(),
        }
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
