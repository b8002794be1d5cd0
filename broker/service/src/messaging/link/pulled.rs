//! Stores what an inbound link has pulled, and the dead letters of all links.

use std::sync::Arc;

use millrace_model::FormatVersion;
use millrace_model::catalog::{Link, Queue};
use millrace_model::config::link::{Cause, LinkConfig, Parts};
use millrace_model::config::queue::Overflow;
use millrace_model::config::queue::QueueCounters;
use millrace_model::config::subscription::{Destination, DestinationRef};
use millrace_model::log::command::{EventDeduplication, PullKind, PullOrigin};
use millrace_model::messaging::dead_letter::{DeadLetterOrigin, DeadLetterReason};
use millrace_model::messaging::intake::FreeCapacity;
use millrace_model::{Account, Catalog, Event, Feature, Name, Query, Refusal, Timestamp, limit};

use super::BatchResult;
use crate::base::error::ServiceError;
use crate::limits::rates::Limited;
use crate::messaging::Messaging;
use crate::messaging::event::{Refused, key_of};
use crate::messaging::import::{NO_QUEUE, cut};
use crate::messaging::transfer::{Origin, PulledItem, Pulls};

/// The minimum retention left to a message that keeps its age, so that a waiting consumer gets it.
const RETENTION_LEFT_MS_MIN: u64 = 60_000;

/// The minimum left of its `ttl_seconds`. An expiry time in the past would be ignored.
const TTL_LEFT_MS_MIN: u64 = 2_000;

/// A message of a link.
#[derive(Debug)]
pub struct Pulled<'a> {
    /// Identifies the message at its source. Redeliveries have the same id.
    pub id: &'a str,
    /// The event, or the error that makes the message a dead letter.
    pub event: Result<Event, Refused>,
    /// The message's state at its source.
    pub past: SourceHistory,
}

/// The state of a message at its source.
#[derive(Clone, Debug, Default)]
pub struct SourceHistory {
    /// The receive count, excluding the link's own receive.
    pub receives: u32,
    /// When the source accepted it.
    pub sent_at: Option<Timestamp>,
    /// Set if the message is a dead letter. Its `queue` is resolved in this cluster.
    pub letter: Option<DeadLetterOrigin>,
}

/// How much the destination of an inbound link can take.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Capacity {
    /// An estimate of the number of messages.
    Messages(u64),
    /// A queue behind the topic is full, but the next message may not be for it.
    Doubtful,
}

