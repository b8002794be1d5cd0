//! Looks up the present state of an event's messages and parked entries.

use millrace_model::catalog::Subscription;
use millrace_model::messaging::decision::RecordedStatus;
use millrace_model::{Name, QueueId, Refusal, SubscriptionId};

use super::version::{destination_queue, destination_topic};
use super::{Explainer, RecordedDecision};
use crate::ServiceError;
use crate::observe::explanation::{DeliveryState, DeliveryStatus};

impl Explainer<'_> {
    /// Lists where a decision sent the event: to queues, to topics, and to the parked list.
    pub(super) async fn delivery_statuses(
        &self,
        subscription: Option<&Subscription>,
        recorded: &RecordedDecision,
    ) -> Result<Vec<DeliveryStatus>, ServiceError> {
        let decision = &recorded.decision;
        let messages = Vec::from_iter(decision.messages(recorded.entries.iter().copied()));
        let replayed: Vec<_> = messages
            .iter()
            .filter(|message| message.detail.status == RecordedStatus::Replayed)
            .collect();

        let mut deliveries = Vec::with_capacity(recorded.entries.len() + decision.topics.len() + 1);
        for &message in &messages {
            let mut delivery = self
                .message_status(subscription, message.queue, message.sequence)
                .await?;
            let earlier_copies = replayed.iter().filter(|copy| {
                copy.queue == message.queue && copy.detail.piece == message.detail.piece
            });
            delivery.records = earlier_copies.map(|copy| **copy).chain([message]).collect();

            let is_absent = matches!(
                delivery.state,
                None | Some(DeliveryState::Gone | DeliveryState::Carried)
            );
            delivery.is_superseded = is_absent && !message.is_current();

            // A superseded message that is gone may be a dead letter; the search decides.
            if !delivery.is_superseded || delivery.state == Some(DeliveryState::Gone) {
                deliveries.push(delivery);
            }
        }

        for &id in &decision.topics {
            deliveries.push(DeliveryStatus {
                topic: subscription.and_then(|subscription| {
                    destination_topic(self.catalog, subscription, id).name
                }),
                ..DeliveryStatus::default()
            });
        }

        if let Some(sequence) = recorded.parked {
            deliveries.push(self.parked_status(decision.subscription, sequence).await?);
        }
        Ok(deliveries)
    }

    /// Looks up the current state of the message `sequence` in the queue `id`.
    async fn message_status(
        &self,
        subscription: Option<&Subscription>,
        id: QueueId,
        sequence: u64,
    ) -> Result<DeliveryStatus, ServiceError> {
        let queue = destination_queue(self.catalog, subscription, id);
        if queue.as_ref().is_some_and(|name| name.account().is_some()) {
            // What becomes of the event there is the business of the other account.
            return Ok(DeliveryStatus {
                queue,
                ..DeliveryStatus::default()
            });
        }

        // A queue of the same name may have replaced it. Sequence 0 means that another group has
        // numbered the message.
        let has_id = |name: &Name| {
            self.catalog
                .queues
                .get(name)
                .is_some_and(|queue| queue.id == id)
        };
        let messaging = self.observe.messaging();
        let mut waiting = None;
        let state = match queue.as_ref().filter(|name| has_id(name)) {
            _ if sequence == 0 => DeliveryState::Carried,
            None => DeliveryState::Gone,
            Some(name) => match messaging.entry(name.as_str(), sequence).await {
                Ok(Some(entry)) => waiting.insert(entry).state.into(),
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
            queue_id: Some(id),
            entry: waiting,
            ..DeliveryStatus::default()
        })
    }

    /// Looks up the current state of an event that a subscription parked.
    async fn parked_status(
        &self,
        list: SubscriptionId,
        sequence: u64,
    ) -> Result<DeliveryStatus, ServiceError> {
        let state = if sequence == 0 {
            DeliveryState::Carried
        } else {
            let page = self
                .observe
                .messaging()
                .parked_page(self.route.topic.group, list, Some(sequence - 1), 1)
                .await?;
            match page.first() {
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
