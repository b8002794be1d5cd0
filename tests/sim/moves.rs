//! Redrives parked events and dead letters.

use millrace_model::catalog::Catalog;
use millrace_model::{GroupId, Refusal, SubscriptionId};
use millrace_service::{ParkedList, ParkedRedrive, ParkedSelection, RedriveRequest, ServiceError};

use crate::client::{CLIENT, Client, below, name, pause};
use crate::resources::{AGAIN, DEAD, SUBSCRIPTION, TOPIC};
use crate::scene::{Phase, SimulationState};

/// The maximum number of parked events that one request redrives.
const REDRIVEN_MAX: u32 = 20;

/// The subscription that parks events, and the group that holds its parked list.
pub(crate) fn list(catalog: &Catalog) -> (GroupId, SubscriptionId) {
    let route = &catalog.topics[&name(TOPIC)];
    let subscription = &route.subscriptions[&name(SUBSCRIPTION)];
    (route.topic.group, subscription.id)
}

impl SimulationState {
    /// Only redrives fill [`AGAIN`], so each of its entries must have been received.
    pub(crate) fn dropped_by_redrives(&self) -> Option<String> {
        let entries = self.entries.borrow();
        let received = entries.keys().filter(|(queue, _)| queue == AGAIN);
        let (_, missing) = received.zip(1..).find(|((_, it), next)| it != next)?;
        Some(format!("a redrive has dropped entry {missing} of {AGAIN}"))
    }
}

impl Client {
    pub(crate) async fn move_all(self) {
        while self.phase() != Phase::Done {
            pause(2_000).await;
            if self.catalog().is_none() {
                continue;
            }
            self.redrive_parked().await;
            if self.phase() == Phase::Load {
                self.redrive().await;
            }
        }
    }

    async fn redrive_parked(&self) {
        let list = ParkedList {
            topic: TOPIC,
            subscription: SUBSCRIPTION,
        };
        let all = ParkedSelection::default();
        let done = self
            .service
            .messaging()
            .redrive_parked(CLIENT, list, &all, REDRIVEN_MAX, None);
        match done.await {
            Ok(ParkedRedrive { redriven: 0, .. }) => {}
            Ok(done) => {
                let (node, left) = (self.node, done.redriven);
                self.scene
                    .log(format!("node {node}: {left} are parked no more"));
            }
            Err(
                ServiceError::Refused(Refusal::StalePlan(_) | Refusal::TopicMoving)
                | ServiceError::Unavailable(_),
            ) => {}
            Err(other) => self
                .scene
                .report_wrong(format!("a redrive of parked events got {other:?}")),
        }
    }

    async fn redrive(&self) {
        let request = RedriveRequest {
            to: Some(name(AGAIN)),
            max: 1 + u32::try_from(below(10)).unwrap(),
        };
        match self
            .service
            .messaging()
            .redrive(CLIENT, DEAD, &request, None)
            .await
        {
            Ok(0) | Err(ServiceError::Unavailable(_)) => {}
            Err(ServiceError::Refused(Refusal::StalePlan(_) | Refusal::QueueMoving(_))) => {}
            Ok(count) => {
                let node = self.node;
                self.scene
                    .log(format!("node {node}: {count} dead letters are redriven"));
            }
            Err(other) => self.scene.report_wrong(format!("a redrive got {other:?}")),
        }
    }
}
