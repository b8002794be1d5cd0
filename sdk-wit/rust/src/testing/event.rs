//! Builds the input events of a test.

use std::collections::BTreeMap;

use serde::Serialize;

use crate::Wishes;
use crate::bindings::filter::millrace::plugin::types::Event as RawEvent;

/// A complete event for a test. The harness passes only the requested parts to the plugin.
#[derive(Clone, Debug)]
pub struct TestEvent {
    attributes: BTreeMap<String, String>,
    accepted_at_ms: u64,
    body: Option<Vec<u8>>,
}

impl TestEvent {
    /// Creates an event of type `kind` without data. It has the id `test-1` and the source `/test`,
    /// and was accepted at 2026-01-01T00:00:00Z.
    #[must_use]
    pub fn new(kind: &str) -> Self {
        let event = Self {
            attributes: BTreeMap::new(),
            accepted_at_ms: 1_767_225_600_000,
            body: None,
        };
        event
            .attribute("id", "test-1")
            .attribute("source", "/test")
            .attribute("specversion", "1.0")
            .attribute("type", kind)
    }

    /// Sets the attribute with this CloudEvents name.
    #[must_use]
    pub fn attribute(mut self, name: &str, value: &str) -> Self {
        self.attributes.insert(name.to_owned(), value.to_owned());
        self
    }

    /// Sets the data to `data` as JSON, and `datacontenttype` to `application/json`.
    ///
    /// # Panics
    /// If `data` cannot be serialized as JSON.
    #[must_use]
    pub fn json(self, data: &impl Serialize) -> Self {
        let body = serde_json::to_vec(data).expect("test data can be written as JSON");
        self.attribute("datacontenttype", "application/json")
            .body(&body)
    }

    /// Sets the data, without changing `datacontenttype`.
    #[must_use]
    pub fn body(mut self, data: &[u8]) -> Self {
        self.body = Some(data.to_vec());
        self
    }

    /// Sets when the broker accepted the event, in milliseconds since the Unix epoch.
    #[must_use]
    pub fn accepted_at_ms(mut self, at_ms: u64) -> Self {
        self.accepted_at_ms = at_ms;
        self
    }

    /// Returns the requested parts of the event, as the broker would pass them.
    pub(super) fn to_raw(&self, wishes: &Wishes) -> RawEvent {
        RawEvent {
            attributes: wishes
                .attributes
                .iter()
                .map(|name| self.attributes.get(name).cloned())
                .collect(),
            accepted_at_ms: self.accepted_at_ms,
            body: self.body.clone().filter(|_| wishes.body),
        }
    }
}
