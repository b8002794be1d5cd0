//! Decides which peers may connect: members with their known incarnation and, before the cluster is
//! formed, nodes with the same list of initial members.

use std::collections::BTreeMap;

use super::MembershipView;
use super::handshake::{Hello, Purpose, Refused, Welcome, replaced};
use crate::raft::types::ClusterId;

/// Part of the refusal of a node that has yet to be added.
pub(super) const NOT_ADDED: &str = "is not a member of this running cluster";

impl MembershipView {
    /// Decides whether the sender of `hello` may connect.
    ///
    /// # Errors
    /// [`Refused`], with a message for the peer.
    pub(crate) fn admit(&self, hello: &Hello) -> Result<Welcome, Refused> {
        if hello.from == self.own.node && hello.incarnation != self.own.incarnation {
            let reason = format!(
                "two nodes are started as node {}: give each its own number",
                self.own.node
            );
            return Err(Refused::new(reason));
        }
        if hello.to != self.own.node || hello.from == self.own.node {
            let reason = format!(
                "this is node {}, not node {}: correct the list of members",
                self.own.node, hello.to
            );
            return Err(Refused::new(reason));
        }
        let present = self.own.cluster_now();
        match (present, hello.cluster) {
            (Some(mine), Some(theirs)) if mine != theirs => {
                let reason = format!("this is a node of cluster {mine}, not of {theirs}");
                return Err(Refused::new(reason));
            }
            (Some(_), theirs) => self.admit_member(hello, theirs.is_some())?,
            (None, Some(theirs)) => self.admit_cluster(hello, theirs)?,
            (None, None) => self.admit_founder(hello)?,
        }
        Ok(self.welcome())
    }

    fn welcome(&self) -> Welcome {
        Welcome {
            node: self.own.node,
            incarnation: self.own.incarnation,
            cluster: self.own.cluster_now(),
            versions: self.formats.versions(),
        }
    }

    /// Handles a hello while this node is in a cluster. An unknown node of the same cluster is
    /// admitted: this node may be behind, and the peer may be the leader.
    fn admit_member(&self, hello: &Hello, is_of_cluster: bool) -> Result<(), Refused> {
        match self.members.get().get(&hello.from) {
            Some(member) if member.incarnation == hello.incarnation => Ok(()),
            Some(_) => Err(Refused::new(replaced(hello.from))),
            None if is_of_cluster => Ok(()),
            None => Err(Refused::new(format!(
                "node {0} {NOT_ADDED}: add it with `millrace cluster add {0}=HOST:PORT`",
                hello.from
            ))),
        }
    }

    /// Handles a cluster member's hello while this node is in no cluster. This node joins if the
    /// hello names its incarnation.
    fn admit_cluster(&self, hello: &Hello, theirs: ClusterId) -> Result<(), Refused> {
        if hello.data_groups != self.own.data_groups {
            let reason = format!(
                "the cluster has {0} data groups, node {1} was started with {2}: start it with --groups {0}",
                hello.data_groups, self.own.node, self.own.data_groups
            );
            self.object(hello.from, &reason);
            return Err(Refused::new(reason));
        }
        if hello.purpose == Purpose::Greeting {
            return Ok(());
        }
        if hello.to_incarnation != Some(self.own.incarnation) {
            return Err(Refused::new(replaced(self.own.node)));
        }
        // Record the format version before any data in that format arrives. The cluster does not
        // raise its version past this node's maximum while this node is a member.
        let version = hello.versions.needed().min(self.formats.max);
        self.formats
            .record(version)
            .map_err(|fault| Refused::new(fault.to_string()))?;
        self.join(theirs, BTreeMap::new())
            .map_err(|fault| Refused::new(fault.to_string()))?;
        tracing::info!(cluster = %theirs, by = hello.from, "joined a cluster");
        Ok(())
    }

    /// Handles a hello while neither node is in a cluster. Their initial members must match.
    fn admit_founder(&self, hello: &Hello) -> Result<(), Refused> {
        if let Some(difference) = self.founding.difference(hello) {
            let reason = format!("the lists of initial members differ: {difference}");
            self.object(hello.from, &reason);
            return Err(Refused::new(reason));
        }
        self.hear(hello.from, hello.incarnation)
    }
}
