//! Chooses the commands of the next batch, and their order.

use std::time::Duration;

use millrace_model::{Command, limit};
use tokio::sync::mpsc::UnboundedReceiver;
use tokio::time::{Instant, timeout_at};

use crate::waiting::backlog::Waiting;

/// How long a batch of only deferrable commands waits for another command.
const DEFER_MAX: Duration = Duration::from_millis(2);

/// More settlements in a batch indicate a busy group, where overlap would shrink batches.
const FEW_SETTLES: usize = 2;

/// Takes waiting commands, up to the limits of a batch. Also returns the command that did not fit.
pub(super) async fn gather(
    first: Waiting,
    queue: &mut UnboundedReceiver<Waiting>,
    expected: usize,
) -> (Vec<Waiting>, Option<Waiting>) {
    // The batch waits for further commands only while all of its commands are deferrable.
    let mut deadline = first.is_deferrable.then(|| Instant::now() + DEFER_MAX);
    let mut batch = Vec::with_capacity(expected.clamp(1, limit::BATCH_COMMANDS_MAX));
    let mut bytes = first.bytes;
    let mut left_over = None;
    batch.push(first);

    while batch.len() < limit::BATCH_COMMANDS_MAX {
        let next = match deadline {
            Some(deadline) => timeout_at(deadline, queue.recv()).await.ok().flatten(),
            None => queue.try_recv().ok(),
        };
        let Some(next) = next else { break };

        bytes += next.bytes;
        if bytes > limit::BATCH_BYTES_MAX {
            left_over = Some(next);
            break;
        }
        if !next.is_deferrable {
            deadline = None;
        }
        batch.push(next);
    }

    // The commands are concurrent. Receives that come last also lease the events of their batch.
    let is_receive =
        |waiting: &mut Waiting| matches!(waiting.proposal.command, Command::Receive(_));
    let receives: Vec<_> = batch.extract_if(.., is_receive).collect();
    batch.extend(receives);
    (batch, left_over)
}

/// Whether a second batch may be in flight behind this one. A full batch limits the rate to one for
/// each round trip. A few acks would delay the next event by a commit; with replicas, the further
/// batches cost more than that.
pub(super) fn may_be_followed(batch: &[Waiting], has_replicas: bool) -> bool {
    let is_full =
        batch.len() == limit::BATCH_COMMANDS_MAX || total_bytes(batch) >= limit::BATCH_BYTES_MAX;
    if is_full {
        return true;
    }

    let is_settle = |waiting: &Waiting| matches!(waiting.proposal.command, Command::Settle(_));
    !has_replicas && batch.len() <= FEW_SETTLES && batch.iter().all(is_settle)
}

/// The size of the commands of a batch.
pub(super) fn total_bytes(batch: &[Waiting]) -> usize {
    batch.iter().map(|waiting| waiting.bytes).sum()
}

#[cfg(test)]
mod tests {
    use millrace_model::log::command::{Receive, Settle, SettleVerb};
    use millrace_model::{Proposal, QueueId};
    use tokio::sync::{mpsc, oneshot};

    use super::*;

    const RECEIVE: Command = Command::Receive(Receive {
        queue: QueueId(1),
        max: 1,
        visibility_ms: None,
        nonce: 1,
        max_per_key: None,
    });

    /// Submits commands at the given milliseconds. Returns the positions of those in the first
    /// batch, and when that batch was complete.
    async fn first_batch(commands: Vec<(u64, Command, bool)>) -> (Vec<usize>, u128) {
        let ((sender, mut queue), began) = (mpsc::unbounded_channel(), Instant::now());
        let _open = sender.clone();
        tokio::spawn(async move {
            for (bytes, (ms, command, is_deferrable)) in commands.into_iter().enumerate() {
                if ms > 0 {
                    tokio::time::sleep_until(began + Duration::from_millis(ms)).await;
                }
                let (proposal, reply) = (Proposal::bare(command), oneshot::channel().0);
                let _ = sender.send(Waiting {
                    proposal,
                    bytes,
                    is_deferrable,
                    reply,
                });
            }
        });
        let (batch, _) = gather(queue.recv().await.unwrap(), &mut queue, 1).await;
        (
            batch.iter().map(|it| it.bytes).collect(),
            began.elapsed().as_millis(),
        )
    }

    #[test]
    fn only_a_single_node_follows_a_few_acks_with_a_second_batch() {
        let follows = |commands: &[&Command], has_replicas| {
            let waiting = |it: &&Command| Waiting {
                proposal: Proposal::bare((*it).clone()),
                bytes: 1,
                is_deferrable: false,
                reply: oneshot::channel().0,
            };
            may_be_followed(&Vec::from_iter(commands.iter().map(waiting)), has_replicas)
        };
        let ack = &Command::Settle(Settle::all(QueueId(1), [], SettleVerb::Ack));
        assert!(follows(&[ack, ack], false));
        assert!(!follows(&[ack], true));
        assert!(!follows(&[ack; 3], false));
        assert!(!follows(&[ack, &RECEIVE], false));
    }

    #[tokio::test(start_paused = true)]
    async fn receives_come_last_and_keep_their_order() {
        let commands = [RECEIVE, Command::Tick, RECEIVE, Command::Tick].map(|it| (0, it, false));
        assert_eq!(first_batch(commands.into()).await, (vec![1, 3, 0, 2], 0));
    }

    #[tokio::test(start_paused = true)]
    async fn a_deferred_command_leaves_with_the_next_urgent_one() {
        let commands = vec![(0, RECEIVE, true), (1, Command::Tick, false)];
        assert_eq!(first_batch(commands).await, (vec![1, 0], 1));
    }

    #[tokio::test(start_paused = true)]
    async fn further_deferrable_commands_do_not_extend_the_wait() {
        let commands = [0, 1, 3].map(|ms| (ms, RECEIVE, true));
        assert_eq!(first_batch(commands.into()).await, (vec![0, 1], 2));
    }
}
