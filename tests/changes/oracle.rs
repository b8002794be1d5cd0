//! Reads outcomes from a broker. One that has only ever had one side gives the allowed outcomes.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use millrace_tests::{Client, Cluster};
use serde_json::Value;

use crate::operator::Operator;
use crate::routing::{BYSTANDER, EDITED, Routing, queues};
use crate::traffic::{KEYS, Promise, Published, SAMPLES, TIMEOUT, Traffic};

/// What became of one event.
#[derive(Clone, Default, PartialEq)]
pub(crate) struct Outcome {
    pub(crate) refusal: Option<String>,
    /// The queue and data of each message, sorted.
    pub(crate) messages: Vec<String>,
    /// The subscriptions that parked it, sorted.
    pub(crate) parks: Vec<String>,
}

impl Outcome {
    /// The data of its messages in one queue.
    pub(crate) fn messages_in(&self, queue: &str) -> Vec<&str> {
        self.messages
            .iter()
            .filter_map(|message| message.strip_prefix(queue)?.strip_prefix(' '))
            .collect()
    }

    pub(crate) fn without_parks_of(&self, subscriptions: &BTreeSet<String>) -> Self {
        let mut outcome = self.clone();
        outcome.parks.retain(|name| !subscriptions.contains(name));
        outcome
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut parts = self.messages.clone();
        parts.extend(self.parks.iter().map(|name| format!("parked at {name}")));
        parts.extend(self.refusal.iter().map(|code| format!("refused: {code}")));
        write!(formatter, "[{}]", parts.join("; "))
    }
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Message {
    pub(crate) queue: &'static str,
    pub(crate) sequence: u64,
    pub(crate) event: usize,
    /// The readers that it has passed.
    pub(crate) via: String,
    data: String,
}

#[derive(Clone)]
pub(crate) struct Observed {
    /// Indexed by the event's number.
    pub(crate) outcomes: Vec<Outcome>,
    /// In the order of each queue.
    pub(crate) messages: Vec<Message>,
}

impl Observed {
    /// In a FIFO queue, a correction can have the sequence of the message that it replaces.
    pub(crate) fn messages_of(&self, queue: &str) -> BTreeSet<&Message> {
        let messages = self.messages.iter();
        messages.filter(|message| message.queue == queue).collect()
    }

    /// Gives the messages that have moved behind a correction in a FIFO queue their earlier
    /// sequences, so that they count as untouched. Any other message that was replaced with an
    /// equal one keeps its new sequence.
    pub(crate) fn without_moves(&self, before: &Self, routing: &Routing) -> Self {
        let (old, new) = (
            BTreeSet::from_iter(&before.messages),
            BTreeSet::from_iter(&self.messages),
        );
        let mut gone = Vec::from_iter(old.difference(&new).copied());
        let mut corrected = BTreeSet::new();

        let mut restored = self.clone();
        for message in &mut restored.messages {
            if old.contains(message) || !routing.is_fifo(message.queue) {
                continue;
            }

            let key = (message.queue, message.event % KEYS);
            let twin = gone.iter().position(|earlier| {
                (earlier.queue, earlier.event, &earlier.data)
                    == (message.queue, message.event, &message.data)
            });
            match twin {
                Some(twin) if corrected.contains(&key) => {
                    message.sequence = gone.remove(twin).sequence;
                }
                _ => corrected.extend([key]),
            }
        }
        restored
    }

