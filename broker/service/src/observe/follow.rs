//! Finds the messages of an event that are no longer where its topic recorded them: dead letters,
//! redriven ones, and those that another group has numbered.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use millrace_model::auth::access::{Action, Resource};
use millrace_model::catalog::{Queue, Topic};
use millrace_model::log::delivered::Message;
use millrace_model::log::query::{KeptEvent, Peeked};
use millrace_model::messaging::output::{self, UNTOUCHED};
use millrace_model::{Catalog, Event, GroupId, Name, PayloadRef, Timestamp};
use tokio::time::Instant;

use super::Observe;
use super::explanation::{DeliveryState, DeliveryStatus, SubscriptionDecision};
use crate::messaging::scan::{QueueScan, SCAN_TIME};
use crate::messaging::search::stop_if;
use crate::{EventSelection, Messaging, Principal, ServiceError};

/// Queues that one explanation searches.
const QUEUES_MAX: u32 = 32;

/// How far the clocks of two groups may differ, in milliseconds.
const SKEW_MS: u64 = 60_000;

/// What identifies the message of one delivery in one queue.
#[derive(Clone)]
struct Trace {
    queue: Arc<Queue>,
    /// In a dead-letter queue: the source queue, and the message's sequence there if known.
    origin: Option<(Name, Option<u64>)>,
    accepted_at: Timestamp,
    /// Its payload, which an unedited message shares with the topic within one group.
    payload: Option<(GroupId, PayloadRef)>,
    event: Arc<Event>,
    /// Whether the message has the event's own data: no plugin, envelope or earlier topic changed
    /// it.
    is_unedited: bool,
    records: Vec<Message>,
    /// The messages that were found for other deliveries of the event, which look the same.
    claimed: Vec<(Name, u64)>,
}

impl Observe<'_> {
    /// Sets `found` or `is_search_incomplete` for the deliveries that are gone or carried. After a
    /// replay it sets both: the search ends at the first copy.
    pub(super) async fn find_messages(
        self,
        principal: Principal,
        topic: &Topic,
        event: &[(KeptEvent, Bytes)],
        decisions: &mut [SubscriptionDecision],
    ) {
        let home = topic.left.is_empty().then_some(topic.group);
        self.search_all(principal, home, event, decisions).await;
        decisions.iter_mut().for_each(drop_superseded);
        let places = decisions.iter_mut().flat_map(|it| &mut it.to);
        let by_content = places.filter(|it| it.found.is_some() && it.sequence.is_none());
        let by_content = Vec::from_iter(by_content);
        if !by_content.is_empty() && self.has_twin(principal, topic, event).await {
            by_content
                .into_iter()
                .for_each(|it| it.is_search_incomplete = true);
        }
    }

    /// Whether the topic has another event with this id and data, whose messages look the same.
    async fn has_twin(
        self,
        principal: Principal,
        topic: &Topic,
        event: &[(KeptEvent, Bytes)],
    ) -> bool {
        let read = |(kept, stored): &(KeptEvent, Bytes)| {
            Some((kept.sequence, Event::from_stored(stored.clone()).ok()?))
        };
        let Some((sequence, event)) = event.first().and_then(read) else {
            return false;
        };
        for before in [u64::MAX, sequence] {
            let wanted = EventSelection::WithId {
                id: &event.id,
                before,
            };
            let found = self
                .messaging()
                .topic_events(principal, topic.name.as_str(), wanted, 1);
            let found = found
                .await
                .ok()
                .and_then(|it| it.items.first().and_then(read));
            if found.is_some_and(|(at, it)| at != sequence && it.data.bytes() == event.data.bytes())
            {
                return true;
            }
        }
        false
    }

    async fn search_all(
        self,
        principal: Principal,
        home: Option<GroupId>,
        event: &[(KeptEvent, Bytes)],
        decisions: &mut [SubscriptionDecision],
    ) {
        let Some((kept, Ok(event))) = event
            .first()
            .map(|(kept, it)| (kept, Event::from_stored(it.clone()).map(Arc::new)))
        else {
            return;
        };
        let catalog = self.context.log().catalog();
        let mut search = Search {
            observe: self,
            principal,
            queues_left: QUEUES_MAX,
            end: Instant::now() + 4 * SCAN_TIME,
        };
        let mut claimed = Vec::new();
        for decision in decisions {
            let is_unedited = decision.edited_bytes == 0 && decision.topic.is_none();
            for place in &mut decision.to {
                let Some(first) = place.queue.as_ref().and_then(|it| catalog.queues.get(it)) else {
                    continue;
                };
                let is_gone = place.state == Some(DeliveryState::Gone);
                let is_carried = place.state == Some(DeliveryState::Carried);
                // The queue may have had another dead-letter queue, of which no record remains.
                place.is_search_incomplete = first.dead_letters_tracked_since() > kept.accepted_at
                    && !place.is_superseded
                    && (is_gone || is_carried);
                let config = &first.settings.config;
                let can_return =
                    is_gone && (config.dead_letter.is_some() || config.rewind_seconds > 0);
                if !can_return && !is_carried {
                    continue;
                }
                let has_stayed = first.left.is_empty() && !first.is_partitioned();
                let home = home.filter(|_| is_unedited && can_return && has_stayed);
                let own = Trace {
                    queue: Arc::clone(first),
                    origin: None,
                    accepted_at: kept.accepted_at,
                    payload: home.map(|it| (it, kept.payload)),
                    event: Arc::clone(&event),
                    is_unedited,
                    records: place.records.clone(),
                    claimed: claimed.clone(),
                };
                search
                    .run(own.with_letters(&catalog, place.sequence), place)
                    .await;
                let found = place.found.as_ref().filter(|_| !place.is_superseded);
                claimed.extend(found.map(|(queue, entry)| (queue.clone(), entry.sequence)));
            }
        }
    }
}

