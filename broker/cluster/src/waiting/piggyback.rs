//! Proposes receives on behalf of sleeping receivers, in the batch that brings their events.
//!
//! Otherwise a receiver proposes its receive after the event is applied, which costs a second Raft
//! round and a second sync. At 1,000 events a second, that was a fifth of the end-to-end latency.

use std::collections::BTreeMap;

use millrace_model::log::command::{EventOptions, OutboxItem, OutboxTarget, Publish};
use millrace_model::{Command, Proposal, QueueId, Timestamp, limit};

/// A batch of more commands gets no receives added. On a busy broker, receivers get more messages
/// if they are woken after the batch is applied: with ten queues and 32 receivers, adding receives
/// to batches of any size cut the rate by a tenth.
const COMMANDS_MAX: usize = 4;

/// The largest encoded receive: five numbers of up to ten bytes each, and the command's tag.
pub(crate) const RECEIVE_BYTES_MAX: usize = 58;

const _: () = assert!(COMMANDS_MAX < limit::BATCH_COMMANDS_MAX);

/// Estimates, for each queue, how many entries the batch adds that can be received at once. Empty
/// for a batch of more than `COMMANDS_MAX` commands. The estimate is too high if a key is locked or
/// at its limit: the receive then leases nothing, and its receiver sleeps on.
pub(crate) fn arrivals<'p>(
    proposals: impl ExactSizeIterator<Item = &'p Proposal>,
) -> BTreeMap<QueueId, u64> {
    let mut arrivals = BTreeMap::<QueueId, u64>::new();
    if proposals.len() > COMMANDS_MAX {
        return arrivals;
    }

    for proposal in proposals {
        let mut arrive = |queue, delay_ms: Option<u64>| {
            if delay_ms.is_none_or(|delay| delay == 0) {
                *arrivals.entry(queue).or_default() += 1;
            }
        };
        match &proposal.command {
            Command::Publish(publish) => published(publish, arrive),
            Command::Send(send) => {
                let delays = send.events.iter().map(delay_ms);
                delays.for_each(|delay_ms| arrive(send.queue, delay_ms));
            }
            Command::Deliver(deliver) => delivered(&deliver.items, arrive),
            // Receives already in the batch are served before waiting consumers.
            Command::Receive(receive) => {
                if let Some(entries) = arrivals.get_mut(&receive.queue) {
                    *entries = entries.saturating_sub(receive.max.into());
                }
            }
            _ => {}
        }
    }
    arrivals
}

fn published(publish: &Publish, mut arrive: impl FnMut(QueueId, Option<u64>)) {
    for event in &publish.events {
        for delivery in &event.deliveries {
            arrive(
                delivery.queue,
                delivery.delay_ms.or(delay_ms(&event.options)),
            );
        }
    }
}

/// The delay of an event. An event with an absolute delivery time counts as delayed, because the
/// group's clock is not known here.
fn delay_ms(options: &EventOptions) -> Option<u64> {
    options.delay_ms_at(Timestamp(0))
}

fn delivered(items: &[OutboxItem], mut arrive: impl FnMut(QueueId, Option<u64>)) {
    for item in items {
        if let OutboxTarget::Queue {
            queue, delay_ms, ..
        } = &item.to
        {
            arrive(*queue, *delay_ms);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use millrace_model::log::command::{
        Deliver, Delivery, EventOptions, RemoteTargets, Routed, Send,
    };
    use millrace_model::{GroupId, Revision, Timestamp, TopicId};

    const SOON: QueueId = QueueId(1);
    const LATER: QueueId = QueueId(2);

    /// Three deliveries: without a delay, with the queue's delay, and with a delay of its own.
    const DELAYS: [(QueueId, Option<u64>); 3] = [(SOON, Some(0)), (SOON, None), (LATER, Some(5))];

    fn publish() -> Publish {
        let delivery = |(queue, delay_ms)| Delivery {
            queue,
            payload: 0,
            delay_ms,
            marks: millrace_model::EntryMetadata::default(),
            partition: None,
        };
        let event = Routed {
            is_tried: false,
            payloads: 1,
            deliveries: DELAYS.map(delivery).to_vec(),
            parked: Vec::new(),
            options: EventOptions::default(),
            id_crc: [0; 4],
            decisions: vec![],
        };
        Publish {
            topic: TopicId(1),
            revision: Revision(1),
            since: Revision(0),
            elsewhere: RemoteTargets::default(),
            deduplication: None,
            events: vec![event],
        }
    }

    fn deliver() -> Deliver {
        let carried = |(queue, delay_ms)| OutboxItem {
            payload: 0,
            accepted_at: Timestamp(0),
            to: OutboxTarget::Queue {
                queue,
                delay_ms,
                marks: millrace_model::EntryMetadata::default(),
            },
        };
        Deliver {
            source: GroupId(2),
            first: 1,
            revision: Revision(1),
            items: DELAYS.map(carried).to_vec(),
            sent_at: None,
        }
    }

    fn send(queue: QueueId, delay_ms: Option<u64>) -> Proposal {
        let command = Command::Send(Send {
            partitions: None,
            queue,
            deduplication: None,
            events: vec![
                EventOptions {
                    delay_ms,
                    ..EventOptions::default()
                };
                2
            ],
            marks: vec![],
        });
        let payloads = vec![Bytes::from_static(b"x"); 2];
        Proposal { command, payloads }
    }

    #[test]
    fn whatever_brings_entries_is_counted_and_what_it_delays_is_not() {
        let proposals = [
            Proposal::bare(Command::Publish(publish())),
            Proposal::bare(Command::Deliver(deliver())),
            send(SOON, None),
        ];
        for proposal in &proposals {
            let one = arrivals(std::iter::once(proposal));
            assert_eq!(one, BTreeMap::from([(SOON, 2)]), "{proposal:?}");
        }
        let all = arrivals(proposals.iter());
        assert_eq!(all, BTreeMap::from([(SOON, 6)]));
        for nothing in [send(LATER, Some(5)), Proposal::bare(Command::Tick)] {
            assert!(arrivals(std::iter::once(&nothing)).is_empty());
        }
    }

    #[test]
    fn receives_of_the_batch_are_served_before_sleepers() {
        for (max, left) in [(1, 1), (5, 0)] {
            let receive = millrace_model::log::command::Receive {
                max_per_key: None,
                queue: SOON,
                max,
                visibility_ms: None,
                nonce: 1,
            };
            let batch = [send(SOON, None), Proposal::bare(Command::Receive(receive))];
            assert_eq!(arrivals(batch.iter())[&SOON], left);
        }
    }

    #[test]
    fn a_large_batch_brings_nothing_along() {
        let most = vec![send(SOON, None); COMMANDS_MAX];
        assert_eq!(arrivals(most.iter()).len(), 1);
        let more = vec![send(SOON, None); COMMANDS_MAX + 1];
        assert!(arrivals(more.iter()).is_empty());
    }
}
