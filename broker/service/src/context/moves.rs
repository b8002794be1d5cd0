//! Waits for topics and queues that are moving between groups.

use std::sync::Arc;

use futures::future::try_join_all;
use millrace_model::{Catalog, DeduplicationKey, GroupId, KeyScope, Refusal};
use tokio::time::Instant;

use super::Context;
use super::locate::MOVE_MAX;
use crate::base::backoff::wait;
use crate::base::error::ServiceError;

impl Context {
    /// Waits a limited time for a queue's move to end, for requests that miss entries in transit.
    pub(crate) async fn await_arrival(&self, queue: &str) -> Result<(), ServiceError> {
        let until = Instant::now() + MOVE_MAX;
        let mut attempt = 0;
        loop {
            let catalog = self.fresh().await?;
            let is_moving = catalog
                .queues
                .get(queue)
                .is_some_and(|queue| queue.moving.is_some());
            if !is_moving || Instant::now() >= until {
                return Ok(());
            }

            attempt += 1;
            wait(attempt).await;
        }
    }

    /// Returns a fresh catalog that the group of `topic` has adopted, for requests about the
    /// topic's events, cursors, plugin state and parked lists. Waits while those are being copied.
    pub(crate) async fn fresh_for_topic(&self, topic: &str) -> Result<Arc<Catalog>, ServiceError> {
        let until = Instant::now() + MOVE_MAX;
        let mut attempt = 0;
        loop {
            let catalog = self.fresh().await?;
            let Some(route) = catalog.topics.get(topic) else {
                return Ok(catalog);
            };
            if route.topic.arriving_from().is_none() {
                self.log().adopted(route.topic.group, route.since).await?;
                return Ok(catalog);
            }

            if Instant::now() >= until {
                return Err(Refusal::TopicMoving.into());
            }
            attempt += 1;
            wait(attempt).await;
        }
    }

    /// Runs `work` with the catalog of [`Self::fresh_for_topic`]. Repeats it if the topic has begun
    /// to move since that catalog was read.
    pub(crate) async fn with_topic<T, F>(
        &self,
        topic: &str,
        work: impl Fn(Arc<Catalog>) -> F,
    ) -> Result<T, ServiceError>
    where
        F: Future<Output = Result<T, ServiceError>>,
    {
        let until = Instant::now() + MOVE_MAX;
        let mut attempt = 0;
        loop {
            let catalog = self.fresh_for_topic(topic).await?;
            match work(catalog).await {
                Err(ServiceError::Refused(Refusal::TopicMoving)) if Instant::now() < until => {}
                result => return result,
            }

            attempt += 1;
            wait(attempt).await;
        }
    }

    /// Returns whether the new group of a moving resource can deduplicate these keys: the old group
    /// has frozen the resource, and has no record of them that the new group lacks.
    pub(crate) async fn keys_have_arrived(
        &self,
        from: GroupId,
        to: GroupId,
        scope: KeyScope,
        keys: Vec<DeduplicationKey>,
    ) -> Result<bool, ServiceError> {
        let checks = keys.into_iter().map(|key| async move {
            Ok::<_, ServiceError>(match self.results_of_key(from, scope, key, true).await? {
                Ok(None) => true,
                Err(Refusal::TopicMoving | Refusal::QueueMoving(_)) => false,
                old => old == self.results_of_key(to, scope, key, false).await?,
            })
        });
        Ok(!try_join_all(checks).await?.contains(&false))
    }
}
