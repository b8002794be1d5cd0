//! Looks up the present state of an event's messages and parked entries.

use millrace_model::catalog::Subscription;
use millrace_model::{Name, QueueId, Refusal, SubscriptionId};

use super::Explainer;
use super::version::queue;
use crate::ServiceError;
use crate::observe::explanation::{DeliveryState, DeliveryStatus};

impl Explainer<'_> {
    /// Where an entry of a queue is now.
    pub(super) async fn entry(
        &self,
        subscription: Option<&Subscription>,
        id: QueueId,
        sequence: u64,
    ) -> Result<DeliveryStatus, ServiceError> {
        let queue = subscription.and_then(|one| queue(self.catalog, one, id));
        let is_there = |name: &&Name| self.catalog.queues.get(*name).is_some_and(|it| it.id == id);
        if queue.as_ref().is_some_and(|name| name.account().is_some()) {
            // What becomes of the event there is the business of the other account.
            return Ok(DeliveryStatus {
                queue,
                ..DeliveryStatus::default()
            });
        }
        let messaging = self.observe.messaging();
        let state = match queue.as_ref().filter(is_there) {
            _ if sequence == 0 => DeliveryState::Carried,
            None => DeliveryState::Gone,
            Some(name) => match messaging.entry(name.as_str(), sequence).await {
                Ok(Some(entry)) => entry.state.into(),
                // The queue may have been deleted just now.
                Ok(None) | Err(ServiceError::Refused(Refusal::QueueNotFound(_))) => {
                    DeliveryState::Gone
                }
                Err(error) => return Err(error),
            },
        };
        Ok(DeliveryStatus {
            queue,
            sequence: (sequence > 0).then_some(sequence),
            state: Some(state),
            ..DeliveryStatus::default()
        })
    }

    /// The present place of an event that a subscription parked.
    pub(super) async fn parked_place(
        &self,
        list: SubscriptionId,
        sequence: u64,
    ) -> Result<DeliveryStatus, ServiceError> {
        let state = if sequence == 0 {
            DeliveryState::Carried
        } else {
            let (messaging, group) = (self.observe.messaging(), self.route.topic.group);
            let found = messaging.parked_page(group, list, Some(sequence - 1), 1);
            match found.await?.first() {
                Some(event) if event.sequence == sequence => DeliveryState::Parked,
                _ => DeliveryState::Gone,
            }
        };
        Ok(DeliveryStatus {
            sequence: (sequence > 0).then_some(sequence),
            state: Some(state),
            ..DeliveryStatus::default()
        })
    }
}
