//! Publishes the messages of a queue, or the responses to them, to the topic that its push feeds.
//!
//! The events are stored as those of an inbound link: in order, and once for each message id. The
//! pusher acknowledges a message only afterwards, so a crash repeats the publish and loses nothing.

use std::collections::BTreeMap;
use std::sync::Arc;

use millrace_model::catalog::{Queue, Topic};
use millrace_model::config::subscription::DestinationRef;
use millrace_model::log::command::{EventDeduplication, PullKind, PullOrigin};
use millrace_model::log::query::HeldPage;
use millrace_model::messaging::feed::{self, SourceEvent};
use millrace_model::{
    DeduplicationKey, Event, Name, Origin, Query, Timestamp, TopicId, Unavailable, limit,
};
use parking_lot::Mutex;

use super::event::key_of;
use super::link::Stopped;
use super::transfer::{self, PulledItem, Pulls};
use crate::{Messaging, ServiceError};

/// A queue and the topic that it feeds, with their full names.
#[derive(Debug)]
pub struct Feed {
    queue: Name,
    topic: Name,
    /// The name and creation time of each topic that messages came from. The catalog has no index
    /// by id.
    sources: Mutex<BTreeMap<TopicId, Option<(Name, Timestamp)>>>,
}

/// A leased message, and the event to publish for it.
#[derive(Clone, Debug)]
pub struct FeedMessage {
    /// Identifies the message in all its attempts.
    pub id: String,
    /// Its sequence in the queue.
    pub sequence: u64,
    /// The message itself, or the reply to it.
    pub event: Event,
}

/// Why the first message of a batch was not published.
#[derive(Debug)]
pub enum FeedError {
    /// It has left its queue, for example by an erasure.
    Missing,
    /// The topic refuses its event, and a retry cannot help.
    Refused(ServiceError),
    /// The admission has failed on its event, and may pass it later.
    Failed(ServiceError),
    /// The topic is full or unavailable. The event may have been stored nevertheless.
    Blocked(ServiceError),
}

impl Feed {
    /// Returns `None` if the queue feeds no topic.
    #[must_use]
    pub fn of(queue: &Queue) -> Option<Self> {
        Some(Self {
            queue: queue.name.clone(),
            topic: queue.settings.config.fed_topic()?.clone(),
            sources: Mutex::default(),
        })
    }
}

