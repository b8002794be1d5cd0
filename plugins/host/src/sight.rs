//! [`Sight`]: an event as the filters of one topic see it.

use std::borrow::Cow;
use std::cell::OnceCell;
use std::sync::Arc;

use millrace_model::event::Event;
use millrace_model::filter::{Filter, Values};

use crate::ready_route::{Ready, ReadyRoute};

/// An event with the data values that the filters of a topic read. The data is parsed when the
/// first filter needs it.
pub(crate) struct Sight<'e> {
    event: &'e Event,
    route: &'e ReadyRoute,
    values: OnceCell<Values<'e>>,
    /// Whether any subscription without the setting `unmatched` takes the event.
    is_matched: OnceCell<bool>,
}

impl<'e> Sight<'e> {
    /// The event as the filters of `route` see it.
    pub(crate) fn new(event: &'e Event, route: &'e ReadyRoute) -> Self {
        Self {
            event,
            route,
            values: OnceCell::new(),
            is_matched: OnceCell::new(),
        }
    }

    /// Indexes of the subscriptions that may take the event, in order. The filters of all others do
    /// not.
    pub(crate) fn candidates(&self) -> Cow<'e, [usize]> {
        let index = &self.route.index;
        index.candidates(self.event, || self.values())
    }

    /// Whether a subscription of the topic takes the event.
    pub(crate) fn is_taken_by(&self, ready: &Ready) -> bool {
        self.passes(ready) && !(ready.is_for_unmatched() && self.is_matched())
    }

    fn is_matched(&self) -> bool {
        *self.is_matched.get_or_init(|| {
            let candidates = self.candidates();
            let mut others = candidates.iter().map(|at| &self.route.subscriptions[*at]);
            others.any(|ready| !ready.is_for_unmatched() && self.passes(ready))
        })
    }

    /// Whether the filter of a subscription lets the event through.
    fn passes(&self, ready: &Ready) -> bool {
        let filter = ready.filter.as_ref();
        let takes = |filter: &Arc<Filter>| filter.takes_with(self.event, || self.values());
        !ready.is_pending() && filter.is_none_or(takes)
    }

    /// Why a subscription does not take the event, unless the reason is simply that its filter does
    /// not match.
    pub(crate) fn reason(&self, ready: &Ready) -> Option<&'static str> {
        if self.passes(ready) {
            return Some("another subscription takes the event");
        }
        if ready.is_pending() {
            return Some("the consumer has not confirmed the subscription yet");
        }
        let filter = ready.filter.as_ref()?;
        filter.needs_data().then(|| self.values().unread())?
    }

    fn values(&self) -> &Values<'e> {
        self.values
            .get_or_init(|| self.route.places.read(self.event))
    }
}
