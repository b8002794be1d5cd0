//! Sets a replica apart that differs from the others of its group.
//!
//! One in conflict with its leader stops, and `hosting` keeps its data. Group 0 cannot stop, so it
//! only refuses Raft messages, and its node refuses clients.

use millrace_model::admin::health::Divergence;
use millrace_model::{Fault, GroupId};
use openraft::raft::AppendEntriesRequest;

use super::Node;
use crate::group::Group;
use crate::raft::snapshot::Snapshot;
use crate::raft::types::TypeConfig;

impl Node {
    /// Stops the replica if the sender of `request` contradicts what it has applied.
    pub(crate) fn check_append(&self, id: GroupId, request: &AppendEntriesRequest<TypeConfig>) {
        // A node with an older copy of its data is fenced off as a whole.
        if !self.membership().own.is_rolled_back()
            && let Ok(group) = self.group(id)
            && let Some(history) = group.applied_history()
            && history.conflicts_with_append(request)
        {
            self.note_divergence(id, Some(Divergence::Conflict(history.last_index())));
        }
    }

    /// Refuses a snapshot that would replace data which an operator has yet to decide on.
    pub(crate) fn check_replaceable(&self, id: GroupId) -> Result<(), Fault> {
        if self.membership().own.is_set_apart(id) {
            let reason = "this replica differs from the others, and keeps its data";
            return Err(Fault::new("accept a snapshot", reason));
        }
        Ok(())
    }

    /// As [`Node::check_replaceable`], and stops the replica if `snapshot` is of another history.
    pub(crate) fn check_snapshot(&self, group: &Group, snapshot: &Snapshot) -> Result<(), Fault> {
        if let Some(history) = group.applied_history()
            && history.conflicts_with_snapshot(snapshot)?
        {
            let conflict = Divergence::Conflict(history.last_index());
            self.note_divergence(group.id(), Some(conflict));
        }
        self.check_replaceable(group.id())
    }

    /// Records durably how a replica differs, or that it agrees again.
    pub(crate) fn note_divergence(&self, id: GroupId, divergence: Option<Divergence>) {
        let own = &self.membership().own;
        match own.set_divergence(id, divergence) {
            Ok(false) => return,
            Ok(true) => {}
            Err(fault) => tracing::warn!(%fault, "a restart will forget that the replica differs"),
        }

        if let Some(divergence) = divergence {
            let cause = divergence.describe(id, own.node);
            tracing::error!("{cause}. Keep its data directory, and run `millrace doctor`");
        } else {
            tracing::info!(group = %id, "the replica's rows agree with the majority again");
        }

        let is_removed = self.membership().members.is_removed();
        for group in self.groups() {
            let may_stand = own.may_stand(group.id()) && group.is_past_fence() && !is_removed;
            group.raft().runtime_config().elect(may_stand);
            if own.has_conflict(group.id()) {
                group.raft().runtime_config().heartbeat(false);
            }
        }

        // Wakes `hosting` and `leaders`.
        self.meta().view().layout.send_modify(|_| {});
    }
}
