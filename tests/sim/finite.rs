//! Finite disks: they run out during a move near the end of the load, and no space is added. Every
//! move must still finish, and consumers must drain the queues.

use millrace_model::log::command::CatalogCommand;
use millrace_model::{Command, GroupId, Proposal, Query, QueryResponse, ReplicatedLog as _};

use crate::client::{Client, name, pause};
use crate::resources::{JOBS, QUEUES};
use crate::run::LOAD_MS;
use crate::scene::{Phase, SimulationState};

/// How long before the end of the load the disks may run out.
const EARLIEST_MS: u64 = 10_000;

/// Covers the rest of the load, and leases under a clock that was 20 s fast.
const DEADLINE_MS: u64 = EARLIEST_MS + 90_000;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Disks {
    /// A disk is full for seconds at most.
    #[default]
    Ample,
    /// They have yet to run out.
    Finite,
    /// They have run out, and stay full until the moves have ended and the queues are empty.
    Full { since_ms: u64, is_moving: bool },
}

impl Disks {
    pub(crate) fn are_full(self) -> bool {
        matches!(self, Self::Full { .. })
    }
}

impl SimulationState {
    /// Whether the disks run out now: when a move has frozen its source, or else at the end.
    pub(crate) fn disks_run_out(&self) -> bool {
        let (now_ms, end_ms) = (self.now_ms.get(), self.scheduled_ms.get().0 + LOAD_MS);
        let is_late = self.phase.get() == Phase::Load && now_ms + EARLIEST_MS >= end_ms;
        if self.disks.get() != Disks::Finite || !is_late {
            return false;
        }
        let running = self.running.borrow();
        let mut nodes = running.values().filter_map(std::sync::Weak::upgrade);
        let is_moving =
            nodes.any(|node| node.catalog().moving().any(|(_, it)| it.handover_started));
        let is_due = is_moving || now_ms + 100 >= end_ms;
        if is_due {
            self.has_run_out.set(true);
            self.disks.set(Disks::Full {
                since_ms: now_ms,
                is_moving,
            });
        }
        is_due
    }

    pub(crate) fn check_full_disks(&self) {
        if let Disks::Full {
            since_ms,
            is_moving,
        } = self.disks.get()
            && self.now_ms.get() > since_ms + DEADLINE_MS
        {
            self.report_wrong(match is_moving {
                true => "a move has not ended on full disks",
                false => "consumers have not drained the queues on full disks",
            });
        }
    }
}

impl Client {
    /// Gives the disks space again once nothing moves and the queues are empty.
    pub(crate) async fn watch_full_disks(self) {
        while self.phase() != Phase::Done {
            pause(500).await;
            if self.phase() != Phase::Drain
                || !self.scene.disks.get().are_full()
                || self.cluster.fresh().await.is_err()
            {
                continue;
            }
            let is_moving = self.cancel_waiting_moves().await;
            let is_drained = !is_moving && self.are_queues_empty().await;
            if let Disks::Full { since_ms, .. } = self.scene.disks.get() {
                self.scene.disks.set(match is_drained {
                    true => Disks::Ample,
                    false => Disks::Full {
                        since_ms,
                        is_moving,
                    },
                });
            }
        }
    }

    /// Cancels the moves that have not begun, as the plan advises. Returns whether anything moves.
    async fn cancel_waiting_moves(&self) -> bool {
        let moves = Vec::from_iter(self.cluster.catalog().moving());
        for (resource, moving) in moves.iter().filter(|(_, it)| !it.handover_started) {
            let command = CatalogCommand::Move {
                resources: vec![resource.clone()],
                to: moving.from,
            };
            let proposal = Proposal::bare(Command::from(command));
            // The next round repeats it.
            let _ = self.cluster.commit(GroupId::CATALOG, proposal).await;
        }
        !moves.is_empty()
    }

    async fn are_queues_empty(&self) -> bool {
        let catalog = self.cluster.catalog();
        let queues = QUEUES.map(|it| &catalog.queues[&name(it)]);
        for queue in queues.into_iter().chain(catalog.queues.get(JOBS)) {
            for partition in queue.partitions() {
                let query = Query::Counters(partition.id);
                let counters = self.cluster.query(partition.group, query).await;
                let Ok(QueryResponse::Counters(counters)) = counters else {
                    return false;
                };
                if counters.ready + counters.leased + counters.delayed > 0 {
                    return false;
                }
            }
        }
        true
    }
}
