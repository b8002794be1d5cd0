//! Accepts the batches of another cluster's outbound link.

use std::time::Duration;

use millrace_model::config::link::{BatchHead, BatchReceipt, BatchRefusal, Mark, Path};
use millrace_model::config::subscription::DestinationRef;
use millrace_model::{Event, Feature, KeyScope, Refusal};
use tokio::time::{Instant, timeout};

use super::check_unpartitioned;
use crate::auth::access::Principal;
use crate::base::error::ServiceError;
use crate::base::lookup;
use crate::limits::memory::admission::Permit;
use crate::messaging::Messaging;
use crate::messaging::event::Refused;
use crate::messaging::transfer::Origin;

/// How long a batch waits for those before it, which travel on other connections.
const TURN_MAX: Duration = Duration::from_secs(10);

/// How often a waiting batch checks whether another node has committed its predecessors.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

impl Messaging<'_> {
    /// Authorizes [`Self::accept_batch`], before the batch is read.
    ///
    /// # Errors
    /// `forbidden`, `upgrade_first`, `account_full`.
    pub async fn may_accept_batch(
        self,
        principal: Principal,
        to: DestinationRef<'_>,
    ) -> Result<(), ServiceError> {
        self.auth().authorize_for(principal, to).await?;
        if !self.context.format().has(Feature::Links) {
            return Err(ServiceError::problem(
                "",
                "upgrade_first",
                "the target cluster must finish its upgrade before it accepts links",
            ));
        }
        self.check_storage()
    }

    /// Stores a batch if it follows its stream's mark, and returns the mark. It waits for earlier
    /// batches unless the client `has_left`.
    ///
    /// # Errors
    /// `link_to_itself`, `invalid_value`, or those of a publish or send.
    pub async fn accept_batch(
        self,
        to: DestinationRef<'_>,
        head: BatchHead,
        events: Vec<Result<Event, Refused>>,
        permit: &mut Permit,
        has_left: &(dyn Fn() -> bool + Sync),
    ) -> Result<BatchReceipt, ServiceError> {
        self.context.check_other_cluster(head.cluster)?;
        ServiceError::check_range("/head/stream", head.stream, 1, u64::MAX)?;
        let positions = std::iter::once(&head.after).chain(&head.sequences);
        let is_ascending = positions.is_sorted_by(|earlier, later| earlier < later);
        if head.sequences.len() != events.len() || !is_ascending {
            return Err(ServiceError::problem(
                "/head/sequences",
                "invalid_value",
                "must have one sequence for each event, ascending from `after`",
            ));
        }

        // A batch that is empty or out of turn only gets the mark.
        let mut refusal = None;
        if !events.is_empty() && self.await_turn(to, &head, has_left).await? {
            refusal = self.store_batch(to, &head, events, permit).await?;
        }
        self.receipt(to, head.stream, refusal).await
    }

    /// Adds the source to each event's path, and stores the events. Returns the first refusal.
    async fn store_batch(
        self,
        to: DestinationRef<'_>,
        head: &BatchHead,
        events: Vec<Result<Event, Refused>>,
        permit: &mut Permit,
    ) -> Result<Option<BatchRefusal>, ServiceError> {
        let extend_path = |event: Result<Event, Refused>| {
            let mut event = event?;
            Path::extend(&mut event, head.cluster).map_err(ServiceError::Problem)?;
            Ok(event)
        };
        let events = events.into_iter().map(extend_path).collect();

        let origin = Origin::Stream(head.clone());
        let stopped = match self.store_linked(to, events, &origin, permit).await {
            Ok(stored) => stored.stopped,
            // The mark has moved meanwhile, which the source learns from the receipt.
            Err(ServiceError::Refused(Refusal::LinkMoved)) => return Ok(None),
            Err(error) => return Err(error),
        };

        let Some(stopped) = stopped else {
            // Wake the next batch of the stream, if it is waiting.
            let position = head.sequences[head.sequences.len() - 1];
            drop(self.state.link_positions.send((head.stream, position)));
            return Ok(None);
        };
        let cause = stopped.error.to_declined();
        Ok(Some(BatchRefusal {
            sequence: head.sequences[stopped.at],
            code: cause.code,
            detail: cause.detail,
            permanent: stopped.is_permanent(),
        }))
    }

    async fn receipt(
        self,
        to: DestinationRef<'_>,
        stream: u64,
        refusal: Option<BatchRefusal>,
    ) -> Result<BatchReceipt, ServiceError> {
        let mark = self.mark(to, stream).await?;
        let context = self.context;
        let created_at = match to {
            DestinationRef::Topic(name) => context.topic(name.as_str()).await?.settings.created_at,
            DestinationRef::Queue(name) => context.queue(name.as_str()).await?.settings.created_at,
        };

        Ok(BatchReceipt {
            cluster: context.cluster_tag()?,
            position: mark.position,
            count: mark.count,
            time: mark.time,
            refusal,
            created_at: Some(created_at.0),
            backup_at: context.full_catalog().recovery.backup_at.map(|time| time.0),
        })
    }

    /// Waits for the batch's predecessors, and returns whether it is next.
    async fn await_turn(
        self,
        to: DestinationRef<'_>,
        head: &BatchHead,
        has_left: &(dyn Fn() -> bool + Sync),
    ) -> Result<bool, ServiceError> {
        let mut positions = self.state.link_positions.subscribe();
        let until = Instant::now() + TURN_MAX;
        loop {
            let position = self.mark(to, head.stream).await?.position;
            if position >= head.after
                || Instant::now() >= until
                || self.context.is_stopping()
                || has_left()
            {
                return Ok(position == head.after);
            }

            let announced =
                async { while positions.recv().await != Ok((head.stream, head.after)) {} };
            if timeout(POLL_INTERVAL, announced).await.is_ok() {
                return Ok(true);
            }
        }
    }

    async fn mark(self, to: DestinationRef<'_>, stream: u64) -> Result<Mark, ServiceError> {
        let numbers = match to {
            DestinationRef::Topic(name) => {
                // A stale catalog could name a group without the mark, which would look like loss.
                let catalog = self.context.fresh_for_topic(name.as_str()).await?;
                let topic = &lookup::topic(&catalog, name.as_str())?.topic;
                self.link_record(topic.group, KeyScope::Topic(topic.id), stream)
                    .await??
            }
            DestinationRef::Queue(name) => {
                self.context
                    .locate(name.as_str(), |_, queue| async move {
                        check_unpartitioned(&queue)?;
                        self.link_record(queue.group, KeyScope::Queue(queue.id), stream)
                            .await
                    })
                    .await?
            }
        };
        Ok(numbers.into())
    }
}
