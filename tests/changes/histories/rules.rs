//! The subscriptions of a history, and the messages that they make of an event.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// The topic that events are published to.
pub(super) const ENTRY: &str = "orders";
pub(super) const INNER_TOPICS: [&str; 2] = ["public", "vip"];
/// The only subscription that feeds the inner topics.
pub(super) const FEEDER: &str = "share";

pub(super) const KINDS: [&str; 3] = ["created", "paid", "shipped"];
pub(super) const KEYS: [&str; 2] = ["x", "y"];
/// The kind of event to which the readers of the table add its edition.
pub(super) const STAMPED_KIND: &str = "paid";

/// Each team has a project, and a key that can redrive only its own subscriptions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Team {
    Platform,
    Support,
}

impl Team {
    pub(super) const ALL: [Self; 2] = [Self::Platform, Self::Support];

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Platform => "platform",
            Self::Support => "support",
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Event {
    pub(super) key: &'static str,
    pub(super) kind: &'static str,
    pub(super) total: u32,
    /// The header `Millrace-Delay-Seconds`. A rule's delay overrides it.
    pub(super) delay_seconds: Option<u64>,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Subscription {
    pub(super) team: Team,
    /// Its first name. Its messages carry this, so a rename does not alter them.
    pub(super) label: String,
    pub(super) topic: &'static str,
    /// The destination of small orders.
    pub(super) low: String,
    /// The destination of large orders.
    pub(super) high: String,
    /// The greatest total of a small order. Without one, the feeder's verdict counts.
    pub(super) limit: Option<u32>,
    pub(super) kinds: BTreeSet<&'static str>,
    /// What it adds to the message's trail.
    pub(super) tags: Vec<String>,
    pub(super) garbles: bool,
    /// Whether it drops the trail that came from upstream.
    pub(super) is_slim: bool,
    pub(super) delay_seconds: Option<u64>,
    /// Set if it pins the table, which then also holds its limit.
    pub(super) edition: Option<String>,
}

/// What an edit can alter in a subscription.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Field {
    High,
    Limit,
    Kinds,
    Tags,
    Garbles,
    Delay,
    Edition,
}

impl Field {
    pub(super) const ALL: [Self; 7] = [
        Self::High,
        Self::Limit,
        Self::Kinds,
        Self::Tags,
        Self::Garbles,
        Self::Delay,
        Self::Edition,
    ];
}

impl Subscription {
    /// One that sends all events of a topic to one destination.
    pub(super) fn new(team: Team, name: &str, topic: &'static str, destination: &str) -> Self {
        Self {
            team,
            label: name.to_owned(),
            topic,
            low: destination.to_owned(),
            high: destination.to_owned(),
            limit: None,
            kinds: KINDS.into(),
            tags: Vec::new(),
            garbles: false,
            is_slim: false,
            delay_seconds: None,
            edition: None,
        }
    }

    pub(super) fn reads_table(&self) -> bool {
        self.edition.is_some()
    }

    pub(super) fn with_field_of(&self, source: &Self, field: Field) -> Self {
        let mut edited = self.clone();
        match field {
            Field::High => edited.high.clone_from(&source.high),
            Field::Limit => edited.limit = source.limit,
            Field::Kinds => edited.kinds.clone_from(&source.kinds),
            Field::Tags => edited.tags.clone_from(&source.tags),
            Field::Garbles => edited.garbles = source.garbles,
            Field::Delay => edited.delay_seconds = source.delay_seconds,
            Field::Edition => edited.edition.clone_from(&source.edition),
        }
        edited
    }

    pub(super) fn agrees_with(&self, other: &Self, field: Field) -> bool {
        self.with_field_of(other, field) == *self
    }

    /// What it adds to the trail of every event.
    pub(super) fn marks(&self) -> Vec<String> {
        let mut marks = self.tags.clone();
        if self.garbles {
            marks.push("garbled".to_owned());
        }
        marks
    }

