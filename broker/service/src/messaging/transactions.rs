//! Transactions: events that wait in a queue until their producer commits or rolls them back.
//!
//! A transaction is one message of its queue, which holds all of its events. So it is delayed,
//! received and moved like any other message; only its end is special.

mod limits;
mod moves;
mod prepare;

use std::sync::Arc;

use bytes::Bytes;
use millrace_model::catalog::{Catalog, Queue, Topic};
use millrace_model::config::subscription::Destination;
use millrace_model::log::command::{Conclude, Concluded, Delivery, EventDeduplication, Routed};
use millrace_model::log::outcome::Accepted;
use millrace_model::ports::Relay;
use millrace_model::router::Rejection;
use millrace_model::{
    DeduplicationKey, Event, GroupId, KeyScope, Marks, Name, Proposal, QueueId, Refusal, Revision,
    Stamp, base::digest, limit,
};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use crate::auth::access::{Action, Resource};
use crate::base::lookup;
use crate::context::commit::GroupResult;
use crate::context::locate::moving;
use crate::messaging::cross_group;
use crate::messaging::event::{CheckedEvent, DeduplicationRules};
use crate::messaging::publish::{late, routed};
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

/// An event that is ready to be accepted, with its payloads.
type Ready = (Concluded, Vec<Bytes>, Revision);

