//! The ids of the outputs into which a plugin splits an event.

use millrace_model::{Event, Name};

/// The names of a subscription and of its topic.
#[derive(Clone, Copy)]
pub(crate) struct SubscriptionPath<'n> {
    topic: &'n str,
    subscription: &'n str,
}

impl<'n> SubscriptionPath<'n> {
    pub(crate) fn new(topic: &'n str, subscription: &'n str) -> Self {
        Self {
            topic,
            subscription,
        }
    }

    pub(crate) fn of(topic: &'n Name, subscription: &'n Name) -> Self {
        Self::new(topic.as_str(), subscription.as_str())
    }
}

/// The id of one of several outputs of an event. It depends only on the event, the subscription and
/// the output's position, so it is the same whenever the event is planned again. It is also unique
/// across subscriptions and hops, since names contain no slash. A consumer that deduplicates by
/// `source` and `id` would drop an event with a repeated id.
pub(crate) fn piece_id(event: &Event, path: SubscriptionPath<'_>, place: usize) -> String {
    let SubscriptionPath {
        topic,
        subscription,
    } = path;
    format!("{}#{topic}/{subscription}/{place}", event.id)
}

/// The id of the event that this subscription has split, if `id` is a [`piece_id`] of it.
pub(crate) fn origin_id<'i>(id: &'i str, path: SubscriptionPath<'_>) -> Option<&'i str> {
    let (origin, piece) = id.rsplit_once('#')?;
    let mut parts = piece.split('/');
    (parts.next() == Some(path.topic) && parts.next() == Some(path.subscription)).then_some(origin)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event() -> Event {
        let id = "7".to_owned();
        Event {
            id,
            ..Event::default()
        }
    }

    #[test]
    fn pieces_of_an_event_have_ids_that_no_other_subscription_or_hop_makes() {
        let [a, b] = ["a", "b"].map(|topic| SubscriptionPath::new(topic, "split"));
        let piece = |event: &Event, path, place| Event {
            id: piece_id(event, path, place),
            ..event.clone()
        };
        let first = piece(&event(), a, 1);
        assert_eq!(first.id, "7#a/split/1");
        assert_eq!(origin_id(&first.id, a), Some("7"));
        assert_eq!(origin_id(&first.id, b), None);
        let ids = [
            piece(&event(), a, 2).id,
            piece(&event(), b, 1).id,
            piece(&first, b, 1).id,
            piece_id(&event(), SubscriptionPath::new("a", "b"), 1),
            first.id,
        ];
        let all: std::collections::BTreeSet<_> = ids.iter().collect();
        assert_eq!(all.len(), ids.len(), "{ids:?}");
    }
}
