//! Prepares a transaction. Events that a commit could not accept are refused here, while the
//! producer can still abort.

use std::sync::Arc;

use bytes::Bytes;
use millrace_model::catalog::{Catalog, Queue, Topic, TopicRoute};
use millrace_model::config::plugin::World;
use millrace_model::config::queue::Overflow;
use millrace_model::config::subscription::{Canary, Destination};
use millrace_model::config::topic::{SchemaMode, TopicConfig};
use millrace_model::{Data, Event, Refusal, Timestamp, limit};
use serde_json::value::RawValue;

use super::{KIND, TransactionData, TransactionEvent, check_for_destination, groups_differ};
use crate::base::lookup;
use crate::messaging::event::expiry_error;
use crate::{IdempotencyKey, Incoming, Messaging, Options, Principal, ServiceError};

/// How often one idempotency key prepares again after a rollback. Further prepares ignore the key.
const PREPARES_PER_KEY_MAX: u64 = 16;

/// An open transaction.
#[derive(Clone, Copy, Debug)]
pub struct Prepared {
    /// Its sequence in the queue.
    pub sequence: u64,
    /// When the transaction becomes receivable, unless it is committed or rolled back before.
    pub first_query_at: Timestamp,
}

/// The event that holds a transaction, and the topics that it names.
#[derive(Clone)]
struct Draft {
    holder: Event,
    topics: Vec<Arc<TopicRoute>>,
}