    /// Also finds an event whose message was replaced with an equal one.
    pub(crate) fn events_differing_from(&self, other: &Self) -> BTreeSet<usize> {
        let unshared = &BTreeSet::from_iter(&self.messages) ^ &BTreeSet::from_iter(&other.messages);
        (0..self.outcomes.len())
            .filter(|&event| self.outcomes[event] != other.outcomes[event])
            .chain(unshared.iter().map(|message| message.event))
            .collect()
    }
}

/// The outcome of each sample. The broker must have one group, so that no message is in transit.
pub(crate) fn outcomes(broker: &Cluster, routing: &Routing) -> Vec<Outcome> {
    let mut operator = Operator::new(broker);
    operator.write(&routing.file());
    operator.run("apply").exits(0);

    let client = broker.client(1);
    let mut traffic = Traffic::new(broker, routing);
    traffic.publish(SAMPLES, Promise::Either);
    await_cursors(&client, routing);
    observe(&client, &[routing], &traffic.events).outcomes
}

/// The subscriptions that fail on each sample. A skipped failure leaves no trace in the `known`
/// outcomes, so a routing that skips runs once more, as another project that parks.
pub(crate) fn failures(broker: &Cluster, routing: &Routing, known: &[Outcome]) -> Vec<Vec<String>> {
    const PREFIX: &str = "parking-";
    if !routing
        .subscriptions
        .iter()
        .any(|subscription| subscription.skips_failures)
    {
        return known.iter().map(|outcome| outcome.parks.clone()).collect();
    }

    let mut parking = routing.clone();
    parking.project.insert_str(0, PREFIX);
    for subscription in &mut parking.subscriptions {
        subscription.skips_failures = false;
    }

    let original = |name: &String| name.trim_start_matches(PREFIX).to_owned();
    outcomes(broker, &parking)
        .iter()
        .map(|outcome| outcome.parks.iter().map(original).collect())
        .collect()
}

pub(crate) fn await_cursors(client: &Client, routing: &Routing) {
    for cursor in routing.cursors() {
        let path = format!("{}/cursor", routing.path(cursor));
        TIMEOUT.value(&path, || {
            let position = client.read(&path);
            (position["lag"] == 0).then_some(()).ok_or(position)
        });
    }
}

/// Reads the queues and parked events of these routings without consuming them.
pub(crate) fn observe(client: &Client, sides: &[&Routing], events: &[Published]) -> Observed {
    let mut outcomes = Vec::from_iter(events.iter().map(|event| Outcome {
        refusal: event.refusal.clone(),
        ..Outcome::default()
    }));

    let mut messages = Vec::new();
    for queue in queues() {
        // The edit by hand is in neither file, and has a check of its own.
        let counted_as = if queue == EDITED { BYSTANDER } else { queue };
        let path = format!("/v1/queues/{}/messages", sides[0].scoped(queue));
        for (event, item) in list_events(client, &path) {
            let data = &item["event"]["data"];
            outcomes[event]
                .messages
                .push(format!("{counted_as} {data}"));
            messages.push(Message {
                queue,
                sequence: item["sequence"].as_u64().expect("a message has a sequence"),
                event,
                via: data["via"].to_string(),
                data: data.to_string(),
            });
        }
    }
    for outcome in &mut outcomes {
        outcome.messages.sort();
    }

    let mut subscriptions = BTreeMap::new();
    for side in sides {
        for subscription in &side.subscriptions {
            subscriptions.insert(side.full_name(subscription), side.path(subscription));
        }
    }
    for (name, path) in subscriptions {
        for (event, _) in list_events(client, &format!("{path}/parked")) {
            outcomes[event].parks.push(name.clone());
        }
    }

    Observed { outcomes, messages }
}

pub(crate) fn event_number(item: &Value) -> usize {
    let number = item["event"]["id"].as_str().and_then(|id| id.parse().ok());
    number.expect("an event keeps its id")
}

/// The items of a list, each with its event's number. A deleted resource has none.
pub(crate) fn list_events(client: &Client, path: &str) -> Vec<(usize, Value)> {
    let mut events = Vec::new();
    let mut after = String::new();
    loop {
        let response = client.get(&format!("{path}?limit=1000{after}"));
        if response.status == 404 {
            return events;
        }

        let page = response.with(200).json();
        for item in page["items"].as_array().expect("a page has items") {
            events.push((event_number(item), item.clone()));
        }
        match page["next"].as_str() {
            Some(next) => after = format!("&after={next}"),
            None => return events,
        }
    }
}
