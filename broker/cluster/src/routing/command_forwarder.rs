//! Forwards commands to remote leaders. Commands that arrive while others are in flight are batched
//! into one message.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use millrace_model::{Command, GroupId, Outcome, Proposal, Revision, Unavailable, limit};
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::task::yield_now;
use tokio::time::{Instant, timeout_at};

use crate::peer::message::length;
use crate::peer::peers::Peers;
use crate::routing::forward::{self, Reply, Request};

/// The most messages in flight to one leader: while it commits one, the next already waits there.
const UNDER_WAY_MAX: usize = 2;

/// The result of a command: the outcome, and the revision of the catalog after it.
type ForwardResult = Result<(Outcome, Revision), Unavailable>;

/// A group and its leader. An unresponsive former leader must not delay commands for the new one.
type Leader = (GroupId, u64);

/// Forwards commands to leaders on other nodes, in batches.
pub(crate) struct CommandForwarder {
    peers: Arc<Peers>,
    queues: Mutex<BTreeMap<Leader, LeaderQueue>>,
}

/// The commands that are queued or in flight for the leader of one group.
///
/// The next message is sent when none is in flight, or when as many commands wait as are in flight.
/// An earlier message would have few commands, and each message is a batch in the leader's log:
/// with 64 clients such batches had 15 commands, against 29 with clients connected to the leader.
#[derive(Default)]
struct LeaderQueue {
    waiting: VecDeque<Waiting>,
    /// Whether a task is about to send the waiting commands.
    is_gathering: bool,
    /// The number of messages in flight.
    messages: usize,
    /// The number of commands in them.
    commands: usize,
}

/// An encoded command to forward.
struct PendingCommand {
    /// The encoded command, and its payloads.
    parts: Vec<Bytes>,
    deadline: Instant,
}

/// A command that waits for the next message.
struct Waiting {
    parcel: PendingCommand,
    reply: oneshot::Sender<ForwardResult>,
}

impl PendingCommand {
    fn new(proposal: &Proposal, deadline: Instant) -> Self {
        let command = postcard::to_vec(&proposal.command).expect("commands have a binary form");
        let mut parts = Vec::with_capacity(1 + proposal.payloads.len());
        parts.push(command.into());
        parts.extend_from_slice(&proposal.payloads);
        Self { parts, deadline }
    }

    fn bytes(&self) -> usize {
        self.parts.iter().map(Bytes::len).sum()
    }
}

impl CommandForwarder {
    pub(crate) fn new(peers: Arc<Peers>) -> Arc<Self> {
        Arc::new(Self {
            peers,
            queues: Mutex::default(),
        })
    }

    /// Commits a command in a group, at the node that leads it.
    ///
    /// # Errors
    /// [`Unavailable`]; [`Unavailable::NoQuorum`] means that nothing was done.
    pub(crate) async fn commit(
        self: &Arc<Self>,
        leader: Leader,
        proposal: &Proposal,
        deadline: Instant,
    ) -> ForwardResult {
        // A catalog change returns only when all groups have adopted it. It is sent alone, so that
        // no other command waits for that.
        let is_alone = matches!(proposal.command, Command::Catalog(_));
        let parcel = PendingCommand::new(proposal, deadline);
        if is_alone {
            return self.send_one(leader, parcel).await;
        }

        let _permit = self.peers.place()?;
        let (reply, result) = oneshot::channel();
        let waiting = Waiting { parcel, reply };
        self.with_queue(leader, |queue| queue.waiting.push_back(waiting));
        self.send_if_due(leader);

        match timeout_at(deadline, result).await {
            Ok(Ok(result)) => result,
            // The command may have been sent.
            Ok(Err(_)) | Err(_) => Err(Unavailable::OutcomeUnknown),
        }
    }

    /// Runs `change` on the queue for a leader.
    fn with_queue<T>(&self, leader: Leader, change: impl FnOnce(&mut LeaderQueue) -> T) -> T {
        change(self.queues.lock().entry(leader).or_default())
    }

    /// Sends the waiting commands, if another message is due.
    fn send_if_due(self: &Arc<Self>, leader: Leader) {
        if self.with_queue(leader, LeaderQueue::begin) {
            tokio::spawn(Arc::clone(self).send_waiting(leader));
        }
    }

    async fn send_waiting(self: Arc<Self>, leader: Leader) {
        // Let runnable requests add their commands to this message first.
        yield_now().await;
        let batch = self.with_queue(leader, LeaderQueue::next);
        self.send_if_due(leader);

        let count = batch.len();
        self.send_all(leader, batch).await;
        self.with_queue(leader, |queue| queue.end(count));
        self.send_if_due(leader);
    }