impl Messaging<'_> {
    /// Puts events into a queue, where they wait for [`Self::commit_transaction`] or
    /// [`Self::roll_back_transaction`]. Admission plugins and full queues decide at the commit.
    /// A retry with `key` gets the same transaction, unless that one was rolled back.
    ///
    /// # Errors
    /// `queue_not_found`, `topic_not_found`, `no_transactions`, `out_of_range`, `groups_differ`,
    /// the reason why a destination refuses an event, or an availability error.
    pub async fn prepare_transaction(
        self,
        principal: Principal,
        queue: &str,
        messages: Vec<(Destination, Incoming)>,
        key: Option<IdempotencyKey>,
    ) -> Result<Prepared, ServiceError> {
        let queue = self.queue_for_events(principal, queue).await?;
        let rules = queue.settings.config.transactions.ok_or_else(not_enabled)?;
        let max = limit::TRANSACTION_EVENTS_MAX as u64;
        ServiceError::check_range("/messages", messages.len() as u64, 1, max)?;
        for (to, _) in &messages {
            self.auth().authorize_for(principal, to.as_ref()).await?;
        }

        let delay_ms = u64::from(rules.first_query_seconds) * 1_000;
        let draft = self.draft(&queue, messages).await;
        let prepared = |sequence, prepared_at: Timestamp| Prepared {
            sequence,
            first_query_at: prepared_at.plus_ms(delay_ms),
        };

        // After a rollback, the key leads to the closed transaction, so try keys derived from it.
        let keys = key.into_iter();
        for key in keys.flat_map(|key| (0..PREPARES_PER_KEY_MAX).map(move |step| key.step(step))) {
            // Try even if the checks failed, since an earlier attempt may have passed them.
            let sequence = self.store(&queue, draft.clone(), delay_ms, Some(key));
            let sequence = sequence.await?;
            if let Some(prepared_at) = self.prepared_at(queue.name.as_str(), sequence).await {
                return Ok(prepared(sequence, prepared_at));
            }
        }

        let sequence = self.store(&queue, Ok(draft?), delay_ms, None).await?;
        Ok(prepared(sequence, self.context.clock().now()))
    }

    /// Checks the events against their destinations.
    async fn draft(
        self,
        queue: &Queue,
        messages: Vec<(Destination, Incoming)>,
    ) -> Result<Draft, ServiceError> {
        let catalog = self.context.fresh().await?;
        let home = lookup::queue(&catalog, queue.name.as_str())?;

        let mut events = Vec::with_capacity(messages.len());
        let mut topics = Vec::new();
        for (index, (to, incoming)) in messages.into_iter().enumerate() {
            if let Destination::Topic(name) = &to {
                topics.push(Arc::clone(lookup::topic(&catalog, name.as_str())?));
            }

            let stored = self.check_event(&catalog, &to, incoming).await;
            let stored =
                stored.map_err(|error| error.below(&format!("/messages/{index}/event")))?;
            let text = String::from_utf8(stored.to_vec()).ok();
            let event = text.and_then(|text| RawValue::from_string(text).ok());
            let event = event.ok_or_else(|| ServiceError::bug("an event is stored as JSON"))?;
            events.push((to, event));
        }

        if !self.is_balanced() {
            check_groups(&topics, home)?;
        }
        check_capacity(&catalog, home, &events)?;
        let holder = holder_event(queue, &events)?;
        Ok(Draft { holder, topics })
    }

    /// Returns the stored form of an event, or the error that a commit would give now.
    async fn check_event(
        self,
        catalog: &Arc<Catalog>,
        to: &Destination,
        incoming: Incoming,
    ) -> Result<Bytes, ServiceError> {
        let checked = check_for_destination(catalog, to, incoming)?;
        let delay_ms = checked.event.deliver_at();
        let delay_ms = delay_ms.map(|at| at.since(self.context.clock().now()));

        let name = match to {
            Destination::Topic(name) => name,
            Destination::Queue(name) => {
                let late = expiry_error(lookup::queue(catalog, name.as_str())?, delay_ms);
                return late.map_or(Ok(checked.stored), Err);
            }
        };

        let route = lookup::topic(catalog, name.as_str())?;
        let config = &route.topic.settings.config;
        if has_deciding_stage(catalog, config) {
            let detail = format!(
                "topic {name} filters or transforms events before they are stored, but a \
                 transaction would store the original: use a subscription's plugin instead"
            );
            return Err(ServiceError::problem("", "conflicting_settings", detail));
        }
        if config.has_admission() {
            // The rules of the topic apply to the event that the plugin returns.
            return Ok(checked.stored);
        }

        let may_be_late = delay_ms.is_some_and(|delay_ms| {
            let full_catalog = self.context.full_catalog();
            let queues = full_catalog.reachable(&name.full(self.context.account()));
            queues.iter().any(|queue| queue.drops_before(delay_ms))
        });
        if may_be_late {
            // Only a plan says which queues get the event. Plans count in the metrics of
            // subscriptions, so no other event gets one before its commit.
            self.plan_for_topic(catalog, name, checked.event).await?;
        } else if config.schema_mode == SchemaMode::Warn {
            // A warning is counted once, at the commit.
            let result = Incoming::new(checked.event).check_for_topic(config);
            result.map_err(|refused| refused.error)?;
        } else {
            let events = vec![Ok(Incoming::new(checked.event))];
            let result = self.admit_events(catalog, route, events).await?.remove(0);
            result.map_err(|refused| refused.error)?;
        }
        Ok(checked.stored)
    }

    /// Sends a transaction to its queue, and returns its sequence.
    async fn store(
        self,
        queue: &Queue,
        draft: Result<Draft, ServiceError>,
        delay_ms: u64,
        key: Option<IdempotencyKey>,
    ) -> Result<u64, ServiceError> {
        let (event, topics) = match draft {
            Ok(Draft { holder, topics }) => (Ok(Incoming::new(holder)), topics),
            Err(error) => (Err(error.into()), Vec::new()),
        };

        let options = Options {
            deduplication: key.map(IdempotencyKey::digests),
            delay_ms: Some(delay_ms),
            ..Options::default()
        };
        // The queue may begin to move between two attempts.
        let check = |queue: &Queue| check_groups(&topics, queue);
        let sent = self
            .send_if(queue, vec![event], options, None, &check)
            .await?;

        let result = sent.events().next().map(|(_, event)| event.result.clone());
        let accepted = result.ok_or_else(|| ServiceError::bug("a send has a result"))??;
        Ok(accepted.sequence)
    }

    /// Returns when a transaction was prepared, or the current time if that is no longer known.
    /// Returns `None` if it was rolled back, so that the caller prepares a new one.
    async fn prepared_at(self, queue: &str, sequence: u64) -> Option<Timestamp> {
        if let Ok(Some(entry)) = self.entry(queue, sequence).await {
            return Some(entry.enqueued_at);
        }
        match self.ended_transaction(queue, sequence, true).await {
            Err(ServiceError::Refused(Refusal::TransactionClosed(_))) => None,
            _ => Some(self.context.clock().now()),
        }
    }
}