    fn trail(&self, upstream: &[String], event: &Event) -> Vec<String> {
        let mut trail = Vec::new();
        if !self.is_slim {
            trail.extend_from_slice(upstream);
        }

        trail.extend(self.marks());
        if event.kind == STAMPED_KIND {
            trail.extend(self.edition.clone());
        }
        trail
    }
}

/// Subscriptions by name.
pub(super) type Routing = BTreeMap<String, Subscription>;

/// One side of an edit. `None` is a subscription that does not exist on it.
pub(super) type Members = BTreeMap<String, Option<Subscription>>;

pub(super) fn replaced(routing: &Routing, members: &Members) -> Routing {
    let mut edited = routing.clone();
    for (name, member) in members {
        match member {
            Some(subscription) => edited.insert(name.clone(), subscription.clone()),
            None => edited.remove(name),
        };
    }
    edited
}

/// The form that a routing has of these members.
pub(super) fn members_in(routing: &Routing, members: &Members) -> Members {
    members
        .keys()
        .map(|name| (name.clone(), routing.get(name).cloned()))
        .collect()
}

/// All that a consumer can tell about a message, apart from its event.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Output {
    pub(super) queue: String,
    pub(super) label: String,
    pub(super) trail: Vec<String>,
    /// From the event's acceptance to the due time.
    pub(super) delay_ms: u64,
}

impl fmt::Display for Output {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} -> {}", self.label, self.queue)?;
        write!(formatter, " [{}]", self.trail.join(" "))?;
        if self.delay_ms > 0 {
            write!(formatter, " after {} ms", self.delay_ms)?;
        }
        Ok(())
    }
}

/// The output of each subscription that delivers an event to a queue.
pub(super) type Outputs = BTreeMap<String, Output>;

pub(super) fn route(routing: &Routing, event: &Event) -> Outputs {
    let mut outputs = Outputs::new();
    let mut arrivals = vec![(ENTRY, Vec::new(), false)];

    while let Some((topic, upstream, is_marked_large)) = arrivals.pop() {
        for (name, subscription) in routing {
            if subscription.topic != topic || !subscription.kinds.contains(event.kind) {
                continue;
            }

            let mut trail = subscription.trail(&upstream, event);
            let is_large = subscription
                .limit
                .map_or(is_marked_large, |limit| event.total > limit);
            let destination = if is_large {
                &subscription.high
            } else {
                &subscription.low
            };

            if name == FEEDER {
                trail.push(if is_large { "large" } else { "small" }.to_owned());
                arrivals.push((destination, trail, is_large));
                continue;
            }

            let delay_seconds = subscription.delay_seconds.or(event.delay_seconds);
            let output = Output {
                queue: destination.clone(),
                label: subscription.label.clone(),
                trail,
                delay_ms: delay_seconds.unwrap_or(0) * 1000,
            };
            outputs.insert(name.clone(), output);
        }
    }
    outputs
}

/// The queue to which each subscription delivers.
pub(super) fn destinations(outputs: &Outputs) -> BTreeMap<String, &str> {
    outputs
        .iter()
        .map(|(name, output)| (name.clone(), output.queue.as_str()))
        .collect()
}

/// The names whose values differ, or that only one of the maps has.
pub(super) fn differing<T: PartialEq>(
    one: &BTreeMap<String, T>,
    other: &BTreeMap<String, T>,
) -> BTreeSet<String> {
    one.keys()
        .chain(other.keys())
        .filter(|name| one.get(*name) != other.get(*name))
        .cloned()
        .collect()
}

/// The subscriptions whose output another one has in `other`, as after a rename, and those others.
pub(super) fn renamed(one: &Outputs, other: &Outputs) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    for (old, output) in one.iter().filter(|(name, _)| !other.contains_key(*name)) {
        let mut added = other.iter().filter(|(name, _)| !one.contains_key(*name));
        if let Some((new, _)) = added.find(|(_, added)| *added == output) {
            names.extend([old.clone(), new.clone()]);
        }
    }
    names
}
