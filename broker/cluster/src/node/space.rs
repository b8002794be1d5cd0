//! Decides whether the disks of a group have space for a command.
//!
//! A follower stores whatever its leader sends. So the leader refuses events once no majority has
//! space for them, or the followers would lose the reserve that receives and acks need.

use millrace_model::admin::layout::Disk;
use millrace_model::log::command::{Part, TopicStage};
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
        let (space, options) = (self.log.space(), &self.options.log);
        let kept = space.reserved_bytes + u64::from(options.segment_bytes / 2);
        self.is_full().then(|| Remainder {
            deliveries: space.free_bytes.saturating_sub(kept),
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
        let limit: fn(&Remainder) -> u64 = match &proposal.command {
            Command::TakeOver(it) if matches!(it.part, Part::Ask(_)) => |_| 0,
            Command::TakeTopic(it) if matches!(it.stage, TopicStage::Ask(_)) => |_| 0,
            _ if proposal.payloads.is_empty() => return false,
            #[cfg(simulation)]
            _ if millrace_store::simulation::STALLS_MOVES
                .load(std::sync::atomic::Ordering::Relaxed) =>
            {
                return true;
            }
            Command::TakeOver(_) | Command::TakeTopic(_) => |it| it.moves,
            Command::Deliver(_) => |it| it.deliveries,
            _ => |_| 0,
        };
        let bytes = || proposal.payloads.iter().map(|it| it.len() as u64).sum();
        let refuses = |remainder: &Remainder| limit(remainder) <= bytes();
        self.remainder().as_ref().is_some_and(refuses) || self.followers_lack(group, refuses)
    }

    /// Whether a commit would need a follower whose disk `refuses` it.
    fn followers_lack(&self, group: GroupId, refuses: impl Fn(&Remainder) -> bool) -> bool {
        let short = self.short_peers.load();
        let Some(group) = (!short.is_empty())
            .then(|| self.group(group).ok())
            .flatten()
        else {
            return false;
        };
        let metrics = group.raft().server_metrics().borrow_watched().clone();
        let voters = Vec::from_iter(metrics.membership_config.membership().voter_ids());
        let lacks = |node: &u64| short.get(node).is_some_and(&refuses);
        let is_up = |node: &u64| *node == self.options.node || self.peers.reaches(*node);
        let able = voters.iter().filter(|it| is_up(it) && !lacks(it)).count();
        voters.iter().any(lacks) && able * 2 <= voters.len()
    }
}
