//! The local operations of links.

mod buffer;
mod target;

use std::sync::Arc;

use millrace_model::catalog::{Link, Queue};
use millrace_model::command::Once;
use millrace_model::outcome::Accepted;
use millrace_model::subscription::{Destination, DestinationRef};
use millrace_model::{Event, GroupId, KeyScope, Query, Refusal};

use super::Messaging;
use super::event::{Incoming, Options, Refused, key_of};
use super::transfer::Origin;
use crate::base::error::ServiceError;
use crate::context::commit::GroupResult;
use crate::context::leadership::Leadership;
use crate::limits::memory::Permit;

/// The first event of a link's batch that was not stored.
#[derive(Debug)]
pub struct Stopped {
    /// Its index in the batch.
    pub at: usize,
    /// The cause.
    pub error: ServiceError,
}

impl Stopped {
    /// Whether the event itself is the cause, so that waiting does not help. Limits of a whole
    /// request can look the same, so only the first event of a batch is rejected for certain.
    #[must_use]
    pub fn is_permanent(&self) -> bool {
        !matches!(self.error.code(), "deferred_by_plugin" | "admission_failed")
            && matches!(
                self.error,
                ServiceError::Problem(_) | ServiceError::Problems(_) | ServiceError::Rejected(_)
            )
    }
}

impl Leadership {
    /// All links, each with whether this node runs it: it leads the buffer or the destination.
    pub fn links(&self) -> impl Iterator<Item = (&Arc<Link>, bool)> {
        self.catalog.links.values().map(|link| {
            let config = &link.settings.config;
            let group = match (self.catalog.link_parts(link), &config.local) {
                (Some((_, buffer)), _) => Some(buffer.group),
                (None, Destination::Queue(name)) => {
                    self.catalog.queues.get(name).map(|it| it.group)
                }
                (None, Destination::Topic(name)) => {
                    self.catalog.topics.get(name).map(|it| it.topic.group)
                }
            };
            (
                link,
                !config.paused && group.is_some_and(|it| self.groups.contains(&it)),
            )
        })
    }
}

impl Messaging<'_> {
    /// Stores messages of a link in order, each once for its id within `window_ms`. Needs an
    /// unscoped context.
    ///
    /// # Errors
    /// An error that is not about one message. A retry is safe.
    pub async fn store_pulled(
        self,
        to: DestinationRef<'_>,
        messages: Vec<(&str, Result<Event, Refused>)>,
        window_ms: u64,
    ) -> Result<Option<Stopped>, ServiceError> {
        let (DestinationRef::Queue(name) | DestinationRef::Topic(name)) = to;
        self.check_storage_in(name.account().unwrap_or_default())?;
        let (keys, events) = messages
            .into_iter()
            .map(|(id, event)| {
                (
                    Once {
                        key: key_of("link", id.as_bytes()),
                        window_ms,
                    },
                    event,
                )
            })
            .unzip();
        self.store_linked(
            to,
            events,
            &Origin::Pulled(keys),
            &mut self.context.admit()?,
        )
        .await
    }

    /// How many messages the consumers ask for that wait on an empty queue which this node leads.
    #[must_use]
    pub fn demand(self, queue: &str) -> u32 {
        self.context.known_queue(queue).map_or(0, |it| {
            self.context.unscoped().log().demand(it.group, it.id)
        })
    }

    async fn store_linked(
        self,
        to: DestinationRef<'_>,
        events: Vec<Result<Event, Refused>>,
        origin: &Origin,
        permit: &mut Permit,
    ) -> Result<Option<Stopped>, ServiceError> {
        let events = events
            .into_iter()
            .map(|it| it.map(Incoming::linked))
            .collect();
        let (mut options, is_pulled) = (Options::default(), matches!(origin, Origin::Pulled(_)));
        let published = match to {
            DestinationRef::Topic(name) => {
                let topic = self.context.topic(name.as_str()).await?;
                self.publish_events(&topic, events, (options, Some(origin)), false, permit)
                    .await?
            }
            DestinationRef::Queue(name) => {
                let queue = self.context.queue(name.as_str()).await?;
                // A pulled message has served its delay at the source.
                options.delay_ms = is_pulled.then_some(0);
                let check = |queue: &Queue| {
                    if is_pulled {
                        Ok(())
                    } else {
                        check_unpartitioned(queue)
                    }
                };
                self.send_if(&queue, events, (options, Some(origin)), &check)
                    .await?
            }
        };
        Ok(published.events().enumerate().find_map(|(at, (_, it))| {
            Some(Stopped {
                at,
                error: it.result.clone().err()?,
            })
        }))
    }

    async fn link_record<const N: usize>(
        self,
        group: GroupId,
        scope: KeyScope,
        stream: u64,
    ) -> GroupResult<[u64; N]> {
        let stored = self
            .context
            .read::<Option<Vec<Result<Accepted, Refusal>>>>(group, Query::LinkRecord(scope, stream))
            .await?;
        Ok(stored.map(|stored| {
            let mut numbers = stored.into_iter().flatten().flatten();
            std::array::from_fn(|_| numbers.next().map_or(0, |it| it.sequence))
        }))
    }
}

/// A stream's mark and its events must be written in one group.
fn check_unpartitioned(queue: &Queue) -> Result<(), ServiceError> {
    if !queue.is_partitioned() && queue.settings.config.partitions_max() == 1 {
        return Ok(());
    }
    Err(Refusal::Partitioned(format!(
        "queue {:?} has or may get partitions: link to a topic that delivers to it",
        queue.name
    ))
    .into())
}
