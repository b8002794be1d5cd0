//! Finds the messages of an event that are no longer where its topic recorded them: dead letters,
//! redriven ones, and those that another group has numbered. A message is recognized by its origin,
//! or by its content if it is from before format 7.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use millrace_model::auth::access::{Action, Resource};
use millrace_model::catalog::{Queue, Topic};
use millrace_model::log::delivered::RecordedDelivery;
use millrace_model::log::query::{PeekedEntry, RetainedEventRef};
use millrace_model::messaging::output::{self, UNTOUCHED};
use millrace_model::{
    Catalog, Event, Feature, GroupId, Name, Origin, PayloadRef, QueueKind, Timestamp,
};
use tokio::time::Instant;

use super::Observe;
use super::explanation::{DeliveryState, DeliveryStatus, SubscriptionDecision};
use crate::messaging::scan::{QueueScan, SCAN_TIME};
use crate::messaging::search::stop_if;
use crate::{EventSelection, Messaging, Principal, ServiceError};

/// Queues that one explanation searches.
const QUEUES_MAX: u32 = 32;

/// How far the clocks of two groups may differ, in milliseconds.
pub(super) const SKEW_MS: u64 = 60_000;

/// What identifies the message of one delivery in one queue.
#[derive(Clone)]
struct WantedMessage {
    /// The queue to search.
    queue: Arc<Queue>,
    /// In a dead-letter queue: the source queue, and the message's sequence there if known.
    source: Option<(Name, Option<u64>)>,
    origin: Origin,
    /// Whether the event has no other message in the queue, so that the origin suffices.
    is_only_one: bool,
    accepted_at: Timestamp,
    /// Its payload, which an unedited message shares with the topic within one group.
    payload: Option<(GroupId, PayloadRef)>,
    event: Arc<Event>,
    /// Whether the message has the event's own data: no plugin, envelope or earlier topic changed
    /// it.
    is_unedited: bool,
    /// The topic's records of the delivery, and of its copies from before a replay.
    records: Vec<RecordedDelivery>,
    /// The messages that were found for other deliveries of the event, which look the same.
    claimed: Vec<(Name, u64)>,
}

