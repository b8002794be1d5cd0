//! Notices when a field that a rule reads vanishes from a topic's events, or changes its type.
//!
//! Each node samples the retained events in the background, so a publish pays nothing and any node
//! can answer. `rules` lists the fields, `profile` learns what is usual for each type of event, and
//! this file chooses the events. No value of a field is kept.

mod field;
mod jq;
mod profile;
mod rules;

use std::collections::BTreeMap;
use std::ops::{Bound, Range};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use millrace_model::catalog::TopicRoute;
use millrace_model::log::query::EventsWanted;
use millrace_model::observe::board::StatsKey;
use millrace_model::observe::metric::{Stats as _, TopicStats};
use millrace_model::{Account, Catalog, Name, Timestamp, TopicId};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::schema::{self, Schemas};
use crate::{Observe, ServiceError};
pub(in crate::observe) use profile::{Change, Deviation};
use profile::{REPORTED_MS, TopicProfile};
pub(in crate::observe) use rules::Reader;
use rules::Rules;

/// The pause between two rounds.
const PAUSE: Duration = Duration::from_secs(10);

/// How long a round may wait for groups.
const ROUND_MAX: Duration = Duration::from_secs(5);

/// The work of a round over all topics, in bytes. An event and a field cost more than their size.
const ROUND_BYTES: usize = 4 << 20;
const EVENT_BYTES: usize = 1_024;
const FIELD_BYTES: usize = 8;

/// How many consecutive events are read at once.
const SLICE_EVENTS: u64 = 100;

/// The first events of a topic's profile. Half of them are the oldest of the last day, to learn
/// what was usual for many types. The others are spread over the rest, to find when that ended.
const LEARNING_EVENTS: u64 = 3_000;

/// After this time, a topic that cannot be read no longer delays the alarm.
const FIRST_PASS_MAX: Duration = Duration::from_secs(300);

/// How many of its newest events a topic gives to each later round.
const NEWEST_EVENTS: u64 = 200;

/// The most pairs of a type and a field that a node follows. An account gets at most a quarter.
const PAIRS_MAX: usize = 200_000;

/// The changes that this node reports, by topic.
#[derive(Default)]
pub(in crate::observe) struct FieldChanges {
    by_topic: Mutex<BTreeMap<TopicId, Arc<[Change]>>>,
    /// When the node finished its first pass over all topics. Until then, changes may be missing.
    known_since: OnceLock<Timestamp>,
}

impl FieldChanges {
    /// The changes of a topic, the oldest first.
    pub(in crate::observe) fn of(&self, topic: TopicId) -> Arc<[Change]> {
        self.by_topic
            .lock()
            .get(&topic)
            .cloned()
            .unwrap_or_default()
    }

    /// Counts the changes of each topic, except those whose rules were edited afterwards.
    pub(in crate::observe) fn counts(&self) -> BTreeMap<TopicId, u64> {
        let count = |changes: &[Change]| {
            let open = changes.iter().filter(|change| !change.is_answered());
            open.count() as u64
        };
        let by_topic = self.by_topic.lock();
        let topics = by_topic.iter();
        topics
            .map(|(topic, changes)| (*topic, count(changes)))
            .collect()
    }

    /// Whether the node had sampled all topics by a time in seconds.
    pub(in crate::observe) fn were_known_at(&self, seconds: u64) -> bool {
        let since = self.known_since.get();
        since.is_some_and(|since| since.0 / 1_000 <= seconds)
    }
}

#[derive(Default)]
struct Sampler {
    topics: BTreeMap<Name, Watched>,
    /// The topic at which the last round has used up its budget.
    stopped_at: Option<Name>,
    /// The pairs that the profiles of each account have.
    pairs: BTreeMap<Account, usize>,
    schemas: Schemas,
    bytes_left: usize,
}

/// What a node knows of one topic.
struct Watched {
    id: TopicId,
    rules: Arc<Rules>,
    profile: TopicProfile,
    /// The first sequence that was neither read nor passed over; 0 before the first read.
    next: u64,
    /// The events that were read since the rules last gained a field.
    sampled: u64,
    /// Whether the topic was sampled up to its newest event at least once.
    was_read: bool,
}

