//! Finds the messages of an event that are no longer where its topic recorded them: dead letters,
//! redriven ones, and those that another group has numbered.

use std::sync::Arc;

use bytes::Bytes;
use millrace_model::auth::access::{Action, Resource};
use millrace_model::catalog::Queue;
use millrace_model::log::delivered::Message;
use millrace_model::log::query::{KeptEvent, Peeked};
use millrace_model::messaging::output::{self, UNTOUCHED};
use millrace_model::{Event, GroupId, Name, PayloadRef, Timestamp};
use tokio::time::Instant;

use super::Observe;
use super::explanation::{DeliveryState, SubscriptionDecision};
use crate::messaging::scan::{QueueScan, SCAN_TIME};
use crate::messaging::search::stop_if;
use crate::{Messaging, Principal, ServiceError};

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
    /// Whether the message has the event's own data: no plugin, envelope or earlier topic changed it.
    is_unedited: bool,
    records: Vec<Message>,
}

impl Observe<'_> {
    /// Sets `found` or `is_search_incomplete` for the deliveries that are gone or carried. After a
    /// replay it sets both: the search ends at the first copy.
    pub(super) async fn find_messages(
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
        let (catalog, mut budget) = (self.context.log().catalog(), QUEUES_MAX);
        let end = Instant::now() + 4 * SCAN_TIME;
        for decision in decisions {
            let is_shared = decision.edited_bytes == 0 && decision.topic.is_none();
            for place in &mut decision.to {
                let Some(first) = place.queue.as_ref().and_then(|it| catalog.queues.get(it)) else {
                    continue;
                };
                let is_gone = place.state == Some(DeliveryState::Gone);
                // The queue may have had another dead-letter queue, of which no record remains.
                place.is_search_incomplete = first.settings.updated_at > kept.accepted_at
                    && !place.is_superseded
                    && (is_gone || place.state == Some(DeliveryState::Carried));
                let can_return = is_gone && first.settings.config.dead_letter.is_some();
                if !can_return && place.state != Some(DeliveryState::Carried) {
                    continue;
                }
                let payload = home
                    .filter(|_| {
                        is_shared && can_return && first.left.is_empty() && !first.is_partitioned()
                    })
                    .map(|it| (it, kept.payload));
                let own = Trace {
                    queue: Arc::clone(first),
                    origin: None,
                    accepted_at: kept.accepted_at,
                    payload,
                    event: Arc::clone(&event),
                    is_unedited: is_shared,
                    records: place.records.clone(),
                };
                let letters = std::iter::successors(Some(own.clone()), |it| {
                    let next = catalog
                        .queues
                        .get(&it.queue.settings.config.dead_letter.as_ref()?.queue)?;
                    let sequence = place.sequence.filter(|_| it.origin.is_none());
                    Some(Trace {
                        queue: Arc::clone(next),
                        origin: Some((it.queue.name.clone(), sequence)),
                        ..it.clone()
                    })
                });
                for trace in Vec::from_iter(letters.skip(1).take(QUEUES_MAX as usize).chain([own]))
                {
                    let (name, auth) = (trace.queue.name.clone(), self.auth());
                    let peek =
                        auth.authorize(principal, Action::Peek, Resource::Queue(name.as_str()));
                    let may_search = budget > 0 && Instant::now() < end && peek.await.is_ok();
                    budget = budget.saturating_sub(1);
                    let search = self
                        .messaging()
                        .in_scan_lane(async move |it| trace.find(it, end).await);
                    match if may_search { search.await.ok() } else { None } {
                        Some((Some(entry), _)) => {
                            (place.found, place.is_search_incomplete) =
                                (Some((name.clone(), entry)), place.records.len() > 1);
                            break;
                        }
                        Some((None, true)) => {}
                        _ => place.is_search_incomplete = true,
                    }
                }
            }
        }
    }
}

impl Trace {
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

    /// Returns the message if it was found, and whether the whole queue was searched.
    async fn find(
        &self,
        messaging: Messaging<'_>,
        end: Instant,
    ) -> Result<(Option<Peeked>, bool), ServiceError> {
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
        Ok((found, progress.next.is_none()))
    }
}
