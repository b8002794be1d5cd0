//! Batches many commands into one log entry.

mod gather;

use std::collections::VecDeque;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use arc_swap::ArcSwap;
use millrace_model::{Batch, Catalog, Command, GroupId, Proposal, Unavailable, limit};
use openraft::errors::ClientWriteError;
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, Sleep};

use crate::raft::clock::Clock;
use crate::raft::leadership::{Leader, Leadership};
use crate::raft::state_machine::Raft;
use crate::raft::types::{Body, Callback, Outcomes, WriteResult};
use crate::waiting::backlog::{CommandResult, Load, Waiting};
use crate::waiting::piggyback;
use crate::waiting::returns::{BatcherSender, PendingResult};
use crate::waiting::waiters::WaitersByQueue;
use gather::{gather, may_be_followed, total_bytes};

/// The interval between leadership checks while a batch is in flight.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// After this many checks in a row without the leadership, the batch's outcome is reported as
/// unknown. After a planned handover, the new leader commits the batch long before that.
const CHECKS_WITHOUT_LEADERSHIP: u32 = 7;

/// Collects the commands of one group and proposes them in batches.
///
/// A batch is proposed as soon as no other is in flight, with all commands that have arrived
/// meanwhile, unless all of them are deferrable. So an idle broker responds at once, and a busy one
/// makes large batches. With 64 clients a batch has 24 commands. Two batches in flight would have
/// 14 each; four would have 8 each and need three times the syncs. So a second batch
/// follows at once only in the cases of [`may_be_followed`].
///
/// Every submitted command gets a result: one task with one timer watches the oldest batch.
pub(crate) struct Batcher {
    queue: mpsc::UnboundedSender<Waiting>,
    load: Arc<Load>,
    returns: BatcherSender,
    /// The largest command that the log accepts, in bytes.
    command_bytes_max: usize,
}

/// The sleeping receivers of a group.
pub(crate) struct Receivers {
    /// The group.
    pub(crate) group: GroupId,
    /// The receivers of all groups.
    pub(crate) waiters: Arc<WaitersByQueue>,
    /// Its format version decides how the leases of disconnected receivers are returned.
    pub(crate) catalog: Arc<ArcSwap<Catalog>>,
}

impl Batcher {
    /// Starts the batcher of a group, which also proposes receives on behalf of the sleeping
    /// `receivers`. If a batch has no result after `patience`, its outcome is reported as unknown.
    /// `body_bytes_max` is the largest entry body that the log accepts.
    pub(crate) fn start(
        raft: Raft,
        clock: Arc<Clock>,
        leadership: Arc<Leadership>,
        receivers: Receivers,
        patience: Duration,
        body_bytes_max: usize,
    ) -> Self {
        let (queue, waiting) = mpsc::unbounded_channel();
        let load = Arc::new(Load::default());
        let returns = BatcherSender::new(&queue, &load, Arc::clone(&receivers.catalog));
        let proposer = Proposer {
            raft,
            clock,
            leadership,
            receivers,
            load: Arc::clone(&load),
            returns: returns.clone(),
            patience,
            body_bytes_max,
        };
        tokio::spawn(proposer.run(waiting));
        Self {
            queue,
            load,
            returns,
            command_bytes_max: command_bytes_max(body_bytes_max),
        }
    }

    /// Submits `proposal` and returns a future for its outcome. The proposal is submitted at once,
    /// so that no future holds the command: each enclosing future would copy it again.
    ///
    /// # Errors
    /// - [`Unavailable::TooLarge`]: the command does not fit into a log entry.
    /// - [`Unavailable::Overloaded`]: the backlog has reached its limit of commands or bytes.
    /// - [`Unavailable::NotReady`]: the group has stopped, or its log does not respond.
    /// - [`Unavailable::NoQuorum`]: this node lost the leadership before proposing the command.
    /// - [`Unavailable::OutcomeUnknown`]: the command was proposed, but has no result.
    pub(crate) fn propose(
        &self,
        proposal: Proposal,
        is_deferrable: bool,
    ) -> impl Future<Output = CommandResult> + use<> {
        let submitted = self.submit(proposal, is_deferrable);
        async move { submitted?.answered().await }
    }

