//! Cluster administration: status, backups and membership changes.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::log::Unavailable;
use super::status::ClusterStatus;
use crate::admin::layout::{ClusterPlan, LayoutChange};
use crate::base::fault::Fault;
use crate::base::future::BoxFuture;
use crate::base::id::GroupId;
use crate::catalog::{Movable, MoveRequest};

/// Operations on the cluster as a whole.
pub trait ClusterAdmin: Send + Sync + 'static {
    /// Like [`crate::ReplicatedLog::status`], but with each group as its leader sees it, if the
    /// leader responds in time.
    fn cluster_status(&self) -> BoxFuture<'_, ClusterStatus>;

    /// Takes a consistent backup of all groups. It contains everything that was acknowledged before
    /// the call. An open backup pins parts of the log, so it must be read within 30 minutes.
    ///
    /// # Errors
    /// [`Unavailable`] if a group has no leader, or no consistent state is found in time.
    fn backup(&self) -> BoxFuture<'_, Result<Box<dyn Pieces>, Unavailable>>;

    /// Changes the members or the leader of every group, and waits for the change to complete.
    /// [`MemberChange::Add`] completes when the node is a learner, before it has caught up.
    ///
    /// # Errors
    /// [`ChangeError`], whose variant shows whether a retry can help.
    fn change_members(&self, change: MemberChange) -> BoxFuture<'_, Result<(), ChangeError>>;

    /// Applies `change`, if any, and returns the controller's plan. Requires
    /// [`crate::Feature::Layout`].
    ///
    /// # Errors
    /// [`ChangeError`] if the change is refused, or group 0 has no leader.
    fn plan(&self, change: Option<LayoutChange>)
    -> BoxFuture<'_, Result<ClusterPlan, ChangeError>>;

    /// Decides whether a move may start, and returns the resources and their target group. Changes
    /// nothing.
    ///
    /// # Errors
    /// [`ChangeError::Conflict`] with the objection and its remedy.
    fn admit_move(
        &self,
        request: MoveRequest,
    ) -> BoxFuture<'_, Result<(Vec<Movable>, GroupId), ChangeError>>;
}

/// A byte stream whose chunks are produced on demand.
pub trait Pieces: Send {
    /// The next chunk, or `None` at the end.
    ///
    /// # Errors
    /// A [`Fault`], which ends the stream.
    fn next(&mut self) -> BoxFuture<'_, Option<Result<Bytes, Fault>>>;
}

/// A change of the members or leaders of all groups.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MemberChange {
    /// Adds a node that waits to join. It catches up first, and then becomes a voter.
    Add {
        /// Its number.
        node: u64,
        /// Its peer address, `HOST:PORT`.
        address: String,
    },
    /// Removes a node, whether it runs or not.
    Remove {
        /// Its number.
        node: u64,
    },
    /// Makes a voter the leader.
    Transfer {
        /// Its number.
        node: u64,
        /// The group; `None` for all groups.
        group: Option<GroupId>,
    },
}

/// Why the members were not changed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum ChangeError {
    /// There is no such node.
    #[error("node {0} is not a member")]
    NotFound(u64),
    /// The change conflicts with the current state.
    #[error("{0}")]
    Conflict(String),
    /// The node to be added was not found ready at its address.
    #[error("{0}")]
    Unreachable(String),
    /// A group has no leader, or did not finish in time. The change may still complete.
    #[error("{0}")]
    Unavailable(String),
}