impl Observe<'_> {
    /// Samples the events of all topics whose rules read fields. Never ends.
    pub async fn run_field_samples(self) {
        let mut sampler = Sampler::default();
        let began = Instant::now();
        loop {
            tokio::time::sleep(PAUSE).await;
            let catalog = self.context.log().catalog();
            sampler.follow_catalog(&catalog);
            self.sample_topics(&mut sampler, &catalog).await;

            let now = self.context.clock().now();
            let changes = &self.state.field_changes;
            *changes.by_topic.lock() = sampler.changes(now);
            if sampler.has_read_all() || began.elapsed() >= FIRST_PASS_MAX {
                changes.known_since.get_or_init(|| now);
            }
        }
    }

    /// Visits the topics that have new events, from where the last round has stopped.
    async fn sample_topics(self, sampler: &mut Sampler, catalog: &Catalog) {
        let deadline = Instant::now() + ROUND_MAX;
        sampler.bytes_left = ROUND_BYTES;
        let start = sampler.stopped_at.take();
        let start = start.map_or(Bound::Unbounded, Bound::Excluded);

        for (name, route) in catalog.topics.range((start, Bound::Unbounded)) {
            let stats = self.state.watch.now(StatsKey::Topic(route.topic.id));
            let stats = stats.and_then(|values| TopicStats::read(&values));
            let state = stats.unwrap_or_default().state;
            if state.retained == 0 {
                continue;
            }

            let entry = sampler.topics.entry(name.clone());
            let watched = entry.or_insert_with(|| Watched::new(catalog, route));
            if watched.rules.is_empty() || state.published < watched.next {
                continue;
            }

            // A topic that cannot be read now is visited again in the next round.
            let sampling = self.sample_topic(sampler, catalog, route, deadline);
            if let Err(error) = sampling.await {
                tracing::debug!(topic = %name, %error, "cannot sample the events of a topic");
            }
            if sampler.bytes_left == 0 || Instant::now() >= deadline {
                sampler.stopped_at = Some(name.clone());
                return;
            }
        }
    }

    async fn sample_topic(
        self,
        sampler: &mut Sampler,
        catalog: &Catalog,
        route: &TopicRoute,
        deadline: Instant,
    ) -> Result<(), ServiceError> {
        let topic = &route.topic;
        let account = schema::owner(topic, Account::DEFAULT);
        let room = sampler.room_of(account);
        let Some(watched) = sampler.topics.get_mut(&topic.name) else {
            return Ok(());
        };
        let mut schema = None;
        if watched.rules.warns_since.is_some() {
            schema = sampler.schemas.of(catalog, topic).await?;
        }

        let messaging = self.messaging();
        let day_ago = Timestamp(self.context.clock().now().0.saturating_sub(REPORTED_MS));
        let bounds = messaging.retained_page(topic, EventsWanted::Since(day_ago), 1);
        let bounds = by_deadline(deadline, bounds).await?;
        let end = bounds.last + 1;
        let start = bounds.events.first().map_or(end, |event| event.sequence);

        let pairs_max = watched.profile.pairs() + room;
        for slice in slices(start.max(watched.next)..end, watched.sampled) {
            let count = (slice.end - slice.start) as u32;
            let page = messaging.read_with_erased(topic, EventsWanted::From(slice.start), count);
            let page = by_deadline(deadline, page).await?;
            let event_bytes = EVENT_BYTES + FIELD_BYTES * watched.rules.fields.len();
            let cost = page.bytes + page.items.len() * event_bytes;
            watched.sampled += page.items.len() as u64;
            watched.next = slice.end;

            let mut profile = std::mem::take(&mut watched.profile);
            let pairs_before = profile.pairs();
            let rules = Arc::clone(&watched.rules);
            let schema = schema.clone();
            let learn = move || {
                profile.add_page(&page, &rules, schema.as_deref(), pairs_max);
                profile
            };
            watched.profile = schema::in_lane(account, learn).await?;
            *sampler.pairs.entry(account).or_default() += watched.profile.pairs() - pairs_before;

            sampler.bytes_left = sampler.bytes_left.saturating_sub(cost);
            if sampler.bytes_left == 0 {
                return Ok(());
            }
        }
        watched.next = end;
        watched.was_read = true;
        Ok(())
    }
}

/// Gives up on a read from a group that may have no leader.
async fn by_deadline<T>(
    deadline: Instant,
    read: impl Future<Output = Result<T, ServiceError>>,
) -> Result<T, ServiceError> {
    let result = tokio::time::timeout_at(deadline, read).await;
    result.unwrap_or(Err(ServiceError::Overloaded("the group did not respond")))
}