    fn submit(
        &self,
        proposal: Proposal,
        is_deferrable: bool,
    ) -> Result<PendingResult, Unavailable> {
        let (reply, result) = oneshot::channel();
        let bytes = proposal.bytes();
        if bytes > self.command_bytes_max {
            return Err(too_large(bytes, self.command_bytes_max));
        }
        self.load.admit(bytes)?;

        let waiting = Waiting {
            proposal,
            bytes,
            is_deferrable,
            reply,
        };
        let sent = self.queue.send(waiting);
        sent.map_err(|_| Unavailable::NotReady("the group has stopped".to_owned()))?;

        Ok(PendingResult::new(result, self.returns.clone()))
    }

    /// The handle that returns the leases of disconnected receivers.
    pub(crate) fn returns(&self) -> &BatcherSender {
        &self.returns
    }

    /// The counters of waiting and proposed commands.
    pub(crate) fn load(&self) -> &Load {
        &self.load
    }
}

/// The largest command that fits into a log entry with the maximum of piggybacked receives.
fn command_bytes_max(body_bytes_max: usize) -> usize {
    let overhead =
        Batch::FRAME_BYTES_MAX + limit::BATCH_COMMANDS_MAX * piggyback::RECEIVE_BYTES_MAX;
    limit::COMMAND_BYTES_MAX.min(body_bytes_max.saturating_sub(overhead))
}

fn too_large(bytes: usize, limit: usize) -> Unavailable {
    Unavailable::TooLarge {
        bytes: bytes as u64,
        limit: limit as u64,
    }
}

/// The callers that wait for a batch in flight. The log's callback or the task that watches the
/// batch replies to them, whichever is first.
#[derive(Clone)]
struct Replies(Arc<Mutex<Vec<oneshot::Sender<CommandResult>>>>);

impl Replies {
    fn take(&self) -> Vec<oneshot::Sender<CommandResult>> {
        std::mem::take(&mut self.0.lock())
    }
}

/// A batch in flight.
struct InFlightBatch {
    replies: Replies,
    /// Resolves when the log returns a result.
    done: oneshot::Receiver<()>,
    /// The count of disk stalls before this batch.
    disk_stalls: u64,
    deadline: Instant,
    /// Consecutive checks at which this node was not the leader.
    checks_as_non_leader: u32,
    /// Whether a second batch may be proposed before this one has its result.
    may_be_followed: bool,
}

/// The task that proposes batches.
struct Proposer {
    raft: Raft,
    clock: Arc<Clock>,
    leadership: Arc<Leadership>,
    receivers: Receivers,
    load: Arc<Load>,
    returns: BatcherSender,
    patience: Duration,
    body_bytes_max: usize,
}

impl Proposer {
    async fn run(self, mut queue: mpsc::UnboundedReceiver<Waiting>) {
        let mut in_flight = VecDeque::<InFlightBatch>::new();
        // A command that was taken from the queue, and begins the next batch.
        let mut left_over = None;
        // Postponing a timer is much cheaper than registering one for each batch.
        let mut timer = pin!(tokio::time::sleep(POLL_INTERVAL));

        loop {
            // Wait until another batch may be proposed, and there is a command to begin it.
            let may_overlap = in_flight.len() == 1 && in_flight[0].may_be_followed;
            let first = match in_flight.front_mut() {
                None => next(&mut left_over, &mut queue).await,
                Some(oldest) => tokio::select! {
                    biased;
                    is_done = self.watch(oldest, timer.as_mut()) => {
                        if is_done {
                            in_flight.pop_front();
                        } else {
                            self.give_up(&mut in_flight, left_over.take(), &mut queue).await;
                        }
                        continue;
                    }
                    Some(first) = next(&mut left_over, &mut queue), if may_overlap => Some(first),
                },
            };
            let Some(first) = first else { return };

            let batch;
            (batch, left_over) = gather(first, &mut queue, self.load.waiting()).await;
            let has_replicas = self.leadership.leader() != Leader::SoleVoter;
            let may_be_followed = left_over.is_some() || may_be_followed(&batch, has_replicas);
            in_flight.push_back(self.send(batch, may_be_followed).await);

            if left_over.is_none() {
                // The callers get the result directly. Without a further command, this task has
                // nothing to do then, so it does not wait for it yet.
                timer.as_mut().reset(Instant::now() + POLL_INTERVAL);
                tokio::select! {
                    biased;
                    waiting = queue.recv() => left_over = waiting,
                    () = &mut timer => {}
                }
            }
        }
    }