impl Observe<'_> {
    /// Searches for the messages of the deliveries that are gone or were carried to another group.
    /// `event` is a page with the one event that is explained.
    ///
    /// Sets a delivery's `found` to its message, and `is_search_incomplete` if the result is
    /// uncertain. After a replay it sets both: the search ends at the first copy.
    pub(super) async fn find_messages(
        self,
        principal: Principal,
        topic: &Topic,
        event: &[(RetainedEventRef, Bytes)],
        decisions: &mut [SubscriptionDecision],
    ) {
        self.search_deliveries(principal, topic, event, decisions)
            .await;
        decisions.iter_mut().for_each(drop_superseded);

        // Without a recorded sequence or an origin, a match may be the message of an identical event.
        let matched_by_content: Vec<_> = decisions
            .iter_mut()
            .flat_map(|decision| &mut decision.to)
            .filter(|delivery| delivery.sequence.is_none())
            .filter(
                |delivery| matches!(&delivery.found, Some((_, entry)) if entry.origin.is_none()),
            )
            .collect();
        if !matched_by_content.is_empty() && self.has_duplicate(principal, topic, event).await {
            for delivery in matched_by_content {
                delivery.is_search_incomplete = true;
            }
        }
    }

    /// Whether the topic has another event with this id and data, whose messages look the same.
    async fn has_duplicate(
        self,
        principal: Principal,
        topic: &Topic,
        event: &[(RetainedEventRef, Bytes)],
    ) -> bool {
        let Some((sequence, event)) = parse_first(event) else {
            return false;
        };

        // Compare the newest event with this id, and then the newest one before this event.
        for before in [u64::MAX, sequence] {
            let selection = EventSelection::WithId {
                id: &event.id,
                before,
            };
            let other = self
                .messaging()
                .topic_events(principal, topic.name.as_str(), selection, 1)
                .await
                .ok()
                .and_then(|page| parse_first(&page.items));
            if let Some((other_sequence, other_event)) = other
                && other_sequence != sequence
                && other_event.data.bytes() == event.data.bytes()
            {
                return true;
            }
        }
        false
    }

    /// Runs one search for each delivery whose message may still exist somewhere.
    async fn search_deliveries(
        self,
        principal: Principal,
        topic: &Topic,
        event: &[(RetainedEventRef, Bytes)],
        decisions: &mut [SubscriptionDecision],
    ) {
        let Some((retained, stored)) = event.first() else {
            return;
        };
        let Ok(event) = Event::from_stored(stored.clone()).map(Arc::new) else {
            return;
        };

        let catalog = self.context.log().catalog();
        let mut search = Search {
            observe: self,
            principal,
            queues_left: QUEUES_MAX,
            deadline: Instant::now() + 4 * SCAN_TIME,
        };
        let mut claimed = Vec::new();
        let shared_queues = queues_with_several_messages(decisions);

        for decision in decisions {
            let is_unedited = decision.edited_bytes == 0 && decision.topic.is_none();
            for delivery in decision.to.iter_mut().filter(|delivery| !delivery.has_left) {
                let queue_name = delivery.queue.as_ref();
                let Some(queue) = queue_name.and_then(|name| catalog.queues.get(name)) else {
                    continue;
                };
                let is_gone = delivery.state == Some(DeliveryState::Gone);
                let is_carried = delivery.state == Some(DeliveryState::Carried);

                // The queue may have had another dead-letter queue, of which no record remains.
                delivery.is_search_incomplete = queue.dead_letters_tracked_since()
                    > retained.accepted_at
                    && !delivery.is_superseded
                    && (is_gone || is_carried);

                let may_reappear = is_gone && can_renumber(&catalog, queue);
                if !may_reappear && !is_carried {
                    continue;
                }

                // A shared payload identifies the message without reading any event. Only a topic
                // that has never moved still shares payloads with the queues of its group.
                let is_in_one_group =
                    topic.left.is_empty() && queue.left.is_empty() && !queue.is_partitioned();
                let is_shared = is_unedited && may_reappear && is_in_one_group;
                let payload = is_shared.then_some((topic.group, retained.payload));

                let wanted = WantedMessage {
                    queue: Arc::clone(queue),
                    source: None,
                    origin: Origin {
                        topic: topic.id,
                        sequence: retained.sequence,
                    },
                    is_only_one: !shared_queues.contains(&queue.name),
                    accepted_at: retained.accepted_at,
                    payload,
                    event: Arc::clone(&event),
                    is_unedited,
                    records: delivery.records.clone(),
                    claimed: claimed.clone(),
                };
                let candidates = wanted.with_dead_letter_queues(&catalog, delivery.sequence);
                search.run(candidates, delivery).await;

                if !delivery.is_superseded {
                    claimed.extend(found_location(delivery));
                }
            }
        }
    }
}

/// Whether a message that is gone can reappear: as a dead letter, by a rewind, or behind the
/// correction of a redo.
fn can_renumber(catalog: &Catalog, queue: &Queue) -> bool {
    let config = &queue.settings.config;
    config.dead_letter.is_some()
        || config.rewind_seconds > 0
        || (config.kind == QueueKind::Fifo && catalog.has(Feature::Repairs))
}

fn queues_with_several_messages(decisions: &[SubscriptionDecision]) -> BTreeSet<Name> {
    let deliveries = decisions.iter().flat_map(|decision| &decision.to);
    let mut seen = BTreeSet::new();
    let queues = deliveries.filter_map(|delivery| delivery.queue.as_ref());
    queues
        .filter(|queue| !seen.insert(*queue))
        .cloned()
        .collect()
}