impl Messaging<'_> {
    /// Stores the messages of an inbound link in order, each once. Needs an unscoped context.
    ///
    /// # Errors
    /// An error that is not about one message. A retry is safe.
    pub async fn store_pulled(
        self,
        link: &Link,
        messages: Vec<Pulled<'_>>,
    ) -> Result<BatchResult, ServiceError> {
        let config = &link.settings.config;
        let kind = match current_config(&self.context.full_catalog(), link).drop_oldest {
            Some(true) => PullKind::Dropping,
            _ => PullKind::Waiting,
        };
        let counted_for = Some(link.id(Account::DEFAULT));
        self.store_for(link, config.local.as_ref(), counted_for, messages, kind)
            .await
    }

    /// Stores a message that the destination has rejected in the link's dead-letter `queue`.
    /// `sequence` is its position in the buffer. Needs an unscoped context.
    ///
    /// # Errors
    /// As [`Self::store_pulled`].
    pub async fn store_rejected(
        self,
        link: &Link,
        queue: &Name,
        id: &str,
        event: Result<Event, Refused>,
        sequence: u64,
        cause: &Cause,
    ) -> Result<BatchResult, ServiceError> {
        let catalog = self.context.full_catalog();

        // A redrive can move the dead letter straight back only between queues of the same kind.
        let kind = catalog
            .queues
            .get(queue)
            .map(|queue| queue.settings.config.kind);
        let source =
            source_queue(&catalog, link).filter(|source| Some(source.settings.config.kind) == kind);
        let reason = format!("{}: {}", cause.code, cause.quote);
        let letter = DeadLetterOrigin {
            queue: source.map_or(NO_QUEUE, |source| source.id),
            name: letter_name(link),
            sequence,
            receive_count: 0,
            first_received_at: None,
            dead_at: self.context.clock().now(),
            cause: DeadLetterReason::Rejected,
            reason: Some(reason),
        };

        let past = SourceHistory {
            letter: Some(letter),
            ..SourceHistory::default()
        };
        let counted_for = Some(link.id(Account::DEFAULT));
        let messages = vec![Pulled { id, event, past }];
        self.store_for(
            link,
            DestinationRef::Queue(queue),
            counted_for,
            messages,
            PullKind::Rejected,
        )
        .await
    }

    /// Stores messages at `to`, each once. They count for the link with the id `counted_for`, which
    /// is `None` in a redrive.
    pub(super) async fn store_for(
        self,
        link: &Link,
        to: DestinationRef<'_>,
        counted_for: Option<u64>,
        messages: Vec<Pulled<'_>>,
        kind: PullKind,
    ) -> Result<BatchResult, ServiceError> {
        let (DestinationRef::Queue(name) | DestinationRef::Topic(name)) = to;
        self.check_storage_in(name.account().unwrap_or_default())?;

        // An on-demand link shares one queue between two clusters, so a message keeps its age and
        // its receive count when it changes sides.
        let catalog = self.context.full_catalog();
        let now = self.context.clock().now();
        let config = &link.settings.config;
        let is_shared = config.on_demand && catalog.has(Feature::AccountableLinks);
        let shared_queue = match to {
            DestinationRef::Queue(name) if is_shared => catalog.queues.get(name),
            _ => None,
        };

        let mut items = Vec::with_capacity(messages.len());
        let mut events = Vec::with_capacity(messages.len());
        for Pulled {
            id,
            event,
            mut past,
        } in messages
        {
            let letter = past.letter.take().map(|letter| match kind {
                PullKind::Rejected => letter,
                PullKind::Waiting | PullKind::Dropping => adopt_letter(&catalog, name, letter),
            });
            let mut item = PulledItem {
                once: EventDeduplication {
                    key: key_of("link", id.as_bytes()),
                    window_ms: config.window_ms(),
                },
                origin: PullOrigin {
                    accepted_at: None,
                    letter: letter.map(|letter| Box::new(storable(letter, catalog.version))),
                },
                receives: 0,
                ttl_ends: None,
            };
            if let Some(queue) = shared_queue {
                keep_history(&mut item, queue, &past, now);
            }
            items.push(item);
            events.push(event);
        }

        let origin = Origin::Pulled(Pulls {
            link: counted_for,
            kind,
            is_redrive: counted_for.is_none(),
            items,
            now,
        });

        let account = name.account().unwrap_or(self.context.account());
        self.store_linked(to, events, &origin, &mut self.context.admit(account)?)
            .await
    }

    /// Estimates how many messages of `bytes` an inbound link can store. Needs the link's context.
    ///
    /// # Errors
    /// The reason why the destination can accept no message now.
    pub async fn capacity(self, link: &Link, bytes: u64) -> Result<Capacity, ServiceError> {
        let catalog = self.context.full_catalog();
        let local = &link.settings.config.local;
        let (Destination::Queue(name) | Destination::Topic(name)) = local;
        self.check_storage_in(name.account().unwrap_or_default())?;

        // Only the queues that refuse a message when they are full limit the capacity.
        let queues = match local {
            Destination::Queue(name) => {
                let may_drop = current_config(&catalog, link).drops_oldest(catalog.version);
                let can_refuse = |queue: &&Arc<Queue>| {
                    let drops = may_drop && queue.settings.config.overflow == Overflow::DropOldest;
                    queue.is_bounded() && !drops
                };
                Vec::from_iter(catalog.queues.get(name).filter(can_refuse))
            }
            Destination::Topic(name) => refusing_queues(&catalog, name),
        };

        let mut max = self.within_rates(&catalog, local, bytes)?;
        for partition in queues.into_iter().flat_map(|queue| queue.partitions()) {
            let read = self
                .context
                .read(partition.group, Query::FreeCapacity(partition.id));
            let free: FreeCapacity = read.await??;
            max = max.min(count_fitting(&free, bytes));
        }

        match (max, local) {
            (0, Destination::Queue(name)) => Err(Refusal::QueueFull(name.to_string()).into()),
            (0, Destination::Topic(_)) => Ok(Capacity::Doubtful),
            _ => Ok(Capacity::Messages(max)),
        }
    }

    /// Returns how many messages of `bytes` the rate limits allow in two seconds.
    fn within_rates(
        self,
        catalog: &Catalog,
        local: &Destination,
        bytes: u64,
    ) -> Result<u64, ServiceError> {
        let (Destination::Queue(name) | Destination::Topic(name)) = local;
        let rate_limit = match local {
            Destination::Queue(_) => catalog.queues.get(name).map(|queue| {
                let rate = queue.settings.config.max_sent_per_second;
                (Limited::Sent(queue.id), rate)
            }),
            Destination::Topic(_) => catalog.topics.get(name).map(|route| {
                let rate = route.topic.settings.config.max_published_per_second;
                (Limited::Published(route.topic.id), rate)
            }),
        };

        // Taking zero fails while earlier messages have overdrawn the rate limit.
        self.context.take_bytes([0].into_iter())?;
        if let Some((limited, rate)) = rate_limit {
            self.state.rates.take(limited, rate, 0)?;
        }

        // The lower rate applies: the account's for bytes, or the destination's for messages.
        let account = catalog.account(name.account().unwrap_or_default());
        let byte_rate = account.and_then(|account| account.limits.of_requests().bytes_per_second);
        let by_size = byte_rate.map(|rate| u64::from(rate).div_ceil(bytes.max(1)));
        let by_count = rate_limit.and_then(|(_, rate)| rate).map(u64::from);
        let per_second = by_size.into_iter().chain(by_count).min();
        Ok(per_second.map_or(u64::MAX, |rate| 2 * rate))
    }

    /// Returns how many messages the waiting consumers of a queue that this node leads have
    /// requested. Returns 0 while a keyed queue has ready messages, because those are blocked and
    /// further ones could be too.
    pub async fn demand(self, queue: &str) -> u32 {
        let Some(queue) = self.context.known_queue(queue) else {
            return 0;
        };

        let demand = self.context.unscoped().log().demand(queue.group, queue.id);
        // Messages beyond `max_leased` would wait here, while consumers at the source are idle.
        let demand = demand.min(queue.settings.config.max_leased.unwrap_or(u32::MAX));
        if demand == 0 || !queue.settings.config.kind.has_lanes() {
            return demand;
        }

        for partition in queue.partitions() {
            let query = Query::Counters(partition.id);
            let counters = self
                .context
                .read::<QueueCounters>(partition.group, query)
                .await;
            if !matches!(counters, Ok(Ok(counters)) if counters.ready == 0) {
                return 0;
            }
        }
        demand
    }
}

