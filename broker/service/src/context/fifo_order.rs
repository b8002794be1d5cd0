//! Keeps the order of FIFO queues across groups.
//!
//! A delivery to another group waits in an outbox, where a later event that takes another route
//! could overtake it. So a request that delivers to a FIFO queue through an outbox succeeds only
//! once the queue has the event. Other requests do not wait.

use std::collections::BTreeSet;
use std::sync::Arc;

use millrace_model::catalog::{Queue, Subscription, Topic};
use millrace_model::config::subscription::DestinationRef;
use millrace_model::log::command::Transferred;
use millrace_model::log::command::{Delivery, RedriveSelected, RedriveStep, RemoteTargets};
use millrace_model::ports::Relay;
use millrace_model::{Catalog, Command, GroupId, QueueId, QueueKind};

use crate::{Context, ServiceError};

/// The distinct destinations of a command's deliveries.
pub(super) type Addressed = BTreeSet<Address>;

#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Address {
    pub(super) queue: QueueId,
    group: GroupId,
    /// Whether the plan has already chosen a partition of the queue.
    has_partition: bool,
}

impl Context {
    /// Returns the destinations of `command` in group `home`. Empty if no delivery can leave that
    /// group.
    pub(super) fn addressed(&self, home: GroupId, command: &Command) -> Addressed {
        let find = |deliveries: &mut dyn Iterator<Item = &Vec<Delivery>>,
                    elsewhere: &RemoteTargets| {
            let catalog = self.full_catalog();
            if elsewhere.is_empty() && catalog.placement.groups().all(|group| group == home) {
                return Addressed::new();
            }
            let addressed = deliveries.flatten().map(|delivery| Address {
                queue: delivery.target(),
                group: elsewhere.queue(delivery.target()).unwrap_or(home),
                has_partition: delivery.partition.is_some(),
            });
            addressed.collect()
        };
        macro_rules! planned {
            ($command:expr, $event:ident => $plan:expr) => {
                find(
                    &mut $command.events.iter().map(|$event| &$plan.deliveries),
                    &$command.elsewhere,
                )
            };
        }

        let transferred = |events: &Transferred| match events {
            Transferred::Publish(publish) => planned!(publish, event => event),
            Transferred::Send(_) => Addressed::new(),
        };

        match command {
            Command::Publish(publish) => planned!(publish, event => event),
            Command::Transfer(transfer) => transferred(&transfer.events),
            Command::SplitPart(part) => transferred(&part.events),
            Command::Pull(pull) => transferred(&pull.events),
            Command::EndTransaction(end) => planned!(end, concluded => concluded.event),
            Command::RedriveParked(redrive) => planned!(redrive, event => event),
            Command::Advance(advance) => planned!(advance, event => event),
            Command::CorrectEvents(command) => planned!(command, event => event),
            Command::Redo(redo) => planned!(redo, event => event),
            Command::Redrive(redrive)
            | Command::RedriveSelected(RedriveSelected { redrive, .. })
            | Command::RedriveStep(RedriveStep { redrive, .. }) => {
                let Some(queue) = redrive.to else {
                    return Addressed::new();
                };

                // Even in `home`, a partitioned queue may pass messages on to another group.
                let is_partitioned = self
                    .full_catalog()
                    .placement
                    .partitions
                    .contains_key(&queue);
                let group = match redrive.group {
                    Some(group) => group,
                    None if is_partitioned => home,
                    None => return Addressed::new(),
                };
                Addressed::from([Address {
                    queue,
                    group,
                    has_partition: false,
                }])
            }
            Command::Idempotent(keyed) => match keyed.command.as_deref() {
                Some(inner) => self.addressed(home, inner),
                None => Addressed::new(),
            },
            _ => Addressed::new(),
        }
    }

    /// Returns the deliveries that the response to a command must wait for: those to FIFO queues,
    /// and to `bounded` ones. Call it before the commit.
    pub(super) fn relay_of(
        &self,
        home: GroupId,
        addressed: Addressed,
        bounded: &[Arc<Queue>],
    ) -> Option<Relay> {
        if addressed.is_empty() {
            return None;
        }

        let catalog = self.full_catalog();
        let queues = addressed.into_iter().filter_map(|address| {
            let queue = catalog.queue(address.queue)?;
            let is_bounded = || bounded.iter().any(|queue| queue.id == address.queue);
            if !is_ordered(queue) && !is_bounded() {
                return None;
            }

            let may_pass_on = queue.partitioning.raised_from.is_some()
                || (queue.is_partitioned() && !address.has_partition);
            let is_direct = queue.moving.is_none() && queue.group == address.group && !may_pass_on;
            Some((queue, is_direct))
        });
        relay(home, queues)
    }

    /// Waits for the deliveries of an earlier publish to `topic` that is now repeated. Its plan is
    /// not known any more, so every FIFO queue that the topic leads to counts.
    pub(crate) async fn await_repeated_publish(&self, topic: &Topic) -> Result<(), ServiceError> {
        let name = topic.name.full(self.account());
        self.await_earlier(topic, |catalog| catalog.reachable(&name))
            .await
    }

    /// Waits for the earlier deliveries of a cursor to FIFO queues. The end of a raise
    /// shortens the route of a key, so the next step could overtake them.
    pub(crate) async fn await_earlier_steps(
        &self,
        topic: &Topic,
        subscription: &Subscription,
    ) -> Result<(), ServiceError> {
        self.await_earlier(topic, |catalog| {
            let destinations = subscription.destinations_in_use();
            let queues = destinations.flat_map(|to| match to {
                DestinationRef::Queue(name) => Vec::from_iter(catalog.queues.get(name)),
                DestinationRef::Topic(name) => catalog.reachable(name),
            });
            queues.collect()
        })
        .await
    }

    /// Waits until the ordered ones of `queues` have the deliveries that `topic` has sent so far.
    async fn await_earlier(
        &self,
        topic: &Topic,
        queues: impl Fn(&Catalog) -> Vec<&Arc<Queue>>,
    ) -> Result<(), ServiceError> {
        if self.log().data_groups().len() == 1 {
            return Ok(());
        }

        // The deliveries wait in the group that the topic was in at the time.
        for home in topic.left.iter().copied().chain([topic.group]) {
            let relay = {
                let catalog = self.full_catalog();
                let queues = queues(&catalog);
                let has_stayed = |queue: &Queue| {
                    queue.moving.is_none() && queue.left.is_empty() && !queue.is_partitioned()
                };
                let fifo = queues.into_iter().filter(|queue| is_ordered(queue));
                relay(home, fifo.map(|queue| (queue, has_stayed(queue))))
            };
            if let Some(relay) = relay {
                self.log().relayed(home, relay).await?;
            }
        }
        Ok(())
    }
}

/// Returns whether a queue is a FIFO queue, or the buffer of a link, which promises the same order.
fn is_ordered(queue: &Queue) -> bool {
    queue.settings.config.kind == QueueKind::Fifo || queue.owner.is_some()
}

/// Builds the relay for `queues`, each of which comes with whether it is reached directly.
fn relay<'t>(home: GroupId, queues: impl Iterator<Item = (&'t Arc<Queue>, bool)>) -> Option<Relay> {
    let mut direct = Vec::new();
    let mut forwarded = Vec::new();
    for (queue, is_direct) in queues {
        if !is_direct {
            forwarded.push(Arc::clone(queue));
        } else if queue.group != home {
            direct.push(Arc::clone(queue));
        }
    }
    (direct.len() + forwarded.len() > 0).then_some(Relay::To { direct, forwarded })
}