/// Chooses the sequences to read among the `unread` ones, the oldest first.
fn slices(unread: Range<u64>, sampled: u64) -> Vec<Range<u64>> {
    let unread_count = unread.end.saturating_sub(unread.start);
    if sampled < LEARNING_EVENTS && unread_count > LEARNING_EVENTS {
        // A round may end among them, and the next one continues.
        let consecutive = (LEARNING_EVENTS / 2).saturating_sub(sampled) / SLICE_EVENTS;
        let oldest = (0..consecutive).map(|index| unread.start + index * SLICE_EVENTS);

        let spread = (LEARNING_EVENTS - sampled).div_ceil(SLICE_EVENTS) - consecutive;
        let rest_start = unread.start + consecutive * SLICE_EVENTS;
        let rest_count = unread.end - rest_start;
        let later =
            (1..=spread).map(|index| rest_start + rest_count * index / spread - SLICE_EVENTS);

        let starts = oldest.chain(later);
        return starts.map(|start| start..start + SLICE_EVENTS).collect();
    }

    let mut first = unread.start;
    if sampled >= LEARNING_EVENTS {
        first = first.max(unread.end.saturating_sub(NEWEST_EVENTS));
    }
    let starts = (first..unread.end).step_by(SLICE_EVENTS as usize);
    starts
        .map(|start| start..unread.end.min(start + SLICE_EVENTS))
        .collect()
}

impl Sampler {
    /// Forgets deleted topics, and reads the rules of changed ones again.
    fn follow_catalog(&mut self, catalog: &Catalog) {
        self.pairs.clear();
        self.topics.retain(|name, watched| {
            let route = catalog.topics.get(name);
            let Some(route) = route.filter(|route| route.topic.id == watched.id) else {
                return false;
            };
            if !watched.rules.are_of(route) {
                watched.replace_rules(Rules::of(catalog, route));
            }

            let account = name.account().unwrap_or_default();
            *self.pairs.entry(account).or_default() += watched.profile.pairs();
            true
        });
    }

    fn has_read_all(&self) -> bool {
        let mut topics = self.topics.values();
        self.stopped_at.is_none() && topics.all(|topic| topic.was_read || topic.rules.is_empty())
    }

    /// How many more pairs the topics of an account may have.
    fn room_of(&self, account: Account) -> usize {
        let of_all: usize = self.pairs.values().sum();
        let of_account = self.pairs.get(&account).copied().unwrap_or(0);
        let own_room = (PAIRS_MAX / 4).saturating_sub(of_account);
        own_room.min(PAIRS_MAX.saturating_sub(of_all))
    }

    fn changes(&self, now: Timestamp) -> BTreeMap<TopicId, Arc<[Change]>> {
        let mut by_topic = BTreeMap::new();
        for watched in self.topics.values() {
            let changes = watched.profile.changes(&watched.rules, now);
            if !changes.is_empty() {
                by_topic.insert(watched.id, changes.into());
            }
        }
        by_topic
    }
}

impl Watched {
    fn new(catalog: &Catalog, route: &TopicRoute) -> Self {
        Self {
            id: route.topic.id,
            rules: Arc::new(Rules::of(catalog, route)),
            profile: TopicProfile::default(),
            next: 0,
            sampled: 0,
            was_read: false,
        }
    }

    fn replace_rules(&mut self, rules: Rules) {
        // A new field has a past too. The others ignore the events that they have seen.
        let mut fields = rules.fields.keys();
        if fields.any(|field| !self.rules.fields.contains_key(field)) {
            self.next = 0;
            self.sampled = 0;
        }

        self.profile.keep_only(&rules, &self.rules);
        self.rules = Arc::new(rules);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn field_samples_cover_the_past_at_first_and_then_the_newest_events() {
        assert_eq!(slices(1..251, 0), [1..101, 101..201, 201..251]);
        assert_eq!(slices(7..7, 0), []);
        assert_eq!(slices(1..9_001, 3_000), [8_801..8_901, 8_901..9_001]);

        let first = slices(1..9_001, 0);
        assert_eq!(first.len(), 30);
        assert_eq!(first[14..16], [1_401..1_501, 1_901..2_001]);
        assert_eq!(first[29], 8_901..9_001);
        assert_eq!(slices(1_001..9_001, 1_000), first[10..]);
    }
}
