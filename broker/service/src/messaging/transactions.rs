//! Transactions: events that wait in a queue until their producer commits or rolls them back.
//!
//! A transaction is one message of its queue, which holds all of its events. So it is delayed,
//! received and moved like any other message; only its end is special.

mod limits;
mod moves;
mod prepare;

use std::sync::Arc;

use bytes::Bytes;
use millrace_model::catalog::{Catalog, Queue, Topic, TopicRoute};
use millrace_model::config::subscription::Destination;
use millrace_model::log::command::{
    Concluded, Delivery, EndTransaction, EventDeduplication, Routed,
};
use millrace_model::log::outcome::Accepted;
use millrace_model::ports::Relay;
use millrace_model::router::{Plan, Rejection};
use millrace_model::{
    DeduplicationKey, EntryMetadata, Event, GroupId, KeyScope, Name, Proposal, QueueId, Refusal,
    Revision, Stamp, base::digest, limit,
};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use crate::auth::access::{Action, Resource};
use crate::base::lookup;
use crate::context::commit::GroupResult;
use crate::context::locate::moving;
use crate::messaging::cross_group;
use crate::messaging::event::{CheckedEvent, DeduplicationRules};
use crate::messaging::publish::{EventHeader, Pass, Trial, late_delivery_error, to_routed};
use crate::messaging::retained::id_crc;
use crate::{EventResult, Incoming, Messaging, Options, PeekRequest, Principal, ServiceError};

pub(crate) use moves::transaction_queue;
pub use prepare::Prepared;

/// The type of the event that holds a transaction.
const KIND: &str = "millrace.transaction";

/// The data of the event that holds a transaction.
#[derive(Serialize, Deserialize)]
struct TransactionData<'a> {
    #[serde(borrow)]
    messages: Vec<TransactionEvent<'a>>,
}

#[derive(Serialize, Deserialize)]
struct TransactionEvent<'a> {
    to: Destination,
    #[serde(borrow)]
    event: &'a RawValue,
}

/// Returns the events of the transaction that a stored message holds; none for any other message.
pub(super) fn held_events(stored: &[u8]) -> Vec<Bytes> {
    #[derive(Deserialize)]
    struct Message<'a> {
        #[serde(borrow)]
        data: TransactionData<'a>,
    }

    let Ok(Message { data }) = serde_json::from_slice(stored) else {
        return Vec::new();
    };
    let texts = data.messages.iter().map(|message| message.event.get());
    texts
        .map(|text| Bytes::copy_from_slice(text.as_bytes()))
        .collect()
}

/// An event of a transaction that is ready to be committed.
struct PlannedEvent {
    concluded: Concluded,
    payloads: Vec<Bytes>,
    /// The last revision that changed the configuration on which the plan depends.
    since: Revision,
}