impl Messaging<'_> {
    /// Publishes the events of messages in order, and returns how many from the start have theirs
    /// now. Needs an unscoped context.
    ///
    /// # Errors
    /// The reason why the first has none.
    pub async fn feed(self, feed: &Feed, messages: Vec<FeedMessage>) -> Result<usize, FeedError> {
        let topic = self.context.topic(feed.topic.as_str()).await;
        let topic = topic.map_err(FeedError::Blocked)?;
        let Some(first_key) = messages.first().map(|message| key(&message.id)) else {
            return Ok(0);
        };
        let is_alone = messages.len() == 1;

        let stopped = match self.publish_fed(feed, &topic, messages).await {
            Ok((0, None)) => return Err(FeedError::Missing),
            Ok((0, Some(stopped))) => stopped,
            Ok((count, _)) => return Ok(count),
            Err(error @ ServiceError::Unavailable(Unavailable::TooLarge { .. })) => {
                return Err(FeedError::Refused(error));
            }
            Err(error) => return Err(FeedError::Blocked(error)),
        };

        // The checks run before the deduplication, and an earlier response may have passed them.
        let earlier = self.find_earlier_before_refusal(&topic, first_key).await;
        if earlier.map_err(FeedError::Blocked)?.is_some() {
            return Ok(1);
        }

        let has_failed = stopped.is_plugin_failure();
        if !has_failed && !stopped.is_permanent() {
            return Err(FeedError::Blocked(stopped.error));
        }
        if is_alone {
            self.count_refused(&topic, &stopped.error, 1);
        }
        if has_failed {
            return Err(FeedError::Failed(stopped.error));
        }
        Err(FeedError::Refused(stopped.error))
    }

    /// Returns whether the message with this id is known to have its event already.
    pub async fn is_fed(self, feed: &Feed, id: &str) -> bool {
        let Ok(topic) = self.context.topic(feed.topic.as_str()).await else {
            return false;
        };
        matches!(
            self.find_earlier_publish(&topic, key(id)).await,
            Ok(Some(_))
        )
    }

    /// Returns the number of stored events, and the refusal of the next one.
    async fn publish_fed(
        self,
        feed: &Feed,
        topic: &Arc<Topic>,
        mut messages: Vec<FeedMessage>,
    ) -> Result<(usize, Option<Stopped>), ServiceError> {
        let account = feed.queue.account().unwrap_or_default();
        let queue = self.context.queue(feed.queue.as_str()).await?;
        self.check_storage_besides(&queue)?;

        // A rate limit lets a batch overdraw it.
        let config = &topic.settings.config;
        if let Some(rate) = config.max_published_per_second {
            messages.truncate(rate as usize);
        }
        let window_seconds = config
            .deduplication_seconds
            .max(limit::FEED_WINDOW_SECONDS_MIN);

        let origins = self.origins(&queue, &messages).await?;
        let queue_name = feed.queue.short(account);
        let mut items = Vec::with_capacity(messages.len());
        let mut events = Vec::with_capacity(messages.len());
        for mut message in messages {
            let Some(origin) = origins.get(&message.sequence) else {
                break;
            };
            let source = origin.and_then(|origin| self.source_event(feed, origin));
            feed::link(&mut message.event, &queue_name, source);

            events.push(Ok(message.event));
            items.push(PulledItem {
                once: EventDeduplication {
                    key: key(&message.id),
                    window_ms: window_seconds * 1_000,
                },
                origin: PullOrigin::default(),
                receives: 0,
                ttl_ends: None,
            });
        }
        if events.is_empty() {
            return Ok((0, None));
        }

        let origin = transfer::Origin::Pulled(Pulls {
            link: None,
            kind: PullKind::Waiting,
            is_redrive: false,
            items,
            now: self.context.clock().now(),
        });
        let mut permit = self.context.admit(account)?;
        let to = DestinationRef::Topic(&feed.topic);
        let stored = self.store_linked(to, events, &origin, &mut permit).await?;
        Ok((stored.duplicates.len(), stored.stopped))
    }

    /// Returns the origin of each message that the queue still has. This is read just before the
    /// publish, since a call can take minutes, and an erased message must give no event.
    async fn origins(
        self,
        queue: &Queue,
        messages: &[FeedMessage],
    ) -> Result<BTreeMap<u64, Option<Origin>>, ServiceError> {
        let mut by_partition = BTreeMap::<_, Vec<u64>>::new();
        for message in messages {
            let partition = queue.partition_with(message.sequence);
            let sequences = by_partition.entry((partition.group, partition.id));
            sequences.or_default().push(message.sequence);
        }

        let mut origins = BTreeMap::new();
        for ((group, queue), sequences) in by_partition {
            let query = Query::HeldAt { queue, sequences };
            let page: HeldPage = self.context.read(group, query).await??;
            let held = page.messages.into_iter();
            origins.extend(held.map(|message| (message.sequence, message.origin)));
        }
        Ok(origins)
    }

    /// Names an origin, unless its topic is deleted or belongs to another account.
    fn source_event(self, feed: &Feed, origin: Origin) -> Option<SourceEvent> {
        let account = feed.queue.account();
        let find = || {
            let catalog = self.context.full_catalog();
            let mut topics = catalog.topics.values().map(|route| &route.topic);
            let topic = topics.find(|topic| topic.id == origin.topic)?;
            let name = topic.name.short(account.unwrap_or_default());
            (topic.name.account() == account).then_some((name, topic.settings.created_at))
        };

        let mut sources = feed.sources.lock();
        let (topic, created_at) = sources.entry(origin.topic).or_insert_with(find).clone()?;
        Some(SourceEvent {
            topic,
            sequence: origin.sequence,
            created_at,
        })
    }
}

fn key(id: &str) -> DeduplicationKey {
    key_of("push", id.as_bytes())
}
