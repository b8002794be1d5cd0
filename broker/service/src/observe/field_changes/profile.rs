//! Learns the usual types of a topic's fields for each type of event, and finds the deviations.

use std::collections::BTreeMap;

use millrace_model::log::query::RetainedEventRef;
use millrace_model::problem::excerpt;
use millrace_model::{Event, Timestamp};

use super::field::{Field, ValueType};
use super::rules::{self, Reader, Rules};
use crate::limits::memory::ReservedPage;
use crate::schema::{Budget, Schema};

/// A change is reported for this long, in milliseconds. It is then the new normal.
pub(super) const REPORTED_MS: u64 = 86_400_000;

/// The events of a type that are only learned from.
const BASELINE_EVENTS: u32 = 100;

/// A field has a usual type once it was present this often.
const PRESENT_MIN: u32 = 20;

/// What at most one in so many events had is unusual. A field that lacks more often is optional.
const UNUSUAL_DIVISOR: u32 = 100;

/// The counts are halved at this sum, so that the past fades.
const COUNTED_MAX: u32 = 10_000;

/// This many unusual events among the last 128 are a change: a tenth.
const UNUSUAL_MIN: u32 = 13;

/// The most types of events that are told apart in one topic.
const TYPES_MAX: usize = 500;

/// The most readers that are kept with a change.
const READERS_MAX: usize = 20;

/// Something about a topic's events that is not as its rules expect.
#[derive(Clone, Debug)]
pub(in crate::observe) struct Change {
    pub(in crate::observe) deviation: Deviation,
    /// The type of the events.
    kind: String,
    /// Their share among the sampled ones since the first, from 0 to 1.
    pub(in crate::observe) share: f64,
    first: Sighting,
}

#[derive(Clone, Debug)]
pub(in crate::observe) enum Deviation {
    Field {
        field: Field,
        usual: ValueType,
        now: ValueType,
        readers: Vec<Reader>,
    },
    /// The events violate a schema that only warns.
    Schema,
}

/// A sampled event.
#[derive(Clone, Debug)]
struct Sighting {
    sequence: u64,
    at: Timestamp,
    source: String,
}

impl Change {
    /// A sentence without its end. It has no value of the data.
    pub(in crate::observe) fn describe(&self) -> String {
        let Sighting {
            sequence, source, ..
        } = &self.first;
        let start = self.describe_briefly();
        format!("{start} in event {sequence}, from source {source:?}")
    }

    /// The same without the first event, for those who may not see its topic.
    pub(in crate::observe) fn describe_briefly(&self) -> String {
        let percent = (self.share * 100.0).round();
        let events = format!("{percent} % of the recent events of type {:?}", self.kind);
        let what = match &self.deviation {
            Deviation::Field {
                field, usual, now, ..
            } => match field {
                Field::Attribute(_) => format!("{field} is missing in {events}"),
                Field::Data(_) => format!("{field} was {usual}, and is {now} in {events}"),
            },
            Deviation::Schema => format!("{events} violate the schema"),
        };
        format!("{what}; first seen at {}", self.first.at)
    }

    /// Whether each rule that reads the field was edited after the change, and so may expect it.
    pub(in crate::observe) fn is_answered(&self) -> bool {
        match &self.deviation {
            Deviation::Field { readers, .. } => {
                readers.iter().all(|reader| self.is_answered_by(reader))
            }
            Deviation::Schema => false,
        }
    }

    pub(in crate::observe) fn is_answered_by(&self, reader: &Reader) -> bool {
        reader.edited_at > self.first.at
    }

    /// The sequence of the first sampled event that deviates.
    pub(in crate::observe) fn sequence(&self) -> u64 {
        self.first.sequence
    }
}

/// The recent events of one type, since the first of them that was unusual.
#[derive(Default)]
struct Streak {
    /// One bit for each event, set if it was unusual. The lowest is the newest.
    unusual: u128,
    length: u32,
    first: Option<Box<Sighting>>,
    is_reported: bool,
}

