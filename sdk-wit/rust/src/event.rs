//! A plugin's view of an event.

use serde::de::DeserializeOwned;

use crate::bindings::filter::millrace::plugin::types::Event as RawEvent;
use crate::{Failure, Wishes};

/// The `type` of a timer's event.
pub(crate) const TIMER_TYPE: &str = "millrace.timer";

/// The parts of an event that the plugin requested in its [`Wishes`].
#[derive(Clone, Copy, Debug)]
pub struct Event<'a> {
    wishes: &'a Wishes,
    raw: &'a RawEvent,
}

impl<'a> Event<'a> {
    pub(crate) fn new(wishes: &'a Wishes, raw: &'a RawEvent) -> Self {
        Self { wishes, raw }
    }

    /// Returns the attribute with this CloudEvents name, or `None` if the event lacks it.
    ///
    /// # Panics
    /// In debug builds, including tests, if the plugin's [`Wishes`] do not list the attribute.
    /// Release builds return `None`.
    #[must_use]
    pub fn attribute(&self, name: &str) -> Option<&'a str> {
        let position = self.wishes.attributes.iter().position(|wish| wish == name);
        debug_assert!(
            position.is_some(),
            "the wishes of this plugin do not ask for the attribute {name:?}"
        );
        self.attribute_at(position?)
    }

    /// Returns the attribute at `position` in the plugin's [`Wishes`]. This avoids the lookup by
    /// name for each event.
    #[must_use]
    pub fn attribute_at(&self, position: usize) -> Option<&'a str> {
        self.raw.attributes.get(position)?.as_deref()
    }

    /// Returns the timer's key if this event is a timer that fired. Requires
    /// [`Wishes::with_timers`].
    #[must_use]
    pub fn timer(&self) -> Option<&'a str> {
        let is_timer = self.attribute("type") == Some(TIMER_TYPE);
        self.attribute("subject").filter(|_| is_timer)
    }

    /// Returns when the broker accepted the event, in milliseconds since the Unix epoch.
    #[must_use]
    pub fn accepted_at_ms(&self) -> u64 {
        self.raw.accepted_at_ms
    }

    /// Returns the data, or `None` if the event has none or the plugin did not request the body.
    #[must_use]
    pub fn body(&self) -> Option<&'a [u8]> {
        self.raw.body.as_deref()
    }

    /// Deserializes the data from JSON.
    ///
    /// # Errors
    /// A [`Failure::Reject`] with the code `no_data` if there is no data, or `invalid_data` if the
    /// data is not valid JSON for `T`.
    pub fn json<T: DeserializeOwned>(&self) -> Result<T, Failure> {
        let body = self
            .body()
            .ok_or_else(|| Failure::reject("no_data", "the event carries no data"))?;
        serde_json::from_slice(body)
            .map_err(|error| Failure::reject("invalid_data", &error.to_string()))
    }
}