impl Messaging<'_> {
    /// Accepts all events of a transaction, in one step. Asked again, it answers the same.
    ///
    /// # Errors
    /// `transaction_not_found`, `transaction_closed` after a rollback, `groups_differ`, or why an
    /// event cannot be accepted: then the transaction waits on.
    pub async fn commit_transaction(
        self,
        principal: Principal,
        queue: &str,
        sequence: u64,
    ) -> Result<Vec<Accepted>, ServiceError> {
        self.auth()
            .authorize(principal, Action::Send, Resource::Queue(queue))
            .await?;
        let Some((id, holder)) = self.held(queue, sequence).await? else {
            return self.ended(queue, sequence, true).await;
        };
        let data = holder.data.bytes();
        let held: Option<TransactionData<'_>> = serde_json::from_slice(&data).ok();
        // Anybody who may send to the queue can forge an event that looks like a transaction.
        let is_own = |held: &TransactionData<'_>| {
            let counts = 1..=limit::TRANSACTION_EVENTS_MAX;
            holder.kind == KIND && counts.contains(&held.messages.len())
        };
        let held = held.filter(is_own);
        let held = held.ok_or(Refusal::TransactionNotFound(sequence))?;
        let accepted = self.context.locate(queue, |catalog, queue| {
            let held = &held;
            async move {
                check_same(&queue, id, sequence)?;
                let ready = match self.all_ready(principal, (&catalog, &queue), held).await {
                    Err(ServiceError::Refused(
                        it @ (Refusal::TopicMoving | Refusal::QueueMoving(_)),
                    )) => {
                        return Ok(Err(it));
                    }
                    ready => ready?,
                };
                let proposal = proposal(&catalog, &queue, sequence, ready);
                let answer = self.context.commit(queue.group, proposal).await?;
                Ok(answer.map_err(|refusal| unless_arriving(&queue, refusal)))
            }
        });
        let accepted = accepted.await?;
        self.state.metrics.committed.inc();
        Ok(accepted.into_iter().collect::<Result<_, _>>()?)
    }

    /// Drops a transaction. Asked again, it answers the same.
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
        let Some((id, holder)) = self.held(queue, sequence).await? else {
            return self.ended(queue, sequence, false).await.map(drop);
        };
        if holder.kind != KIND {
            return Err(Refusal::TransactionNotFound(sequence).into());
        }
        let ended = self.context.locate(queue, |catalog, queue| async move {
            check_same(&queue, id, sequence)?;
            let proposal = proposal(&catalog, &queue, sequence, Vec::new());
            let answer = self.context.commit(queue.group, proposal).await?;
            Ok(answer.map_err(|refusal| unless_arriving(&queue, refusal)))
        });
        ended.await?;
        self.state.metrics.rolled_back.inc();
        Ok(())
    }

    /// The event that holds a transaction, if it still waits, and the id of its queue. A queue
    /// never reuses a sequence, so the two name this event for good.
    async fn held(
        self,
        name: &str,
        sequence: u64,
    ) -> Result<Option<(QueueId, Event)>, ServiceError> {
        let held = self.context.locate(name, |_, before| async move {
            match Box::pin(self.peeked(name, sequence)).await? {
                Some(holder) => Ok(Ok(Some((before.id, holder)))),
                None => self.absent(name, &before).await,
            }
        });
        held.await
    }

    /// What a peek that found nothing means. A peek misses the entries that are on their way to
    /// another group, so the queue must have stayed where it was `before` the peek.
    async fn absent<T>(self, name: &str, before: &Queue) -> GroupResult<Option<T>> {
        let catalog = self.context.fresh().await?;
        let after = lookup::queue(&catalog, name)?;
        if is_arriving(before) || is_arriving(after) || before.group != after.group {
            return Ok(Err(moving(name)));
        }
        Ok(Ok(None))
    }

    /// The event of an entry, if the group of the queue has the entry.
    async fn peeked(self, queue: &str, sequence: u64) -> Result<Option<Event>, ServiceError> {
        let request = PeekRequest::at(sequence);
        let found = self.peek(Principal::BROKER, queue, request).await?;
        let mut found = found.items.into_iter();
        let found = found.find(|(entry, _)| entry.sequence == sequence);
        let event = found.map(|(_, stored)| Event::from_json(stored));
        event.transpose().map_err(ServiceError::Problems)
    }

    /// The result of a transaction that has ended.
    async fn ended(
        self,
        queue: &str,
        sequence: u64,
        is_commit: bool,
    ) -> Result<Vec<Accepted>, ServiceError> {
        let results = self.context.locate(queue, |_, queue| async move {
            let scope = KeyScope::Queue(queue.id);
            let results = self.earlier_results(queue.group, scope, key(sequence, is_commit), false);
            match results.await? {
                Ok(None) if is_arriving(&queue) => Ok(Err(moving(queue.name.as_str()))),
                Ok(Some(results)) if is_commit => {
                    self.context.log().relayed(queue.group, Relay::All).await?;
                    Ok(Ok(Some(results)))
                }
                answer => Ok(answer),
            }
        });
        let results = results.await.map_err(|denied| match denied.code() {
            "idempotency_key_reused" => Refusal::TransactionClosed(sequence).into(),
            _ => denied,
        });
        let results: Vec<EventResult> = results?.ok_or(Refusal::TransactionNotFound(sequence))?;
        results.into_iter().map(|event| event.result).collect()
    }

    /// Plans the events of a transaction, as long as one command has room for them.
    async fn all_ready(
        self,
        principal: Principal,
        (catalog, home): (&Arc<Catalog>, &Queue),
        held: &TransactionData<'_>,
    ) -> Result<Vec<Ready>, ServiceError> {
        let (mut all, mut bytes) = (Vec::with_capacity(held.messages.len()), 0);
        for message in &held.messages {
            self.auth()
                .authorize_for(principal, message.to.as_ref())
                .await?;
            let ready = self.ready(catalog, home, message).await?;
            bytes += memory(&ready);
            if bytes > limit::COMMAND_BYTES_MAX {
                return Err(Rejection::PlansTooLarge.into());
            }
            all.push(ready);
        }
        self.admit_commit(catalog, held.messages.iter().map(|it| &it.to))?;
        Ok(all)
    }

    /// Plans an event of a transaction.
    async fn ready(
        self,
        catalog: &Arc<Catalog>,
        home: &Queue,
        message: &TransactionEvent<'_>,
    ) -> Result<Ready, ServiceError> {
        let text = Bytes::copy_from_slice(message.event.get().as_bytes());
        let event = Event::from_json(text).map_err(ServiceError::Problems)?;
        match &message.to {
            Destination::Queue(name) => {
                let queue = lookup::queue(catalog, name.as_str())?;
                let incoming =
                    Incoming::new(event).in_time(queue, (self.context.clock().now(), None));
                let incoming = incoming.map_err(|refused| refused.denied)?;
                let taken = checked(catalog, &message.to, incoming)?;
                let stamp = self.stamp_seed().map_or(Stamp::None, Stamp::Random);
                let ready = to_queue(catalog, queue, taken, stamp);
                // Only the queue's own group, with all its keys, recognizes a repeated event.
                let is_apart = queue.group != home.group || queue.moving.is_some();
                if is_apart && self.is_balanced() && ready.0.event.options.once.is_some() {
                    return Err(moving(name.as_str()).into());
                }
                Ok(ready)
            }
            Destination::Topic(name) => {
                let topic = &lookup::topic(catalog, name.as_str())?.topic;
                if topic.group != home.group && self.is_balanced() {
                    return Err(Refusal::TopicMoving.into());
                }
                if topic.group != home.group {
                    return Err(groups_differ(topic, home, home.group));
                }
                self.to_topic(catalog, name, event).await
            }
        }
    }

    /// Whether the controller brings the resources of a transaction together.
    fn is_balanced(self) -> bool {
        self.context.full_catalog().layout.balancing.is_some()
    }

    async fn to_topic(
        self,
        catalog: &Arc<Catalog>,
        name: &Name,
        event: Event,
    ) -> Result<Ready, ServiceError> {
        let route = lookup::topic(catalog, name.as_str())?;
        let topic = &route.topic;
        let config = &topic.settings.config;
        let events = vec![Ok(Incoming::new(event))];
        let taken = self.admit_events(catalog, route, events).await?.remove(0);
        let taken = taken.map_err(|refused| refused.denied)?;
        let known = DeduplicationRules::of_topic(config);
        let options = Options::default().of(&taken.event, known);
        let id_crc = id_crc(&taken.event.id);
        let request = self.plan_request(catalog, route, [taken.event].into());
        let plan = self.plan(request).await?.remove(0);
        if let Some(rejection) = plan.rejection {
            return Err(rejection.into());
        }
        let delay_ms = options.delay_ms_at(self.context.clock().now());
        if let Some(denied) = late(catalog, &plan, delay_ms) {
            return Err(denied);
        }
        let (since, mut payloads) = (plan.since, vec![taken.stored]);
        let event = routed(plan, (options, id_crc), &mut payloads);
        let topic = Some(topic.id);
        Ok((Concluded { topic, event }, payloads, since))
    }
}