impl Messaging<'_> {
    /// Accepts all events of a transaction atomically. A repeated commit gets the same results.
    ///
    /// # Errors
    /// `transaction_not_found`, `transaction_closed` after a rollback, `groups_differ`, or the
    /// refusal of one of the events. After a refusal, the transaction stays open.
    pub async fn commit_transaction(
        self,
        principal: Principal,
        queue: &str,
        sequence: u64,
    ) -> Result<Vec<Accepted>, ServiceError> {
        self.auth()
            .authorize(principal, Action::Send, Resource::Queue(queue))
            .await?;
        let Some((id, holder)) = self.find_open_transaction(queue, sequence).await? else {
            return self.ended_transaction(queue, sequence, true).await;
        };

        // Any sender to the queue can forge an event that looks like a transaction.
        let data = holder.data.bytes();
        let counts = 1..=limit::TRANSACTION_EVENTS_MAX;
        let transaction = match serde_json::from_slice::<TransactionData<'_>>(&data) {
            Ok(parsed) if holder.kind == KIND && counts.contains(&parsed.messages.len()) => parsed,
            _ => return Err(Refusal::TransactionNotFound(sequence).into()),
        };

        let transaction = &transaction;
        let accepted = self.context.locate(queue, |catalog, queue| async move {
            check_same_queue(&queue, id, sequence)?;
            let planned = match self
                .plan_events(principal, &catalog, &queue, transaction)
                .await
            {
                // As a refusal, a move makes `locate` wait and retry.
                Err(ServiceError::Refused(
                    refusal @ (Refusal::TopicMoving | Refusal::QueueMoving(_)),
                )) => {
                    return Ok(Err(refusal));
                }
                planned => planned?,
            };

            let proposal = conclude_proposal(&catalog, &queue, sequence, planned);
            let outcome = self.context.commit(queue.group, proposal).await?;
            Ok(outcome.map_err(|refusal| unless_arriving(&queue, refusal)))
        });
        let accepted = accepted.await?;

        self.state.metrics.committed.inc();
        Ok(accepted.into_iter().collect::<Result<_, _>>()?)
    }

    /// Discards a transaction. A repeated rollback succeeds too.
    ///
    /// # Errors
    /// `transaction_not_found`, `transaction_closed` after a commit, or an availability error.
    pub async fn roll_back_transaction(
        self,
        principal: Principal,
        queue: &str,
        sequence: u64,
    ) -> Result<(), ServiceError> {
        self.auth()
            .authorize(principal, Action::Send, Resource::Queue(queue))
            .await?;

        // Without an entry nothing is proposed: another message may have its sequence by then.
        let Some((id, holder)) = self.find_open_transaction(queue, sequence).await? else {
            return self
                .ended_transaction(queue, sequence, false)
                .await
                .map(drop);
        };
        if holder.kind != KIND {
            return Err(Refusal::TransactionNotFound(sequence).into());
        }

        let ended = self.context.locate(queue, |catalog, queue| async move {
            check_same_queue(&queue, id, sequence)?;
            let proposal = conclude_proposal(&catalog, &queue, sequence, Vec::new());
            let outcome = self.context.commit(queue.group, proposal).await?;
            Ok(outcome.map_err(|refusal| unless_arriving(&queue, refusal)))
        });
        ended.await?;
        self.state.metrics.rolled_back.inc();
        Ok(())
    }

    /// Returns the id of the queue and the event that holds a transaction, if it is still open. A
    /// queue never reuses a sequence, so the id and the sequence identify the event permanently.
    async fn find_open_transaction(
        self,
        name: &str,
        sequence: u64,
    ) -> Result<Option<(QueueId, Event)>, ServiceError> {
        let lookup = self.context.locate(name, |_, before| async move {
            match Box::pin(self.peek_event(name, sequence)).await? {
                Some(holder) => Ok(Ok(Some((before.id, holder)))),
                None => self.confirm_absent(name, &before).await,
            }
        });
        lookup.await
    }

    /// Confirms that an entry which a peek did not find is absent. A peek misses entries that are
    /// in transit, so this reports a move unless the queue has stayed where it was `before` the
    /// peek.
    async fn confirm_absent<T>(self, name: &str, before: &Queue) -> GroupResult<Option<T>> {
        let catalog = self.context.fresh().await?;
        let after = lookup::queue(&catalog, name)?;
        if is_arriving(before) || is_arriving(after) || before.group != after.group {
            return Ok(Err(moving(name)));
        }
        Ok(Ok(None))
    }

    /// Reads the event of an entry, if the queue's group has the entry.
    async fn peek_event(self, queue: &str, sequence: u64) -> Result<Option<Event>, ServiceError> {
        let request = PeekRequest::at(sequence);
        let page = self.peek(Principal::BROKER, queue, request).await?;
        let item = page
            .items
            .into_iter()
            .find(|(entry, _)| entry.sequence == sequence);
        let event = item.map(|(_, stored)| Event::from_json(stored));
        event.transpose().map_err(ServiceError::Problems)
    }

    /// Returns the recorded result of a transaction that has ended.
    async fn ended_transaction(
        self,
        queue: &str,
        sequence: u64,
        is_commit: bool,
    ) -> Result<Vec<Accepted>, ServiceError> {
        let results = self.context.locate(queue, |_, queue| async move {
            let scope = KeyScope::Queue(queue.id);
            let results = self.find_earlier_results(
                queue.group,
                scope,
                conclusion_key(sequence, is_commit),
                false,
            );
            match results.await? {
                Ok(None) if is_arriving(&queue) => Ok(Err(moving(queue.name.as_str()))),
                Ok(Some(results)) if is_commit => {
                    self.context.log().relayed(queue.group, Relay::All).await?;
                    Ok(Ok(Some(results)))
                }
                outcome => Ok(outcome),
            }
        });

        // A commit and a rollback share a key, so this error means that the other one happened.
        let results = results.await.map_err(|error| match error.code() {
            "idempotency_key_reused" => Refusal::TransactionClosed(sequence).into(),
            _ => error,
        });
        let results: Vec<EventResult> = results?.ok_or(Refusal::TransactionNotFound(sequence))?;
        results.into_iter().map(|event| event.result).collect()
    }

    /// Plans the events of a transaction. Fails if they do not fit into one command.
    async fn plan_events(
        self,
        principal: Principal,
        catalog: &Arc<Catalog>,
        home: &Queue,
        transaction: &TransactionData<'_>,
    ) -> Result<Vec<PlannedEvent>, ServiceError> {
        let mut planned = Vec::with_capacity(transaction.messages.len());
        let mut bytes = 0;
        for message in &transaction.messages {
            self.auth()
                .authorize_for(principal, message.to.as_ref())
                .await?;
            let event = self.plan_event(catalog, home, message).await?;
            bytes += memory_bytes(&event);
            if bytes > limit::COMMAND_BYTES_MAX {
                return Err(Rejection::PlansTooLarge.into());
            }
            planned.push(event);
        }

        self.admit_commit(
            catalog,
            transaction.messages.iter().map(|message| &message.to),
        )?;
        Ok(planned)
    }

    /// Plans one event of a transaction whose queue is `home`.
    async fn plan_event(
        self,
        catalog: &Arc<Catalog>,
        home: &Queue,
        message: &TransactionEvent<'_>,
    ) -> Result<PlannedEvent, ServiceError> {
        let text = Bytes::copy_from_slice(message.event.get().as_bytes());
        let event = Event::from_json(text).map_err(ServiceError::Problems)?;

        match &message.to {
            Destination::Queue(name) => {
                let queue = lookup::queue(catalog, name.as_str())?;
                let incoming =
                    Incoming::new(event).check_delay(queue, self.context.clock().now(), None);
                let incoming = incoming.map_err(|refused| refused.error)?;
                let checked = check_for_destination(catalog, &message.to, incoming)?;
                let stamp = self.stamp_seed().map_or(Stamp::None, Stamp::Random);
                let planned = plan_for_queue(catalog, queue, checked, stamp);

                // Only the queue's own group, with all its keys, recognizes a repeated event.
                let is_elsewhere = queue.group != home.group || queue.moving.is_some();
                if is_elsewhere
                    && self.is_balanced()
                    && planned.concluded.event.options.once.is_some()
                {
                    return Err(moving(name.as_str()).into());
                }
                Ok(planned)
            }
            Destination::Topic(name) => {
                let topic = &lookup::topic(catalog, name.as_str())?.topic;
                if topic.group == home.group {
                    self.plan_for_topic(catalog, name, event).await
                } else if self.is_balanced() {
                    Err(Refusal::TopicMoving.into())
                } else {
                    Err(groups_differ(topic, home, home.group))
                }
            }
        }
    }

    /// Returns whether the controller moves the resources of a transaction into one group.
    fn is_balanced(self) -> bool {
        self.context.full_catalog().layout.balancing.is_some()
    }

    /// Admits and plans one event, as a publish would.
    async fn route_event(
        self,
        catalog: &Arc<Catalog>,
        route: &Arc<TopicRoute>,
        event: Incoming,
    ) -> Result<(CheckedEvent, Plan), ServiceError> {
        if let Some(trial) = Trial::at(catalog, route) {
            let mut routed =
                Box::pin(self.route_in_trial(&trial, &[event], Pass::default())).await?;
            return routed.remove(0).map_err(|refused| refused.error);
        }

        let checked = self
            .admit_events(catalog, route, vec![Ok(event)])
            .await?
            .remove(0);
        let checked = checked.map_err(|refused| refused.error)?;
        let request = self.plan_request(catalog, route, [checked.event.clone()].into());
        Ok((checked, self.plan(request).await?.remove(0)))
    }

    /// Plans an event for a topic. Fails with the error that a publish would give it.
    async fn plan_for_topic(
        self,
        catalog: &Arc<Catalog>,
        name: &Name,
        event: Event,
    ) -> Result<PlannedEvent, ServiceError> {
        let route = lookup::live_topic(catalog, name.as_str())?;
        let topic = &route.topic;
        let config = &topic.settings.config;
        let (checked, plan) = self
            .route_event(catalog, route, Incoming::new(event))
            .await?;

        let rules = DeduplicationRules::for_topic(config);
        let options = Options::default().of(&checked.event, rules);
        let id_crc = id_crc(&checked.event.id);
        if let Some(rejection) = plan.rejection {
            return Err(rejection.into());
        }
        let delay_ms = options.delay_ms_at(self.context.clock().now());
        if let Some(error) = late_delivery_error(catalog, &plan, delay_ms) {
            return Err(error);
        }

        let since = plan.since;
        let mut payloads = vec![checked.stored];
        let event = to_routed(plan, EventHeader { options, id_crc }, &mut payloads);
        let topic = Some(topic.id);
        Ok(PlannedEvent {
            concluded: Concluded { topic, event },
            payloads,
            since,
        })
    }
}

