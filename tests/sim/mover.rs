//! Moves queues between groups under load, as operators would request it on any node.

use std::sync::Arc;
use std::time::Duration;

use millrace_model::catalog::{Moving, Queue};
use millrace_model::log::command::CatalogCommand;
use millrace_model::{Command, GroupId, Outcome, Proposal, Refusal, ReplicatedLog as _};
use tokio::time::Instant;

use crate::client::{Client, below, name, pause, percent};
use crate::planted_faults::Plant;
use crate::resources::{JOBS, QUEUES};
use crate::scene::Phase;

/// The longest time from the end of a move to the next, on one node.
const PAUSE_MS: u64 = 4_000;

/// How long an operator waits for a move.
const LOOK_MS: u64 = 6_000;

impl Client {
    pub(crate) async fn move_queues(self) {
        while self.phase() != Phase::Done && self.scene.may_move() {
            pause(PAUSE_MS).await;
            if self.phase() == Phase::Load && self.catalog().is_some() {
                self.move_one().await;
            }
        }
    }

    /// Moves a queue and waits for it to arrive. Sometimes requests a second move meanwhile.
    async fn move_one(&self) {
        let queue = match self.has_flow_control() && percent(15) {
            true => JOBS,
            false => QUEUES[usize::try_from(below(QUEUES.len() as u64)).unwrap()],
        };
        let Some(moving) = self.ask_for(queue, self.any_group()).await else {
            return;
        };
        if percent(25) {
            pause(150).await;
            // The new target may be the source, the current target or a third group.
            self.ask_for(queue, self.any_group()).await;
        }
        if self.scene.is_planted(Plant::End) {
            self.end_at_once(moving).await;
        }
        self.look_on(queue, moving).await;
    }

    pub(crate) fn any_group(&self) -> GroupId {
        let groups = self.cluster.data_groups();
        groups[usize::try_from(below(groups.len() as u64)).unwrap()]
    }

    /// Requests a move, and returns it if the queue is moving afterwards.
    async fn ask_for(&self, queue: &str, to: GroupId) -> Option<Moving> {
        let command = CatalogCommand::MoveQueue {
            name: name(queue),
            to,
        };
        let proposal = Proposal::bare(Command::from(command));
        match self.cluster.commit(GroupId::CATALOG, proposal).await {
            Ok(Outcome::Queue { queue: found, .. }) => {
                self.tell_asked(&found, to);
                found.moving
            }
            Ok(Outcome::Refused(Refusal::MoveInProgress(_))) | Err(_) => None,
            Ok(other) => {
                self.scene
                    .report_wrong(format!("a move of {queue} got {other:?}"));
                None
            }
        }
    }

    fn tell_asked(&self, queue: &Queue, to: GroupId) {
        let (node, name, is_in) = (self.node, &queue.name, queue.group);
        if queue.target() != to {
            let target = queue.target();
            self.scene.report_wrong(format!(
                "{name} was asked to move to group {to}, and goes to {target}"
            ));
        }
        self.scene.log(format!(
            "node {node}: {name} is to be in group {to}, and is in {is_in}"
        ));
        if queue.moving.is_some() {
            self.scene.move_began.set(true);
        }
    }

    /// Polls until the move has ended, for at most [`LOOK_MS`].
    async fn look_on(&self, queue: &str, moving: Moving) {
        let until = Instant::now() + Duration::from_millis(LOOK_MS);
        while Instant::now() < until {
            pause(200).await;
            if self.cluster.fresh().await.is_err() {
                continue;
            }
            let found = Arc::clone(&self.cluster.catalog().queues[&name(queue)]);
            if found.moving == Some(moving) || found.moving.is_some_and(|it| it.handover_started) {
                continue;
            }
            let (node, is_in) = (self.node, found.group);
            self.scene
                .log(format!("node {node}: {queue} has come to group {is_in}"));
            let has_come = is_in == moving.to;
            self.scene.note_move(moving.revision, has_come);
            return;
        }
    }

    /// A planted fault: ends a move before its resources have arrived.
    pub(crate) async fn end_at_once(&self, moving: Moving) {
        let revision = moving.revision;
        for command in [
            CatalogCommand::Leave { revision },
            CatalogCommand::EndMove { revision },
        ] {
            let proposal = Proposal::bare(Command::from(command));
            while self
                .cluster
                .commit(GroupId::CATALOG, proposal.clone())
                .await
                .is_err()
            {
                pause(100).await;
            }
        }
    }
}