/// Drops the copies from before a replay, unless they may still exist and are not shown already.
fn drop_superseded(decision: &mut SubscriptionDecision) {
    let found = |it: &DeliveryStatus| it.found.as_ref().map(|(q, it)| (q.clone(), it.sequence));
    let current = decision.to.iter().filter(|it| !it.is_superseded);
    let mut shown = BTreeSet::from_iter(
        current.filter_map(|it| found(it).or(it.queue.clone().zip(it.sequence))),
    );
    decision.to.retain(|it| {
        !it.is_superseded || found(it).map_or(it.is_search_incomplete, |it| shown.insert(it))
    });
}

/// The searches of one explanation, with what is left of their limits.
struct Search<'a> {
    observe: Observe<'a>,
    principal: Principal,
    queues_left: u32,
    end: Instant,
}

impl Search<'_> {
    /// Searches the queues of `traces` in order, until one has the message.
    async fn run(&mut self, traces: Vec<Trace>, place: &mut DeliveryStatus) {
        for trace in traces {
            let (name, auth, end) = (trace.queue.name.clone(), self.observe.auth(), self.end);
            let peek = auth.authorize(self.principal, Action::Peek, Resource::Queue(name.as_str()));
            let may_search = self.queues_left > 0 && Instant::now() < end && peek.await.is_ok();
            self.queues_left = self.queues_left.saturating_sub(1);
            let messaging = self.observe.messaging();
            let search = messaging.in_scan_lane(async move |it| trace.find(it, end).await);
            match if may_search { search.await.ok() } else { None } {
                Some(SearchResult {
                    found: Some(entry), ..
                }) => {
                    place.found = Some((name.clone(), entry));
                    place.is_search_incomplete = place.records.len() > 1;
                    return;
                }
                Some(SearchResult {
                    found: None,
                    is_complete: true,
                }) => {}
                _ => place.is_search_incomplete = true,
            }
        }
    }
}

struct SearchResult {
    found: Option<Peeked>,
    /// Whether the whole queue was searched.
    is_complete: bool,
}

impl Trace {
    /// The traces in the chain of dead-letter queues, and then this one.
    fn with_letters(self, catalog: &Catalog, sequence: Option<u64>) -> Vec<Self> {
        let letters = std::iter::successors(Some(self.clone()), |it| {
            let next = &it.queue.settings.config.dead_letter.as_ref()?.queue;
            let sequence = sequence.filter(|_| it.origin.is_none());
            Some(Self {
                queue: Arc::clone(catalog.queues.get(next)?),
                origin: Some((it.queue.name.clone(), sequence)),
                ..it.clone()
            })
        });
        letters
            .skip(1)
            .take(QUEUES_MAX as usize)
            .chain([self])
            .collect()
    }

    /// Whether a stored event is this delivery. Ids can repeat, and a plugin can change everything
    /// else, so the recorded hash of an edited event decides.
    fn is_message(&self, stored: &Bytes) -> bool {
        let Ok(found) = Event::from_stored(stored.clone()) else {
            return false;
        };
        // Splits, replays and redos each append `#TOPIC/SUBSCRIPTION/PART` to the id.
        let suffix = found.id.strip_prefix(&self.event.id);
        let Some(suffix) =
            suffix.filter(|it| it.is_empty() || (it.starts_with('#') && it.contains('/')))
        else {
            return false;
        };
        let content = output::content(&found);
        let has_its_data = !self.is_unedited || found.data.bytes() == self.event.data.bytes();
        self.records.iter().any(|Message { form, detail, .. }| {
            let piece = format!("/{}", detail.piece);
            let is_piece = detail.piece == 0 || suffix.split('#').any(|it| it.ends_with(&piece));
            is_piece
                && match *form {
                    UNTOUCHED => found.source == self.event.source && has_its_data,
                    hash if detail.is_format_1 => hash == output::byte_hash(stored),
                    hash => hash == content,
                }
        })
    }

    async fn find(
        &self,
        messaging: Messaging<'_>,
        end: Instant,
    ) -> Result<SearchResult, ServiceError> {
        let payload = self
            .payload
            .filter(|(group, _)| *group == self.queue.group)
            .map(|it| it.1);
        let is_letter = |entry: &Peeked| {
            let origin = entry.dead_letter.as_ref().zip(self.origin.as_ref());
            origin.is_some_and(|(letter, (_, sequence))| *sequence == Some(letter.sequence))
        };
        let scan = QueueScan {
            queue: self.queue.name.as_str(),
            sequences: 0..=u64::MAX,
            from: None,
            deadline: end.min(Instant::now() + 2 * SCAN_TIME),
            selects: &|entry| {
                entry.dead_letter.as_ref().map(|it| it.name.as_str())
                    == self.origin.as_ref().map(|it| it.0.as_str())
                    && !self
                        .claimed
                        .contains(&(self.queue.name.clone(), entry.sequence))
                    && entry.enqueued_at.0 + SKEW_MS >= self.accepted_at.0
                    && (is_letter(entry) || payload.is_none_or(|it| it == entry.payload))
            },
            reads_events: payload.is_none(),
        };
        let mut found = None;
        let progress = messaging
            .scan_queue(&scan, &mut |entry, stored| {
                found = Some(entry)
                    .filter(|it| payload.is_some() || is_letter(it) || self.is_message(&stored));
                stop_if(found.is_some())
            })
            .await?;
        Ok(SearchResult {
            found,
            is_complete: progress.next.is_none(),
        })
    }
}
