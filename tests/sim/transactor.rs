//! Sends events in transactions, and resolves the transactions that their producers abandon.

use std::future::pending;

use millrace_model::config::subscription::Destination;
use millrace_model::{Event, Refusal};
use millrace_service::{Incoming, ReceiveRequest, ServiceError};

use crate::client::{CLIENT, Client, name, pause, percent};
use crate::planted_faults::Plant;
use crate::resources::{AGAIN, DEAD, FOUR, PENDING, THREE};
use crate::scene::{Phase, SimulationState};

/// The destinations of a transaction's event.
pub(crate) const BOTH: [&str; 2] = [FOUR, THREE];

impl Client {
    /// Commits an event's transaction. First prepares one if the event has none.
    pub(crate) async fn transact(&self, id: &str) -> Result<(), ServiceError> {
        let sequence = match self.with(id, |event| event.transaction) {
            Some(sequence) => sequence,
            None => self.prepare(id).await?,
        };
        self.with(id, |event| event.transaction = Some(sequence));
        let committed = self
            .service
            .messaging()
            .commit_transaction(CLIENT, PENDING, sequence);
        let committed = committed.await.map(|_| ());
        let outcome = committed.as_ref().map_err(ServiceError::code);
        self.scene.log(format!(
            "node {}: transaction {sequence}: {outcome:?}",
            self.node
        ));
        if let Err(ServiceError::Refused(
            Refusal::TransactionClosed(_) | Refusal::TransactionNotFound(_),
        )) = &committed
        {
            // It was rolled back, so the next attempt prepares a new one.
            self.with(id, |event| event.transaction = None);
        }
        committed
    }

    async fn prepare(&self, id: &str) -> Result<u64, ServiceError> {
        let stored = self.with(id, |event| event.stored.clone());
        let event = Event::from_json(stored).map_err(ServiceError::Problems)?;
        let messages = BOTH.map(|queue| {
            let to = Destination::Queue(name(queue));
            (to, Incoming::new(event.clone()))
        });
        let prepared =
            self.service
                .messaging()
                .prepare_transaction(CLIENT, PENDING, messages.into(), None);
        // If the response is lost, the transaction's id is unknown, and it is never committed.
        Ok(prepared.await?.sequence)
    }

    /// Rolls back half of the transactions that their producers neither commit nor roll back. The
    /// others expire.
    pub(crate) async fn decide_all(self) {
        while self.phase() != Phase::Done {
            pause(500).await;
            if self.catalog().is_none() {
                continue;
            }
            let request = ReceiveRequest {
                max: 10,
                wait_seconds: Some(0),
                visibility_seconds: Some(1),
                max_per_key: None,
                untried: false,
            };
            let received = self
                .service
                .messaging()
                .receive(&CLIENT, PENDING, request, pending);
            let Ok(received) = received.await else {
                continue;
            };
            for message in received.messages {
                let sequence = message.lease.receipt.sequence;
                if self.phase() == Phase::Load && percent(50) {
                    continue;
                }
                // This fails if its producer has just committed it.
                let rolled_back = self
                    .service
                    .messaging()
                    .roll_back_transaction(CLIENT, PENDING, sequence);
                let _ = rolled_back.await;
            }
        }
    }
}

impl SimulationState {
    /// Describes the transactions whose event reached only one of the two queues.
    pub(crate) fn half_transactions(&self) -> Vec<String> {
        let entries = self.entries.borrow();
        let came = |id: &str, queues: &[&str]| {
            let mut entries = entries.iter();
            entries.any(|((queue, _), own)| own == id && queues.contains(&queue.as_str()))
        };
        let mut is_planted = self.plant.get() == Some(Plant::Half);
        let published = self.published.borrow();
        let transactions = published.iter().filter(|(_, event)| event.is_transaction);
        let half = transactions.filter(|(id, _)| {
            let (first, second) = (came(id, &[FOUR, DEAD, AGAIN]), came(id, &[THREE]));
            let second = second && !std::mem::take(&mut is_planted);
            first != second
        });
        half.map(|(id, _)| format!("half a transaction: {id}"))
            .collect()
    }
}