/// Refuses to end a transaction in a queue that replaced the one in which it was found, or that
/// keeps no transactions. The state machine checks the latter again, from format 2.
fn check_same_queue(queue: &Queue, found_in: QueueId, sequence: u64) -> Result<(), Refusal> {
    if queue.id == found_in && queue.settings.config.transactions.is_some() {
        return Ok(());
    }
    Err(Refusal::TransactionNotFound(sequence))
}

/// Returns whether the group of a queue may still lack entries and keys, which come from another
/// group.
fn is_arriving(queue: &Queue) -> bool {
    queue.moving.is_some_and(|moving| moving.handover_started)
}

/// Turns `transaction_not_found` into `queue_moving` while the queue's keys are in transit. The
/// former is final, so only a group that has all keys may report it.
fn unless_arriving(queue: &Queue, refusal: Refusal) -> Refusal {
    match refusal {
        Refusal::TransactionNotFound(_) if is_arriving(queue) => moving(queue.name.as_str()),
        refusal => refusal,
    }
}

/// Builds the error for a topic outside `group`, which is the group of the transaction's queue.
fn groups_differ(topic: &Topic, home: &Queue, group: GroupId) -> ServiceError {
    if topic
        .moving
        .is_some_and(|moving| moving.to == home.target())
    {
        return Refusal::TopicMoving.into();
    }
    let detail = format!(
        "topic {} is in group {}, but queue {} is in group {group}: move the queue with `millrace \
         cluster move`",
        topic.name, topic.group, home.name
    );
    ServiceError::problem("", "groups_differ", detail)
}