/// Refuses to end a transaction in a queue that replaced the one in which it was found, or that
/// keeps no transactions. The state machine checks the latter again, from format 2.
fn check_same(queue: &Queue, found_in: QueueId, sequence: u64) -> Result<(), Refusal> {
    if queue.id == found_in && queue.settings.config.transactions.is_some() {
        return Ok(());
    }
    Err(Refusal::TransactionNotFound(sequence))
}

/// Whether the group of a queue may still lack entries and keys, which come from another group.
fn is_arriving(queue: &Queue) -> bool {
    queue.moving.is_some_and(|it| it.leaves)
}

/// `transaction_not_found` is final, so only a group that has all keys of the queue may say so.
fn unless_arriving(queue: &Queue, refusal: Refusal) -> Refusal {
    match refusal {
        Refusal::TransactionNotFound(_) if is_arriving(queue) => moving(queue.name.as_str()),
        refusal => refusal,
    }
}

/// The refusal of a topic outside `group`, which is that of the transaction's queue.
fn groups_differ(topic: &Topic, home: &Queue, group: GroupId) -> ServiceError {
    if topic.moving.is_some_and(|it| it.to == home.target()) {
        return Refusal::TopicMoving.into();
    }
    let detail = format!(
        "topic {} is in group {}, but queue {} is in group {group}: move the queue with `millrace \
         cluster move`",
        topic.name, topic.group, home.name
    );
    ServiceError::problem("", "groups_differ", detail)
}

