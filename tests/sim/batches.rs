//! Ordered batches: sends to [`JOBS`] and publishes to the topic. A malformed event, a full queue
//! or the plugin stops some of them in the middle.

use bytes::Bytes;
use millrace_model::log::outcome::Accepted;
use millrace_service::{Options, Permit, ServiceError};

use crate::client::{CLIENT, Client, below, pause, percent};
use crate::planted_faults::Plant;
use crate::publisher::{filler, incoming, key_of, text};
use crate::resources::{JOBS, TOPIC, TWO};
use crate::scene::{Phase, Published};

/// The key that has most of the events.
const HEAVY_KEY: u64 = 0;

/// An event of a batch.
struct Item {
    id: String,
    is_malformed: bool,
}

impl Client {
    pub(crate) async fn publish_batches(&self) {
        while matches!(self.phase(), Phase::Setup | Phase::Load) {
            pause(800).await;
            if self.phase() != Phase::Load || !self.has_flow_control() {
                continue;
            }
            // Neither gets partitions, which would stop only their own events.
            let queue = if percent(75) { JOBS } else { TWO };
            let batch = Vec::from_iter((0..=below(6)).map(|_| self.begin_item(queue)));
            match self.ask_in_order(queue, &batch).await {
                Ok(results) => self.note_results(&batch, &results),
                Err(denied) => {
                    for Item { id, .. } in &batch {
                        self.end(id, false, self.understand(id, &denied).is_some());
                    }
                }
            }
        }
    }

    fn begin_item(&self, queue: &'static str) -> Item {
        let is_heavy = percent(50);
        let id = std::iter::repeat_with(|| format!("{}-b-{:012x}", self.node, below(1 << 48)))
            .find(|id| !is_heavy || key_of(id) == HEAVY_KEY)
            .unwrap();
        // A small event may fit where the large one before it did not.
        let len = 20 + below(if percent(15) { 3_000 } else { 100 });
        let event = Published {
            stored: text(&id, &filler(len)),
            changed: None,
            parks: false,
            delay_ms: None,
            queues: vec![queue],
            has_key: false,
            busy: true,
            acknowledged: false,
            began_at: self.scene.history.tick(),
            acknowledged_at: None,
            via_topic: false,
            unknown: true,
            attempts: 1,
            sequence: None,
            is_transaction: false,
            transaction: None,
        };
        self.scene.published.borrow_mut().insert(id.clone(), event);
        let is_malformed = percent(3);
        Item { id, is_malformed }
    }

    async fn ask_in_order(
        &self,
        queue: &str,
        batch: &[Item],
    ) -> Result<Vec<Result<Accepted, ServiceError>>, ServiceError> {
        let events = Vec::from_iter(batch.iter().map(|item| match item.is_malformed {
            true => incoming(Bytes::from_static(b"{}")),
            false => incoming(self.with(&item.id, |it| it.stored.clone())),
        }));
        let options = Options {
            is_ordered: self.scene.plant.get() != Some(Plant::Unordered),
            ..Options::default()
        };
        let messaging = self.service.messaging();
        let published = if queue == JOBS {
            let queue = messaging.queue_for_events(CLIENT, JOBS).await?;
            messaging.send(&queue, events, options).await?
        } else {
            let topic = messaging.topic_for_events(CLIENT, TOPIC).await?;
            let permit = &mut Permit::default();
            messaging
                .publish(&topic, events, options, false, permit)
                .await?
        };
        let results = published.events().map(|(_, it)| it.result.clone());
        Ok(results.collect())
    }

    /// The history counts an event that was not attempted as refused, so it must never arrive.
    fn note_results(&self, batch: &[Item], results: &[Result<Accepted, ServiceError>]) {
        let mut refused = None;
        for (Item { id, is_malformed }, result) in batch.iter().zip(results) {
            let is_possible = match result {
                Ok(accepted) => {
                    if let Some(refused) = refused {
                        let what = format!("accepted after a refusal: {id} after {refused}");
                        self.scene.report_wrong(what);
                    }
                    self.with(id, |it| it.sequence = Some(accepted.sequence));
                    true
                }
                Err(denied) if refused.is_some() && denied.code() == "not_attempted" => false,
                Err(ServiceError::Problems(_)) if *is_malformed => false,
                Err(denied) => self.understand(id, denied).is_some(),
            };
            if result.is_err() {
                refused = refused.or(Some(id));
            }
            self.end(id, result.is_ok(), is_possible);
        }
    }
}