    async fn send_one(&self, leader: Leader, parcel: PendingCommand) -> ForwardResult {
        let deadline = parcel.deadline;
        let mut outcomes = self.send(leader, [parcel], deadline).await?;
        outcomes.pop().expect("as many outcomes as commands")
    }

    async fn send_all(&self, leader: Leader, batch: Vec<Waiting>) {
        let (parcels, replies): (Vec<_>, Vec<_>) = batch
            .into_iter()
            .map(|Waiting { parcel, reply }| (parcel, reply))
            .unzip();
        let deadline = parcels.iter().map(|parcel| parcel.deadline).max();
        let deadline = deadline.expect("a message has commands");

        let count = parcels.len();
        let outcomes = self.send(leader, parcels, deadline).await;
        let outcomes = outcomes.unwrap_or_else(|unavailable| vec![Err(unavailable); count]);
        for (reply, outcome) in replies.into_iter().zip(outcomes) {
            // The caller may have been cancelled.
            let _ = reply.send(outcome);
        }
    }

    /// Sends commands in one message, and returns a result for each.
    async fn send(
        &self,
        (group, leader): Leader,
        parcels: impl IntoIterator<Item = PendingCommand>,
        deadline: Instant,
    ) -> Result<Vec<ForwardResult>, Unavailable> {
        let mut commands = Vec::new();
        let mut follows = Vec::new();
        for parcel in parcels {
            commands.push(parcel.parts.iter().map(length).collect());
            follows.extend(parcel.parts);
        }

        let count = commands.len();
        let request = Request::Commit { group, commands };
        let (reply, _) =
            forward::send_write(&self.peers, leader, &request, follows, deadline).await?;

        match reply {
            Reply::Outcomes(outcomes, revision) if outcomes.len() == count => {
                let relayed = |outcome: Result<Outcome, _>| match outcome {
                    Ok(outcome) => Ok((outcome, revision)),
                    Err(unavailable) => Err(Unavailable::from(unavailable)),
                };
                Ok(outcomes.into_iter().map(relayed).collect())
            }
            _ => Err(Unavailable::OutcomeUnknown),
        }
    }
}

impl LeaderQueue {
    /// Whether the caller must send the waiting commands now.
    fn begin(&mut self) -> bool {
        let is_due = match self.messages {
            0 => !self.waiting.is_empty(),
            messages => messages < UNDER_WAY_MAX && self.waiting.len() >= self.commands,
        };
        is_due && !std::mem::replace(&mut self.is_gathering, true)
    }

    /// Takes the commands of the next message, up to the limits of a log batch.
    fn next(&mut self) -> Vec<Waiting> {
        let mut batch = Vec::new();
        let mut bytes = 0;
        while let Some(next) = self.waiting.front()
            && batch.len() < limit::BATCH_COMMANDS_MAX
        {
            bytes += next.parcel.bytes();
            if bytes > limit::BATCH_BYTES_MAX && !batch.is_empty() {
                break;
            }
            batch.extend(self.waiting.pop_front());
        }

        self.is_gathering = false;
        self.messages += 1;
        self.commands += batch.len();
        batch
    }

    /// Records that a message with this many commands has completed or failed.
    fn end(&mut self, commands: usize) {
        self.messages -= 1;
        self.commands -= commands;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    impl LeaderQueue {
        fn add(&mut self, commands: usize) -> bool {
            let waiting = || Waiting {
                parcel: PendingCommand {
                    parts: vec!["command".into()],
                    deadline: Instant::now(),
                },
                reply: oneshot::channel().0,
            };
            self.waiting.extend((0..commands).map(|_| waiting()));
            self.begin()
        }
    }

    #[test]
    fn a_second_forwarded_batch_waits_to_match_the_first_and_a_third_for_a_response() {
        let mut way = LeaderQueue::default();
        assert!(!way.begin(), "nothing waits");
        assert!(way.add(1));
        assert!(!way.add(2), "somebody gathers already");
        assert_eq!(way.next().len(), 3);
        assert!(!way.add(2));
        assert!(way.add(1));
        assert_eq!(way.next().len(), 3);
        assert!(!way.add(9), "two are under way");
        way.end(3);
        assert!(way.begin());
        assert_eq!(way.next().len(), 9);
        way.end(3);
        way.end(9);
        assert!(!way.begin() && way.commands == 0);
    }
}