impl Streak {
    /// Adds an event. Returns how many earlier unusual ones have proved to be occasional.
    fn push(&mut self, is_unusual: bool, kept: &RetainedEventRef, event: &Event) -> u32 {
        if !is_unusual && self.first.is_none() {
            return 0;
        }
        self.first.get_or_insert_with(|| {
            Box::new(Sighting {
                sequence: kept.sequence,
                at: kept.accepted_at,
                source: excerpt(event.source.as_str()),
            })
        });

        let mut occasional = u32::from(self.unusual.leading_ones() > 0);
        self.unusual = self.unusual << 1 | u128::from(is_unusual);
        self.length = u128::BITS.min(self.length + 1);
        self.is_reported |= self.unusual.count_ones() >= UNUSUAL_MIN;
        let was_reported = self.is_reported;

        // It ends after half a window of usual events.
        if self.unusual.trailing_zeros() >= u128::BITS / 2 {
            occasional += self.unusual.count_ones();
            *self = Self::default();
        }
        if was_reported { 0 } else { occasional }
    }

    fn has_expired(&self, now: Timestamp) -> bool {
        let first = self.first.as_ref();
        first.is_some_and(|first| now.since(first.at) >= REPORTED_MS)
    }

    fn is_current(&self, now: Timestamp) -> bool {
        self.is_reported && !self.has_expired(now)
    }

    fn to_change(&self, kind: &str, deviation: Deviation) -> Option<Change> {
        Some(Change {
            deviation,
            kind: excerpt(kind),
            share: f64::from(self.unusual.count_ones()) / f64::from(self.length),
            first: self.first.as_deref()?.clone(),
        })
    }
}

/// One field in the events of one type.
#[derive(Default)]
struct FieldProfile {
    /// How often it had each [`ValueType`].
    counts: [u32; ValueType::ALL.len()],
    /// The sequence of the last event that was seen.
    last: u64,
    /// When the last event with a usual type was accepted.
    last_usual_at: Timestamp,
    streak: Streak,
    /// The last unusual type.
    unusual: ValueType,
    /// The rules that the event reached with which the streak became a change.
    readers: Vec<Reader>,
}

impl FieldProfile {
    fn add(&mut self, seen: ValueType, kept: &RetainedEventRef, event: &Event, readers: &[Reader]) {
        self.last = kept.sequence;
        if self.streak.is_reported && self.streak.has_expired(kept.accepted_at) {
            *self = Self::default();
        }

        let is_unusual = self.is_unusual(seen);
        let last_usual_at = self.last_usual_at;
        let concerned =
            || rules::reached(readers, event).filter(|reader| !reader.may_be_cause(last_usual_at));
        if is_unusual && concerned().next().is_none() {
            return;
        }
        if is_unusual {
            self.unusual = seen;
        } else {
            self.counts[seen as usize] += 1;
            self.last_usual_at = kept.accepted_at;
        }

        let was_reported = self.streak.is_reported;
        self.counts[self.unusual as usize] += self.streak.push(is_unusual, kept, event);
        if self.streak.is_reported && !was_reported {
            self.readers = concerned().take(READERS_MAX).cloned().collect();
        }
        if self.counts.iter().sum::<u32>() >= COUNTED_MAX {
            self.counts = self.counts.map(|count| count / 2);
        }
    }

    fn is_unusual(&self, seen: ValueType) -> bool {
        let events: u32 = self.counts.iter().sum();
        let present = events - self.counts[ValueType::Missing as usize];
        let among = if seen == ValueType::Missing {
            events
        } else {
            present
        };
        events >= BASELINE_EVENTS
            && present >= PRESENT_MIN
            && self.counts[seen as usize] * UNUSUAL_DIVISOR <= among
    }

    /// Describes the change to those of its readers that still read the field.
    fn deviation(&self, field: &Field, current_readers: &[Reader]) -> Deviation {
        let present = ValueType::ALL.into_iter().skip(1);
        let usual = present.max_by_key(|value_type| self.counts[*value_type as usize]);

        let current = |reader| {
            current_readers
                .iter()
                .find(|other| other.is_same_as(reader))
        };
        let mut readers = Vec::from_iter(self.readers.iter().filter_map(current).cloned());
        readers.dedup_by(|one, other| one.is_same_as(other));
        Deviation::Field {
            field: field.clone(),
            usual: usual.unwrap_or_default(),
            now: self.unusual,
            readers,
        }
    }
}

