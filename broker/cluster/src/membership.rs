//! This node's view of the cluster: its identity file, the initial and current members, their
//! format versions, and the handshake that admits or rejects peers.
//!
//! This folder may use `raft` and `platform`.

mod admission;
mod formats;
mod founding;
pub(crate) mod handshake;
pub(crate) mod identity;
mod members;
mod objections;
mod own;

use std::collections::BTreeMap;
use std::sync::Arc;

use millrace_model::Fault;
use millrace_transport::Encryption;

use crate::membership::identity::IdentityFile;
use crate::options::ClusterOptions;
use crate::raft::types::{ClusterId, Incarnation, Member};
use formats::Formats;
use founding::Founding;
use handshake::{Hello, Purpose, Refused};
use members::Members;
pub(crate) use members::UnconfirmedLeader;
use objections::PeerRejections;
use own::OwnIdentity;

/// The membership state of this node, across all groups.
pub(crate) struct MembershipView {
    /// This node's identity.
    pub(crate) own: Arc<OwnIdentity>,
    /// The initial members of a new cluster.
    pub(crate) founding: Founding,
    /// The current members.
    pub(crate) members: Members,
    /// The format versions that they support.
    pub(crate) formats: Formats,
    /// Whether connections to the other nodes are encrypted.
    pub(crate) encryption: Encryption,
    /// The reasons for which other nodes refused this one.
    objections: PeerRejections,
}

impl MembershipView {
    pub(crate) fn new(identity: IdentityFile, options: &ClusterOptions) -> Self {
        let own = Arc::new(OwnIdentity::new(identity));
        let members = Members::default();
        members.set_doubt(own.cluster_now().map(|_| UnconfirmedLeader::Unconfirmed));
        Self {
            founding: Founding::new(Arc::clone(&own), options.members.clone()),
            members,
            formats: Formats::new(Arc::clone(&own), options.format_version_max),
            encryption: options.encryption.clone(),
            objections: PeerRejections::default(),
            own,
        }
    }

    /// Makes the node a permanent member of a cluster.
    ///
    /// # Errors
    /// A [`Fault`] when it is a member of another cluster, or the identity cannot be written.
    pub(crate) fn join(
        &self,
        cluster: ClusterId,
        founders: BTreeMap<u64, Member>,
    ) -> Result<(), Fault> {
        self.own.join(cluster, founders)?;
        self.objections.settle();
        Ok(())
    }

    /// The hello for node `to`. `known` is the incarnation that `to` is expected to have.
    pub(crate) fn hello(&self, to: u64, known: Option<Incarnation>, purpose: Purpose) -> Hello {
        Hello {
            from: self.own.node,
            incarnation: self.own.incarnation,
            to,
            to_incarnation: known,
            cluster: self.own.cluster_now(),
            purpose,
            list: self.founding.list.clone(),
            data_groups: self.own.data_groups,
            versions: self.formats.versions(),
        }
    }

    /// Records the incarnation of an initial member.
    ///
    /// # Errors
    /// [`Refused`] if another incarnation with that number was seen recently.
    pub(crate) fn hear(&self, node: u64, incarnation: Incarnation) -> Result<(), Refused> {
        if self.founding.hear(node, incarnation) {
            return Ok(());
        }
        let reason = format!("two nodes are started as node {node}: give each its own number");
        self.object(node, &reason);
        Err(Refused::new(reason))
    }

    /// Records why a connection with `peer` was refused, and logs it at most once a minute.
    pub(crate) fn object(&self, peer: u64, reason: &str) {
        if self.own.cluster_now().is_none() {
            self.objections.note(reason);
        }
        if !self.should_log(&format!("{peer}: {reason}")) {
            return;
        }
        // Expected while a new node waits for `cluster add`. Refusals travel as text.
        if reason.contains(admission::NOT_ADDED) {
            tracing::info!(peer, "{reason}");
        } else {
            tracing::warn!(peer, "{reason}");
        }
    }

    /// Whether `sentence` was not logged recently.
    pub(crate) fn should_log(&self, sentence: &str) -> bool {
        self.objections.should_log(sentence)
    }

    /// The reason why the node is not a working member of a cluster, if any.
    pub(crate) fn waits_for(&self) -> Option<String> {
        if self.members.is_removed() {
            return Some(format!(
                "node {} was removed from the cluster: stop it; to reuse it, empty its directory \
                 and add it again, preferably with a new number",
                self.own.node
            ));
        }
        if self.own.is_rolled_back() {
            return Some(format!(
                "the log of node {} went backwards, so it is fenced off: `millrace doctor` has the \
                 remedy",
                self.own.node
            ));
        }

        if self.own.cluster_now().is_some() {
            // Without the members, it can neither forward a request nor learn of its removal.
            let lacks_members = self.members.get().is_empty();
            return lacks_members.then(|| "this node has not received the members yet".to_owned());
        }

        if let Some(objection) = self.objections.last() {
            return Some(objection);
        }
        if self.founding.list.len() == 1 {
            return Some("this node has not joined its cluster yet".to_owned());
        }
        let unheard: Vec<_> = self
            .founding
            .unheard()
            .map(|node| node.to_string())
            .collect();
        Some(format!(
            "the cluster is not formed yet: no contact with node {}",
            unheard.join(", ")
        ))
    }
}

#[cfg(test)]
mod tests;