/// Parses the first event of a page, and returns it with its sequence.
fn parse_first(page: &[(RetainedEventRef, Bytes)]) -> Option<(u64, Event)> {
    let (retained, stored) = page.first()?;
    let event = Event::from_stored(stored.clone()).ok()?;
    Some((retained.sequence, event))
}

/// The queue and the sequence at which a search has found the message of a delivery.
fn found_location(delivery: &DeliveryStatus) -> Option<(Name, u64)> {
    let (queue, entry) = delivery.found.as_ref()?;
    Some((queue.clone(), entry.sequence))
}

/// Drops the copies from before a replay, unless they may still exist and are not shown already.
fn drop_superseded(decision: &mut SubscriptionDecision) {
    let mut shown = BTreeSet::new();
    for delivery in &decision.to {
        if !delivery.is_superseded {
            let recorded_location = delivery.queue.clone().zip(delivery.sequence);
            shown.extend(found_location(delivery).or(recorded_location));
        }
    }

    decision.to.retain(|delivery| {
        if !delivery.is_superseded {
            return true;
        }
        match found_location(delivery) {
            Some(location) => shown.insert(location),
            None => delivery.is_search_incomplete,
        }
    });
}

/// The searches of one explanation, with what is left of their limits.
struct Search<'a> {
    observe: Observe<'a>,
    principal: Principal,
    queues_left: u32,
    deadline: Instant,
}

impl Search<'_> {
    /// Searches the queues of `candidates` in order until one has the message, and stores the
    /// result in `delivery`.
    async fn run(&mut self, candidates: Vec<WantedMessage>, delivery: &mut DeliveryStatus) {
        for wanted in candidates {
            let queue = wanted.queue.name.clone();
            let Some(result) = self.search_queue(wanted).await else {
                delivery.is_search_incomplete = true;
                continue;
            };

            if let Some(entry) = result.entry {
                delivery.found = Some((queue, entry));
                // Several records mean a replay, whose other copies may exist too.
                delivery.is_search_incomplete = delivery.records.len() > 1;
                return;
            }
            if !result.is_complete {
                delivery.is_search_incomplete = true;
            }
        }
    }

    /// Searches one queue. Returns `None` if the limits are used up, the caller may not peek at
    /// the queue, or the scan fails.
    async fn search_queue(&mut self, wanted: WantedMessage) -> Option<SearchResult> {
        let deadline = self.deadline;
        if self.queues_left == 0 || Instant::now() >= deadline {
            return None;
        }
        self.queues_left -= 1;

        let resource = Resource::Queue(wanted.queue.name.as_str());
        self.observe
            .auth()
            .authorize(self.principal, Action::Peek, resource)
            .await
            .ok()?;

        self.observe
            .messaging()
            .in_scan_lane(async move |messaging| wanted.find(messaging, deadline).await)
            .await
            .ok()
    }
}

/// The result of searching one queue.
struct SearchResult {
    entry: Option<PeekedEntry>,
    /// Whether the whole queue was searched.
    is_complete: bool,
}

impl WantedMessage {
    /// Returns where to search, in order: along the chain of dead-letter queues, and then in the
    /// queue itself. `sequence` is the message's sequence in that queue.
    fn with_dead_letter_queues(self, catalog: &Catalog, sequence: Option<u64>) -> Vec<Self> {
        // The sequence is known only in the first queue of the chain.
        let first = self.as_dead_letter(catalog, sequence);
        std::iter::successors(first, |previous| previous.as_dead_letter(catalog, None))
            .take(QUEUES_MAX as usize)
            .chain([self])
            .collect()
    }

    /// Returns the same message in the dead-letter queue of its queue, if there is one.
    fn as_dead_letter(&self, catalog: &Catalog, sequence: Option<u64>) -> Option<Self> {
        let dead_letter_queue = &self.queue.settings.config.dead_letter.as_ref()?.queue;
        Some(Self {
            queue: Arc::clone(catalog.queues.get(dead_letter_queue)?),
            source: Some((self.queue.name.clone(), sequence)),
            ..self.clone()
        })
    }

