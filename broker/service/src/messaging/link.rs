//! The local operations of links.
//!
//! The `link` crate talks to the remote side, and calls these. An outbound link reads its `buffer`,
//! and the other cluster accepts the batches in `target`; `gap` finds the events that it lacks. An
//! inbound link stores its messages with `pulled`. `letters` redrives the dead letters of links.

mod buffer;
mod gap;
mod letters;
mod pulled;
mod target;

use std::sync::Arc;

use millrace_model::catalog::{Link, Queue};
use millrace_model::config::subscription::{Destination, DestinationRef};
use millrace_model::log::outcome::Accepted;
use millrace_model::{Event, GroupId, KeyScope, Query, Refusal};

use super::Messaging;
use super::event::{Incoming, Options, Refused};
use super::transfer::Origin;
use crate::base::error::ServiceError;
use crate::context::commit::GroupResult;
use crate::context::leadership::Leadership;
use crate::limits::memory::admission::Permit;

pub use pulled::{Capacity, Pulled, SourceHistory};

/// The result of storing a link's batch.
#[derive(Debug)]
pub struct BatchResult {
    /// For each event before the first failure, whether it had already been stored.
    pub duplicates: Vec<bool>,
    /// The first event that was not stored, if any.
    pub stopped: Option<Stopped>,
}

/// The first event of a link's batch that was not stored.
#[derive(Debug)]
pub struct Stopped {
    /// Its index in the batch.
    pub at: usize,
    /// The cause.
    pub error: ServiceError,
}

impl Stopped {
    /// Returns whether the event itself is the cause, so that a retry cannot help. The limits of a
    /// whole request give the same errors, so this is certain only for the first event of a batch.
    #[must_use]
    pub fn is_permanent(&self) -> bool {
        !self.is_plugin_failure()
            && matches!(
                self.error,
                ServiceError::Problem(_) | ServiceError::Problems(_) | ServiceError::Rejected(_)
            )
    }

    /// Returns whether a plugin has failed on the event, and may not fail next time.
    pub(super) fn is_plugin_failure(&self) -> bool {
        matches!(self.error.code(), "deferred_by_plugin" | "admission_failed")
    }
}

impl Leadership {
    /// Returns all links, each with whether this node runs it. A node runs an unpaused link if it
    /// leads the group of its buffer or destination.
    pub fn links(&self) -> impl Iterator<Item = (&Arc<Link>, bool)> {
        self.catalog.links.values().map(|link| {
            let config = &link.settings.config;
            let group = match (self.catalog.link_parts(link), &config.local) {
                (Some((_, buffer)), _) => Some(buffer.group),
                (None, Destination::Queue(name)) => {
                    self.catalog.queues.get(name).map(|queue| queue.group)
                }
                (None, Destination::Topic(name)) => {
                    self.catalog.topics.get(name).map(|route| route.topic.group)
                }
            };

            let is_led_here = group.is_some_and(|group| self.groups.contains(&group));
            (link, !config.paused && is_led_here)
        })
    }
}

impl Messaging<'_> {
    /// Counts the events that a link has stored in a local topic or queue.
    pub(crate) async fn count_stored(
        self,
        link: u64,
        to: DestinationRef<'_>,
    ) -> Result<u64, ServiceError> {
        let scopes: Vec<_> = match to {
            DestinationRef::Topic(name) => {
                let topic = self.context.topic(name.as_str()).await?;
                vec![(topic.group, KeyScope::Topic(topic.id))]
            }
            DestinationRef::Queue(name) => {
                let queue = self.context.queue(name.as_str()).await?;
                let partitions = queue.partitions();
                partitions
                    .map(|partition| (partition.group, KeyScope::Queue(partition.id)))
                    .collect()
            }
        };

        let mut sum = 0_u64;
        for (group, scope) in scopes {
            let [count] = self.link_record(group, scope, link).await??;
            sum = sum.saturating_add(count);
        }
        Ok(sum)
    }

    /// Publishes or sends the events of a link or a push in order, and stops at the first that is
    /// refused.
    pub(super) async fn store_linked(
        self,
        to: DestinationRef<'_>,
        events: Vec<Result<Event, Refused>>,
        origin: &Origin,
        permit: &mut Permit,
    ) -> Result<BatchResult, ServiceError> {
        let is_pulled = matches!(origin, Origin::Pulled(_));
        let mut options = Options::default();
        let events = events
            .into_iter()
            .map(|result| result.map(|event| Incoming::linked(event, is_pulled)))
            .collect();

        let published = match to {
            DestinationRef::Topic(name) => {
                let topic = self.context.topic(name.as_str()).await?;
                self.publish_events(&topic, events, options, Some(origin), false, permit)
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
                self.send_if(&queue, events, options, Some(origin), &check)
                    .await?
            }
        };

        let mut duplicates = Vec::new();
        let mut stopped = None;
        for (_, event) in published.events() {
            match &event.result {
                Ok(accepted) => duplicates.push(accepted.is_duplicate),
                Err(error) => {
                    stopped = Some(Stopped {
                        at: duplicates.len(),
                        error: error.clone(),
                    });
                    break;
                }
            }
        }
        Ok(BatchResult {
            duplicates,
            stopped,
        })
    }

    /// Reads the `N` numbers that a topic or queue keeps for a link's `stream`. Missing ones are 0.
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

        // The record has the form of a request's results, with one number in each sequence.
        Ok(stored.map(|stored| {
            let mut numbers = stored.into_iter().flatten().flatten();
            std::array::from_fn(|_| numbers.next().map_or(0, |accepted| accepted.sequence))
        }))
    }
}

/// Refuses a partitioned queue, because a stream's mark and events must be written in one group.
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