    /// Adds the receives of sleeping receivers whose queues get entries from this batch.
    fn piggyback(&self, batch: &mut Vec<Waiting>) {
        let Receivers { group, waiters, .. } = &self.receivers;
        if waiters.waiting() == 0 {
            return;
        }

        let arrivals = piggyback::arrivals(batch.iter().map(|waiting| &waiting.proposal));
        if arrivals.is_empty() {
            return;
        }

        let capacity = limit::BATCH_COMMANDS_MAX - batch.len();
        let sleepers = waiters.piggyback(*group, &arrivals, capacity);
        let count = sleepers.len() as u64;
        self.load.piggybacked.fetch_add(count, Ordering::Relaxed);
        batch.extend(sleepers.into_iter().map(|sleeper| Waiting {
            proposal: Proposal::bare(Command::Receive(sleeper.receive)),
            bytes: piggyback::RECEIVE_BYTES_MAX,
            is_deferrable: false,
            reply: sleeper.reply,
        }));
    }

    /// Proposes the commands as one log entry. The log's callback replies to their callers.
    async fn send(&self, mut batch: Vec<Waiting>, may_be_followed: bool) -> InFlightBatch {
        let now = self.clock.started().await;
        self.load.leave(batch.len(), total_bytes(&batch));
        self.piggyback(&mut batch);

        self.load.batches.fetch_add(1, Ordering::Relaxed);
        let commands = batch.len() as u64;
        self.load.proposed.fetch_add(commands, Ordering::Relaxed);

        let proposals = batch.iter().map(|waiting| &waiting.proposal);
        let body = Batch::encode_sized(now, proposals, total_bytes(&batch));
        let replies = batch.into_iter().map(|waiting| waiting.reply).collect();
        let replies = Replies(Arc::new(Mutex::new(replies)));

        let (report_done, done) = oneshot::channel();
        let began = Instant::now();
        let in_flight = InFlightBatch {
            replies: replies.clone(),
            done,
            disk_stalls: self.leadership.hangs(),
            deadline: began + self.patience,
            checks_as_non_leader: 0,
            may_be_followed,
        };

        if body.len() > self.body_bytes_max {
            // Raft would treat the log's refusal as a disk failure, and shut down.
            let refused = too_large(body.len(), self.body_bytes_max);
            tracing::error!(%refused, "could not propose a batch");
            answer_all(replies.take(), &refused);
            let _ = report_done.send(());
            return in_flight;
        }

        let load = Arc::clone(&self.load);
        let returns = self.returns.clone();
        let callback = Callback::new(move |result: WriteResult| {
            if result.is_ok() {
                load.commits.observe(began.elapsed());
            }
            answer(result, replies.take(), &returns);
            // The watching task may have stopped.
            let _ = report_done.send(());
        });
        let proposed = self.raft.client_write_ff(Body(body), Some(callback)).await;
        if let Err(fatal) = proposed {
            tracing::error!(%fatal, "the group no longer accepts commands");
        }
        in_flight
    }

