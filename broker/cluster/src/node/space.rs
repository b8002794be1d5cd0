//! Decides whether the disks of a group have space for a command.
//!
//! A follower stores whatever its leader sends. So the leader refuses events once no majority has
//! space for them, or the followers would lose the reserve that receives and acks need.

use millrace_model::admin::layout::Disk;
use millrace_model::log::command::{MoveChunk, TopicStage};
use millrace_model::{Command, GroupId, Proposal};
use openraft::async_runtime::WatchReceiver as _;

use super::Node;
use crate::routing::forward::Remainder;

impl Node {
    /// Whether the disk is so full that events are refused. Receives, acks and changes of leases
    /// still pass.
    pub(crate) fn is_full(&self) -> bool {
        self.log.space().full || self.tables.is_low_on_space()
    }

    /// The remaining capacity of the disk, if it is full.
    pub(crate) fn remainder(&self) -> Option<Remainder> {
        let space = self.log.space();
        let options = &self.options.log;
        let withheld = space.reserved_bytes + u64::from(options.segment_bytes / 2);
        self.is_full().then(|| Remainder {
            deliveries: space.free_bytes.saturating_sub(withheld),
            moves: space.free_bytes.saturating_sub(options.settlement_bytes()),
        })
    }

    /// The disk as placement sees it. Spare log segments count as free only while events can use
    /// them.
    pub(crate) fn disk(&self) -> Disk {
        let mut disk = self.log.disk().unwrap_or_default();
        if self.is_full() {
            disk.free = disk.free.saturating_sub(self.log.space().free_bytes);
        }
        disk
    }

    /// Whether a full disk refuses a command. No move begins then. One that has begun continues,
    /// and so do deliveries between groups, since consumers can free only what has arrived.
    pub(super) fn lacks_space(&self, group: GroupId, proposal: &Proposal) -> bool {
        // How many bytes of a full disk's remaining capacity this kind of command may use.
        let allowance: fn(&Remainder) -> u64 = match &proposal.command {
            Command::TakeOver(command) if matches!(command.part, MoveChunk::Ask(_)) => |_| 0,
            Command::TopicMovePart(command) if matches!(command.stage, TopicStage::Prepare(_)) => {
                |_| 0
            }
            _ if proposal.payloads.is_empty() => return false,
            #[cfg(simulation)]
            _ if millrace_store::simulation::STALLS_MOVES
                .load(std::sync::atomic::Ordering::Relaxed) =>
            {
                return true;
            }
            Command::TakeOver(_) | Command::TopicMovePart(_) => |remainder| remainder.moves,
            Command::Deliver(_) => |remainder| remainder.deliveries,
            _ => |_| 0,
        };

        let bytes = || {
            proposal
                .payloads
                .iter()
                .map(|payload| payload.len() as u64)
                .sum()
        };
        let refuses = |remainder: &Remainder| allowance(remainder) <= bytes();
        self.remainder().as_ref().is_some_and(refuses) || self.followers_lack(group, refuses)
    }

    /// Whether a commit would need a follower whose disk `refuses` it.
    fn followers_lack(&self, group: GroupId, refuses: impl Fn(&Remainder) -> bool) -> bool {
        let full_peers = self.short_peers.load();
        if full_peers.is_empty() {
            return false;
        }
        let Ok(group) = self.group(group) else {
            return false;
        };

        let metrics = group.raft().server_metrics().borrow_watched().clone();
        let voters = Vec::from_iter(metrics.membership_config.membership().voter_ids());
        let lacks_space = |node: &u64| full_peers.get(node).is_some_and(&refuses);
        let is_up = |node: &u64| *node == self.options.node || self.peers.reaches(*node);
        let usable = voters
            .iter()
            .filter(|voter| is_up(voter) && !lacks_space(voter));
        let has_majority = usable.count() * 2 > voters.len();

        // If no disk is full, a missing majority is reported as a lost quorum.
        voters.iter().any(lacks_space) && !has_majority
    }
}