/// Lets a message of a shared `queue` keep the age and the receive count that it had at its source.
fn keep_history(item: &mut PulledItem, queue: &Queue, history: &SourceHistory, now: Timestamp) {
    item.receives = history.receives;

    let Some(sent_at) = history.sent_at else {
        return;
    };
    let config = &queue.settings.config;
    item.origin.accepted_at = Some(retention_start(config.retention_seconds, sent_at, now));
    if let Some(ttl_seconds) = config.ttl_seconds {
        let expires_at = sent_at.plus_ms(ttl_seconds * 1_000);
        item.ttl_ends = Some(expires_at.max(now.plus_ms(TTL_LEFT_MS_MIN)));
    }
}

/// Returns how many messages of `message_bytes` fit into the `free` capacity of a queue.
fn count_fitting(free: &FreeCapacity, message_bytes: u64) -> u64 {
    let message_bytes = message_bytes.max(1);
    let by_size = if !free.drops_oldest {
        // The last message may exceed the limit.
        free.bytes.div_ceil(message_bytes)
    } else if free.is_empty {
        // Exceeding the limit would drop older messages, but there are none.
        (free.bytes / message_bytes).max(1)
    } else {
        free.bytes / message_bytes
    };
    free.entries.min(by_size)
}

/// Returns the configuration that `catalog` has for a running link. A new format can add a setting
/// without a new version, and so without restarting the link.
fn current_config<'c>(catalog: &'c Catalog, link: &'c Link) -> &'c LinkConfig {
    let stored = catalog.links.get(&link.name);
    &stored.map_or(link, Arc::as_ref).settings.config
}

