//! Parses the events of a script line, with their plans.

use bytes::Bytes;
use millrace_model::log::command::{
    Concluded, Delivery, EventDeduplication, EventOptions, Park, Replanned, Routed,
};
use millrace_model::messaging::decision::{Edited, Verdict};
use millrace_model::messaging::output::byte_hash;
use millrace_model::{
    Decision, DeduplicationKey, EntryMetadata, Lane, QueueId, SubscriptionId, Timestamp, TopicId,
};

use crate::words::id;

/// Splits the marks off a word: `a%2` has a lane, `a!9000` an expiry time, `a%2!9000` both.
pub(crate) fn marked(word: &str) -> (&str, EntryMetadata) {
    let (word, expires_at) = match word.split_once('!') {
        Some((word, at)) => (word, Some(Timestamp(at.parse().unwrap()))),
        None => (word, None),
    };
    let (word, lane) = match word.split_once('%') {
        Some((word, lane)) => (word, Some(Lane(lane.parse().unwrap()))),
        None => (word, None),
    };
    (
        word,
        EntryMetadata {
            lane,
            expires_at,
            ..EntryMetadata::default()
        },
    )
}

/// Parses an event's destinations: `q1` (a queue), `q1%2` (in a lane), `q1%2+500` (delayed),
/// `q1=other` (with another payload), `s1` (parked). `content_hashes` counts the event's own
/// payloads.
fn plan(
    places: &str,
    payloads: &mut Vec<Bytes>,
    mut content_hashes: u32,
) -> (Vec<Delivery>, Vec<Park>, u32) {
    let (mut deliveries, mut parked) = (Vec::new(), Vec::new());
    for place in places.split(',').filter(|place| !place.is_empty()) {
        let (place, payload) = match place.split_once('=') {
            Some((place, form)) => {
                payloads.push(form.to_owned().into());
                content_hashes += 1;
                (place, content_hashes - 1)
            }
            None => (place, 0),
        };
        let (place, delay_ms) = match place.split_once('+') {
            Some((place, delay)) => (place, Some(delay.parse().unwrap())),
            None => (place, None),
        };
        if place.starts_with('q') {
            let (place, marks) = marked(place);
            deliveries.push(Delivery {
                queue: QueueId(id(place)),
                payload,
                delay_ms,
                marks,
                partition: None,
            });
        } else {
            parked.push(Park {
                subscription: SubscriptionId(id(place)),
                payload,
                code: "plugin_trap".to_owned(),
                detail: format!("trapped on form {payload}"),
                plugin: Some("router@1".to_owned()),
                fuel: 9,
            });
        }
    }
    (deliveries, parked, content_hashes)
}

/// An event with its options: `text`, `text+500` (delayed), `text@9000` (ready at a time), `text~3`
/// (with a key of its own), `text+500~3`.
pub(crate) fn event(word: &str) -> (Bytes, EventOptions) {
    let (word, key) = match word.split_once('~') {
        Some((word, key)) => (word, Some(key.parse().unwrap())),
        None => (word, None),
    };
    let (word, deliver_at) = match word.split_once('@') {
        Some((word, at)) => (word, Some(Timestamp(at.parse().unwrap()))),
        None => (word, None),
    };
    let (text, delay_ms) = match word.split_once('+') {
        Some((text, delay)) => (text, Some(delay.parse().unwrap())),
        None => (word, None),
    };
    let once = key.map(|key| EventDeduplication {
        key: DeduplicationKey {
            key: [key; 16],
            request: 0,
        },
        window_ms: 1_000,
    });
    let options = EventOptions {
        delay_ms,
        once,
        deliver_at,
    };
    (text.to_owned().into(), options)
}

/// Stands for the checksum of an event's id, which a script does not give: the first four bytes of
/// the event.
pub(crate) fn id_crc(text: &str) -> [u8; 4] {
    std::array::from_fn(|at| text.as_bytes().get(at).copied().unwrap_or(0))
}

/// The decisions that lead to a plan: all deliveries are those of one subscription.
pub(crate) fn decisions(
    subscription: SubscriptionId,
    deliveries: &[Delivery],
    parked: &[Park],
) -> Vec<Decision> {
    let decision = |subscription, outcome, deliveries: usize| Decision {
        subscription,
        outcome,
        deliveries: deliveries as u32,
        topics: vec![],
        fuel: 0,
        edited: None,
        reason: None,
    };
    let first = match deliveries.len() {
        0 if parked.is_empty() => Some(decision(subscription, Verdict::Dropped, 0)),
        0 => None,
        count => Some(decision(subscription, Verdict::Delivered, count)),
    };
    let parks = parked.iter();
    let parks = parks.map(|park| decision(park.subscription, Verdict::Parked, 0));
    first.into_iter().chain(parks).collect()
}

/// Adds the hashes of the changed payloads `texts` to the decisions.
fn formed(mut made: Vec<Decision>, deliveries: &[Delivery], texts: &[Bytes]) -> Vec<Decision> {
    let form = |delivery: &Delivery| {
        let text = delivery.payload.checked_sub(1);
        text.map_or(0, |at| byte_hash(&texts[at as usize]))
    };
    let content_hashes: Vec<u64> = deliveries.iter().map(form).collect();
    if content_hashes.iter().any(|form| *form > 0) {
        made[0].edited = Some(Edited {
            bytes: 0,
            content_hashes,
            details: None,
            provenance: None,
        });
    }
    made
}

/// An event with its plan: `text:place,place`.
pub(crate) fn routed(word: &str, payloads: &mut Vec<Bytes>) -> Routed {
    let (text, places) = word.split_once(':').unwrap();
    let id_crc = id_crc(text);
    let (text, options) = event(text);
    payloads.push(text);
    let first = payloads.len();
    let (deliveries, parked, content_hashes) = plan(places, payloads, 1);
    let made = decisions(SubscriptionId(0), &deliveries, &parked);
    Routed {
        is_tried: false,
        payloads: content_hashes,
        decisions: formed(made, &deliveries, &payloads[first..]),
        deliveries,
        parked,
        options,
        id_crc,
    }
}

/// An event of a transaction: `t1/text:place,place`, or `text:place` without a topic.
pub(crate) fn concluded(word: &str, payloads: &mut Vec<Bytes>) -> Concluded {
    let (topic, word) = match word.split_once('/') {
        Some((topic, word)) => (Some(TopicId(id(topic))), word),
        None => (None, word),
    };
    let event = routed(word, payloads);
    Concluded { topic, event }
}

/// A parked event with its new plan: `sequence:place,place`.
pub(crate) fn replanned(
    subscription: SubscriptionId,
    word: &str,
    payloads: &mut Vec<Bytes>,
) -> Replanned {
    let (sequence, places) = word.split_once(':').unwrap();
    let first = payloads.len();
    let (deliveries, parked, content_hashes) = plan(places, payloads, 1);
    let made = decisions(subscription, &deliveries, &parked);
    Replanned {
        sequence: sequence.parse().unwrap(),
        payloads: content_hashes - 1,
        decisions: formed(made, &deliveries, &payloads[first..]),
        deliveries,
        parked,
        writes: vec![],
        timers: None,
    }
}