/// The event, if its destination is there and takes events of its form and size.
pub(crate) fn checked(
    catalog: &Catalog,
    to: &Destination,
    incoming: Incoming,
) -> Result<CheckedEvent, ServiceError> {
    let taken = match to {
        Destination::Queue(name) => {
            let config = &lookup::queue(catalog, name.as_str())?.settings.config;
            let rules = DeduplicationRules::of_queue(config);
            if config.partitions_max() > 1
                && Options::default().of(&incoming.event, rules).once.is_some()
            {
                return Err(Refusal::Partitioned(format!(
                    "a transaction cannot deduplicate events in the partitioned queue {name}"
                ))
                .into());
            }
            let fitting = incoming.fits(config.kind);
            fitting.and_then(|it| it.taken(config.event_bytes_max()))
        }
        Destination::Topic(name) => {
            let config = &lookup::topic(catalog, name.as_str())?.topic.settings.config;
            incoming.taken(config.event_bytes_max())
        }
    };
    taken.map_err(|refused| refused.denied)
}

/// About how many bytes of memory an event takes with its plan.
fn memory((concluded, payloads, _): &Ready) -> usize {
    let event = &concluded.event;
    let rows = event.deliveries.len() + event.parked.len() + event.decisions.len();
    rows * limit::ROW_BYTES + payloads.iter().map(Bytes::len).sum::<usize>()
}

/// An event that goes straight to a queue.
fn to_queue(catalog: &Catalog, queue: &Queue, taken: CheckedEvent, stamp: Stamp) -> Ready {
    let (config, event) = (&queue.settings.config, &taken.event);
    let known = DeduplicationRules::of_queue(config);
    let delivery = Delivery {
        partition: None,
        queue: queue.id,
        payload: 0,
        delay_ms: None,
        marks: Marks {
            stamp,
            ..config.kind.marks(event, "")
        },
    };
    let routed = Routed {
        payloads: 1,
        deliveries: vec![delivery],
        parked: Vec::new(),
        options: Options::default().of(event, known),
        id_crc: id_crc(&event.id),
        decisions: Vec::new(),
    };
    let concluded = Concluded {
        topic: None,
        event: routed,
    };
    // Where the queue is was looked up in this very catalog.
    (concluded, vec![taken.stored], catalog.revision)
}

/// The command that ends a transaction: without events, it is rolled back.
fn proposal(
    catalog: &Catalog,
    queue: &Queue,
    sequence: u64,
    ready: Vec<Ready>,
) -> Proposal<Conclude> {
    let is_commit = !ready.is_empty();
    let (mut events, mut payloads, mut since) = (Vec::new(), Vec::new(), Revision::default());
    for (event, own, followed) in ready {
        events.push(event);
        payloads.extend(own);
        since = since.max(followed);
    }
    let plans = events
        .iter()
        .map(|it| (&it.event.deliveries, &it.event.parked));
    let command = Conclude {
        queue: queue.id,
        sequence,
        once: EventDeduplication {
            key: key(sequence, is_commit),
            window_ms: limit::TRANSACTION_MS,
        },
        revision: catalog.revision,
        since,
        elsewhere: cross_group::elsewhere(catalog, queue.group, plans),
        events,
    };
    Proposal { command, payloads }
}

/// The key under which the end of a transaction is remembered.
fn key(sequence: u64, is_commit: bool) -> DeduplicationKey {
    let digest = digest::of(format!("transaction\n{sequence}").as_bytes());
    DeduplicationKey {
        key: std::array::from_fn(|at| digest.0[at]),
        request: u64::from(is_commit),
    }
}