    /// Scans the queue for the first entry that is this message.
    async fn find(
        &self,
        messaging: Messaging<'_>,
        deadline: Instant,
    ) -> Result<SearchResult, ServiceError> {
        // A payload reference is valid only within its group.
        let payload = match self.payload {
            Some((group, payload)) if group == self.queue.group => Some(payload),
            _ => None,
        };
        let scan = QueueScan {
            queue: self.queue.name.as_str(),
            sequences: 0..=u64::MAX,
            from: None,
            deadline: deadline.min(Instant::now() + 2 * SCAN_TIME),
            selects: &|entry| self.matches_metadata(entry, payload),
            reads_events: payload.is_none(),
        };

        // Compare the content of a selected entry only if its metadata does not identify it.
        let mut matched = None;
        let progress = messaging
            .scan_queue(&scan, &mut |entry, stored| {
                let is_match = payload.is_some()
                    || (self.is_only_one && entry.origin.is_some())
                    || self.matches_source_sequence(&entry)
                    || self.matches_content(&stored);
                matched = is_match.then_some(entry);
                stop_if(is_match)
            })
            .await?;

        Ok(SearchResult {
            entry: matched,
            is_complete: progress.next.is_none(),
        })
    }

    /// Whether an entry can be this message, judged without reading its event.
    fn matches_metadata(&self, entry: &PeekedEntry, payload: Option<PayloadRef>) -> bool {
        let source = entry
            .dead_letter
            .as_ref()
            .map(|letter| letter.name.as_str());
        let wanted_source = self.source.as_ref().map(|(queue, _)| queue.as_str());
        if source != wanted_source || entry.origin.is_some_and(|origin| origin != self.origin) {
            return false;
        }

        let location = (self.queue.name.clone(), entry.sequence);
        if self.claimed.contains(&location) {
            return false;
        }

        // No message is older than its event.
        if entry.enqueued_at.0 + SKEW_MS < self.accepted_at.0 {
            return false;
        }

        self.matches_source_sequence(entry)
            || payload.is_none_or(|payload| payload == entry.payload)
    }

    /// Whether an entry is a dead letter that had this message's sequence in its source queue.
    fn matches_source_sequence(&self, entry: &PeekedEntry) -> bool {
        match (&entry.dead_letter, &self.source) {
            (Some(letter), Some((_, sequence))) => *sequence == Some(letter.sequence),
            _ => false,
        }
    }

    /// Whether a stored event is this message. Ids can repeat, and a plugin can change everything
    /// else, so the recorded hash of an edited event decides.
    fn matches_content(&self, stored: &Bytes) -> bool {
        let Ok(candidate) = Event::from_stored(stored.clone()) else {
            return false;
        };

        // Splits, replays and redos each append `#TOPIC/SUBSCRIPTION/PART` to the id.
        let Some(suffix) = candidate.id.strip_prefix(&self.event.id) else {
            return false;
        };
        let is_derived_id = suffix.starts_with('#') && suffix.contains('/');
        if !suffix.is_empty() && !is_derived_id {
            return false;
        }

        let content_hash = output::content(&candidate);
        let has_expected_data =
            !self.is_unedited || candidate.data.bytes() == self.event.data.bytes();
        self.records.iter().any(|record| {
            let ending = format!("/{}", record.detail.piece);
            let is_same_piece =
                record.detail.piece == 0 || suffix.split('#').any(|part| part.ends_with(&ending));
            if !is_same_piece {
                return false;
            }

            match record.content_hash {
                UNTOUCHED => candidate.source == self.event.source && has_expected_data,
                hash if record.detail.is_format_1 => hash == output::byte_hash(stored),
                hash => hash == content_hash,
            }
        })
    }
}