/// Returns whether a filter or transform plugin decides what the topic stores, in the current
/// version or in a canary that is no shadow.
fn has_deciding_stage(catalog: &Catalog, config: &TopicConfig) -> bool {
    let canary = config
        .admission_canary
        .iter()
        .filter(|canary| !canary.is_shadow());
    let mut stages = config
        .stages()
        .iter()
        .chain(canary.flat_map(Canary::stages));
    stages.any(|stage| {
        let version = catalog.plugin(&stage.name, &stage.version);
        version.is_some_and(|version| version.description.world != World::Admission)
    })
}

/// Refuses topics outside the group in which the queue is, or will be after its move.
fn check_groups(topics: &[Arc<TopicRoute>], home: &Queue) -> Result<(), ServiceError> {
    let target = |topic: &Topic| topic.moving.map_or(topic.group, |moving| moving.to);
    let mut topics = topics.iter().map(|route| &route.topic);
    let Some(first) = topics.next() else {
        return Ok(());
    };

    if let Some(other) = topics.find(|topic| target(topic) != target(first)) {
        let detail = format!(
            "topic {} is in group {}, and topic {} in group {}: all topics of a transaction must \
             be in one group (see `millrace cluster move --topic`)",
            first.name,
            target(first),
            other.name,
            target(other)
        );
        return Err(ServiceError::problem("", "groups_differ", detail));
    }

    if target(first) != home.target() {
        return Err(groups_differ(first, home, home.target()));
    }
    Ok(())
}

/// Refuses more events for a queue than it can hold when empty. Queues in other groups are exempt,
/// because deliveries from another group cannot be refused.
fn check_capacity(
    catalog: &Catalog,
    home: &Queue,
    messages: &[(Destination, Box<RawValue>)],
) -> Result<(), ServiceError> {
    for (to, _) in messages {
        let Destination::Queue(name) = to else {
            continue;
        };
        let queue = lookup::queue(catalog, name.as_str())?;
        let config = &queue.settings.config;
        let refuses = config.overflow != Overflow::DropOldest
            && queue
                .partitions()
                .any(|partition| partition.target() == home.target());

        // All of them may go to one partition.
        let max = config
            .max_entries
            .map(|entries| entries.div_ceil(queue.partition_count().into()));
        let count = messages.iter().filter(|(other, _)| other == to).count() as u64;
        if refuses
            && let Some(max) = max
            && count > max
        {
            let scope = if queue.is_partitioned() {
                " per partition"
            } else {
                ""
            };
            let detail = format!(
                "{count} events are routed to queue {name}, which holds at most {max}{scope}: \
                 raise its `max_entries`"
            );
            return Err(ServiceError::problem("/messages", "out_of_range", detail));
        }
    }
    Ok(())
}

fn not_enabled() -> ServiceError {
    let detail = "transactions are not enabled for the queue: run `millrace queue update NAME \
                  --transactions 30`, or set \"transactions\": {} in its configuration";
    ServiceError::problem("", "no_transactions", detail)
}

/// Builds the event that holds a transaction in its queue.
fn holder_event(
    queue: &Queue,
    messages: &[(Destination, Box<RawValue>)],
) -> Result<Event, ServiceError> {
    let messages = messages.iter().map(|(to, event)| TransactionEvent {
        to: to.clone(),
        event,
    });
    let transaction = TransactionData {
        messages: messages.collect(),
    };
    let data = serde_json::to_vec(&transaction);
    let data = data.map_err(|_| ServiceError::bug("a transaction is written as JSON"))?;
    Ok(Event {
        id: uuid::Uuid::now_v7().to_string(),
        source: format!("/queues/{}", queue.name),
        kind: KIND.to_owned(),
        content_type: Some("application/json".to_owned()),
        data: Data::Json(data.into()),
        ..Event::default()
    })
}