    /// Waits for the batch's result. Returns false after a timeout, a stall of the disk, or a loss
    /// of the leadership.
    async fn watch(&self, in_flight: &mut InFlightBatch, mut timer: Pin<&mut Sleep>) -> bool {
        loop {
            let check_at = in_flight.deadline.min(Instant::now() + POLL_INTERVAL);
            timer.as_mut().reset(check_at);
            tokio::select! {
                biased;
                _ = &mut in_flight.done => return true,
                () = &mut timer => {}
            }

            if self.leadership.is_leader() {
                in_flight.checks_as_non_leader = 0;
            } else {
                in_flight.checks_as_non_leader += 1;
            }

            // The batch cannot be applied here while the disk is stalled, whichever node leads.
            let has_stalled = self.leadership.hangs() != in_flight.disk_stalls;
            let has_lost_leadership = in_flight.checks_as_non_leader == CHECKS_WITHOUT_LEADERSHIP;
            if has_stalled || has_lost_leadership || check_at == in_flight.deadline {
                return false;
            }
        }
    }

    /// Reports an unknown outcome for all batches in flight, and waits until the log responds.
    async fn give_up(
        &self,
        in_flight: &mut VecDeque<InFlightBatch>,
        left_over: Option<Waiting>,
        queue: &mut mpsc::UnboundedReceiver<Waiting>,
    ) {
        for batch in &*in_flight {
            answer_all(batch.replies.take(), &Unavailable::OutcomeUnknown);
        }
        if let Some(waiting) = left_over {
            self.refuse(waiting);
        }
        for batch in in_flight.drain(..) {
            self.refuse_all(queue, batch.done).await;
        }
    }

    /// Refuses new commands until the log responds: they would wait behind a batch that may never
    /// finish.
    async fn refuse_all(
        &self,
        queue: &mut mpsc::UnboundedReceiver<Waiting>,
        mut done: oneshot::Receiver<()>,
    ) {
        loop {
            tokio::select! {
                biased;
                _ = &mut done => return,
                waiting = queue.recv() => match waiting {
                    Some(waiting) => self.refuse(waiting),
                    None => return,
                },
            }
        }
    }

    /// Refuses a command that was not proposed and never will be, so another node may take it.
    fn refuse(&self, waiting: Waiting) {
        self.load.leave(1, waiting.bytes);
        let unavailable = match self.leadership.leader() {
            Leader::SoleVoter => Unavailable::NotReady(
                "the log is not responding: its disk may be stalled".to_owned(),
            ),
            _ => Unavailable::NoQuorum,
        };
        let _ = waiting.reply.send(Err(unavailable));
    }
}

/// The first command of the next batch; `None` when the group has stopped.
async fn next(
    left_over: &mut Option<Waiting>,
    queue: &mut mpsc::UnboundedReceiver<Waiting>,
) -> Option<Waiting> {
    match left_over.take() {
        None => queue.recv().await,
        first => first,
    }
}

/// Sends each caller the outcome of its command. Leases that reach no caller are returned.
fn answer(
    result: WriteResult,
    replies: Vec<oneshot::Sender<CommandResult>>,
    returns: &BatcherSender,
) {
    if replies.is_empty() {
        // The clients have already received `OutcomeUnknown`.
        let outcomes = result.map_or_else(|_| Vec::new(), |response| response.data.0);
        outcomes
            .iter()
            .for_each(|outcome| returns.undelivered(outcome));
        return;
    }

    match result {
        Ok(response) => {
            let Outcomes(outcomes) = response.data;
            assert_eq!(
                outcomes.len(),
                replies.len(),
                "the machine gives one outcome for each command"
            );
            for (reply, outcome) in replies.into_iter().zip(outcomes) {
                // The command took effect even if its client has disconnected.
                if let Err(Ok(outcome)) = reply.send(Ok(outcome)) {
                    returns.undelivered(&outcome);
                }
            }
        }
        Err(error) => answer_all(replies, &unavailable(&error)),
    }
}

fn answer_all(replies: Vec<oneshot::Sender<CommandResult>>, unavailable: &Unavailable) {
    for reply in replies {
        // The client may have disconnected.
        let _ = reply.send(Err(unavailable.clone()));
    }
}

fn unavailable(error: &ClientWriteError<crate::raft::types::TypeConfig>) -> Unavailable {
    match error {
        // Refused before it was appended: it did not and will not take effect.
        ClientWriteError::ForwardToLeader(_) => Unavailable::NoQuorum,
        _ => Unavailable::OutcomeUnknown,
    }
}