/// Returns the queue that a link's dead letters go back to: its buffer, or its local queue.
pub(super) fn source_queue<'c>(catalog: &'c Catalog, link: &Link) -> Option<&'c Arc<Queue>> {
    match &link.settings.config.local {
        Destination::Queue(name) => catalog.queues.get(name),
        Destination::Topic(_) => catalog.link_parts(link).map(|(_, buffer)| buffer),
    }
}

/// Returns the source name that is recorded in a link's dead letters.
pub(super) fn letter_name(link: &Link) -> String {
    if let Destination::Queue(name) = &link.settings.config.local {
        return name.to_string();
    }
    Parts::buffer_name(&link.name)
}

/// Links a pulled dead letter to the local queue with its source's name, if `destination` is that
/// queue's dead-letter queue. The condition keeps the remote side from choosing where a redrive
/// delivers.
fn adopt_letter(
    catalog: &Catalog,
    destination: &Name,
    letter: DeadLetterOrigin,
) -> DeadLetterOrigin {
    // Translate the source's name into the destination's account. The buffer of a remote link
    // must not be taken for that of a local one.
    let mut short_name = Account::split(&letter.name).1;
    if Parts::link_name(short_name).is_some() {
        short_name = "link";
    }
    let account = destination.account().unwrap_or_default();
    let name = account
        .full(&cut(short_name, limit::NAME_BYTES_MAX))
        .into_owned();
    let leads_here = |queue: &&Arc<Queue>| {
        let rule = queue.settings.config.dead_letter.as_ref();
        rule.is_some_and(|rule| rule.queue == *destination)
    };
    let source = catalog.queues.get(&*name).filter(leads_here);

    DeadLetterOrigin {
        queue: source.map_or(NO_QUEUE, |source| source.id),
        name,
        ..letter
    }
}

/// Adapts a dead letter's origin to the cluster's format and to the size limit of its reason.
fn storable(mut letter: DeadLetterOrigin, format: FormatVersion) -> DeadLetterOrigin {
    letter.cause = letter.cause.stored_at(format);
    letter.reason = letter
        .reason
        .map(|reason| cut(&reason, limit::REJECT_REASON_BYTES_MAX));
    letter
}

/// Returns the time from which a shared queue's retention counts. At least half of the retention is
/// left, since the source may retain messages for longer.
fn retention_start(retention: Option<u64>, sent_at: Timestamp, now: Timestamp) -> Timestamp {
    let age_ms_max = retention.map_or(u64::MAX, |seconds| {
        let retention_ms = seconds * 1_000;
        retention_ms
            .saturating_sub(RETENTION_LEFT_MS_MIN)
            .min(retention_ms / 2)
    });
    sent_at.max(Timestamp(now.0.saturating_sub(age_ms_max)))
}

/// Returns the queues that refuse a publish to `topic` when they are full.
fn refusing_queues<'c>(catalog: &'c Catalog, topic: &Name) -> Vec<&'c Arc<Queue>> {
    // Only the subscriptions that deliver during the publish can make it fail.
    let route = catalog.topics.get(topic).into_iter();
    let synchronous = route
        .flat_map(|route| route.subscriptions.values())
        .map(|subscription| &subscription.settings.config)
        .filter(|config| config.run.is_at_publish() && !config.paused);

    let queues = synchronous
        .flat_map(|config| config.to.iter())
        .flat_map(|(_, destination)| match destination {
            DestinationRef::Queue(name) => Vec::from_iter(catalog.queues.get(name)),
            DestinationRef::Topic(name) => catalog.reachable(name),
        });
    queues.filter(|queue| queue.rejects_when_full()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_old_message_keeps_half_of_the_retention() {
        const DAY: u64 = 86_400;
        let now = Timestamp(20 * DAY * 1_000);
        let age = |retention, seconds: u64| {
            let sent_at = Timestamp(now.0 - seconds * 1_000);
            now.since(retention_start(retention, sent_at, now)) / 1_000
        };
        assert_eq!(age(Some(4 * DAY), DAY), DAY);
        assert_eq!(age(Some(4 * DAY), 5 * DAY), 2 * DAY);
        assert_eq!(age(Some(70), 45), 10);
        assert_eq!(age(None, 5 * DAY), 5 * DAY);
    }
}