/// Checks that the destination exists, and accepts an event of this kind and size.
pub(crate) fn check_for_destination(
    catalog: &Catalog,
    to: &Destination,
    incoming: Incoming,
) -> Result<CheckedEvent, ServiceError> {
    let checked = match to {
        Destination::Queue(name) => {
            let config = &lookup::queue(catalog, name.as_str())?.settings.config;
            let rules = DeduplicationRules::for_queue(config);
            if config.partitions_max() > 1
                && Options::default().of(&incoming.event, rules).once.is_some()
            {
                return Err(Refusal::Partitioned(format!(
                    "a transaction cannot deduplicate events in the partitioned queue {name}"
                ))
                .into());
            }

            let fitting = incoming.check_kind(config.kind);
            fitting.and_then(|incoming| incoming.check_size(config.event_bytes_max()))
        }
        Destination::Topic(name) => {
            let config = &lookup::live_topic(catalog, name.as_str())?
                .topic
                .settings
                .config;
            incoming.check_size(config.event_bytes_max())
        }
    };
    checked.map_err(|refused| refused.error)
}

/// Estimates the memory of an event and its plan.
fn memory_bytes(planned: &PlannedEvent) -> usize {
    let event = &planned.concluded.event;
    let payloads = &planned.payloads;
    let rows = event.deliveries.len() + event.parked.len() + event.decisions.len();
    rows * limit::ROW_BYTES + payloads.iter().map(Bytes::len).sum::<usize>()
}

/// Plans an event that goes directly to a queue.
fn plan_for_queue(
    catalog: &Catalog,
    queue: &Queue,
    checked: CheckedEvent,
    stamp: Stamp,
) -> PlannedEvent {
    let config = &queue.settings.config;
    let event = &checked.event;
    let rules = DeduplicationRules::for_queue(config);
    let delivery = Delivery {
        partition: None,
        queue: queue.id,
        payload: 0,
        delay_ms: None,
        marks: EntryMetadata {
            stamp,
            ..config.kind.marks(event, "")
        },
    };

    let routed = Routed {
        payloads: 1,
        deliveries: vec![delivery],
        parked: Vec::new(),
        options: Options::default().of(event, rules),
        id_crc: id_crc(&event.id),
        decisions: Vec::new(),
        is_tried: false,
    };

    let concluded = Concluded {
        topic: None,
        event: routed,
    };
    // The queue's group was looked up at this revision.
    PlannedEvent {
        concluded,
        payloads: vec![checked.stored],
        since: catalog.revision,
    }
}

/// Builds the command that ends a transaction. Without events, it is a rollback.
fn conclude_proposal(
    catalog: &Catalog,
    queue: &Queue,
    sequence: u64,
    planned: Vec<PlannedEvent>,
) -> Proposal<EndTransaction> {
    let is_commit = !planned.is_empty();
    let mut events = Vec::new();
    let mut payloads = Vec::new();
    let mut since = Revision::default();
    for event in planned {
        events.push(event.concluded);
        payloads.extend(event.payloads);
        since = since.max(event.since);
    }

    let plans = events
        .iter()
        .map(|concluded| (&concluded.event.deliveries, &concluded.event.parked));
    let command = EndTransaction {
        queue: queue.id,
        sequence,
        once: EventDeduplication {
            key: conclusion_key(sequence, is_commit),
            window_ms: limit::TRANSACTION_MS,
        },
        revision: catalog.revision,
        since,
        elsewhere: cross_group::elsewhere(catalog, queue.group, plans),
        events,
    };
    Proposal { command, payloads }
}

/// Derives the key under which the end of a transaction is recorded.
fn conclusion_key(sequence: u64, is_commit: bool) -> DeduplicationKey {
    let digest = digest::of(format!("transaction\n{sequence}").as_bytes());
    DeduplicationKey {
        key: std::array::from_fn(|index| digest.0[index]),
        request: u64::from(is_commit),
    }
}