#[derive(Default)]
struct TypeProfile {
    fields: BTreeMap<Field, FieldProfile>,
    violations: Streak,
    /// The sequence of the last event that was checked against the schema.
    last_checked: u64,
}

/// What was learned from the sampled events of a topic.
#[derive(Default)]
pub(super) struct TopicProfile {
    types: BTreeMap<String, TypeProfile>,
    pairs: usize,
}

impl TopicProfile {
    /// The number of pairs of a type and a field, which measures the memory.
    pub(super) fn pairs(&self) -> usize {
        self.pairs
    }

    /// Adds consecutive events. Takes no new type or field beyond `pairs_max`.
    pub(super) fn add_page(
        &mut self,
        page: &ReservedPage<RetainedEventRef>,
        rules: &Rules,
        schema: Option<&Schema>,
        pairs_max: usize,
    ) {
        let mut budget = Budget::new(page.bytes);
        for (kept, stored) in &page.items {
            let Ok(event) = Event::from_stored(stored.clone()) else {
                continue;
            };
            if !self.types.contains_key(&event.kind) {
                if self.types.len() >= TYPES_MAX || self.pairs >= pairs_max {
                    continue;
                }
                self.types
                    .insert(event.kind.clone(), TypeProfile::default());
                self.pairs += 1;
            }
            let profile = self.types.get_mut(&event.kind).expect("it was inserted");

            let known_fields = profile.fields.len();
            profile.add_fields(kept, &event, rules, pairs_max.saturating_sub(self.pairs));
            self.pairs += profile.fields.len() - known_fields;

            if let Some((schema, since)) = schema.zip(rules.warns_since)
                && kept.accepted_at >= since
                && kept.sequence > profile.last_checked
            {
                let violates = !schema.data_problems(&event, &mut budget).is_empty();
                profile.add_check(violates, kept, &event);
            }
        }
    }

    /// Forgets the fields that no rule reads any more, and the violations of an earlier schema.
    pub(super) fn keep_only(&mut self, rules: &Rules, earlier: &Rules) {
        self.pairs = 0;
        for profile in self.types.values_mut() {
            let fields = &mut profile.fields;
            fields.retain(|field, _| rules.fields.contains_key(field));
            self.pairs += 1 + fields.len();
            if rules.warns_since != earlier.warns_since {
                profile.violations = Streak::default();
            }
        }
    }

    /// The current changes, the oldest first.
    pub(super) fn changes(&self, rules: &Rules, now: Timestamp) -> Vec<Change> {
        let mut changes = Vec::new();
        for (kind, profile) in &self.types {
            for (field, seen) in &profile.fields {
                if seen.streak.is_current(now) {
                    let deviation = seen.deviation(field, &rules.fields[field]);
                    changes.extend(seen.streak.to_change(kind, deviation));
                }
            }
            if profile.violations.is_current(now) {
                changes.extend(profile.violations.to_change(kind, Deviation::Schema));
            }
        }
        changes.sort_by_key(Change::sequence);
        changes
    }
}

impl TypeProfile {
    fn add_fields(&mut self, kept: &RetainedEventRef, event: &Event, rules: &Rules, room: usize) {
        let fields_max = self.fields.len() + room;
        // Fields of the data sort last.
        let reads_data = matches!(rules.fields.last_key_value(), Some((Field::Data(_), _)));
        let data = reads_data.then(|| event.json_data()).flatten();
        let data = data.unwrap_or_default();

        for (field, readers) in &rules.fields {
            if self.fields.len() >= fields_max && !self.fields.contains_key(field) {
                continue;
            }
            let profile = self.fields.entry(field.clone()).or_default();
            if kept.sequence > profile.last
                && let Some(seen) = field.type_in(event, &data)
            {
                profile.add(seen, kept, event, readers);
            }
        }
    }

    /// Violations never become normal: an expired streak begins again.
    fn add_check(&mut self, violates: bool, kept: &RetainedEventRef, event: &Event) {
        self.last_checked = kept.sequence;
        if self.violations.has_expired(kept.accepted_at) {
            self.violations = Streak::default();
        }
        self.violations.push(violates, kept, event);
    }
}
