//! The node, its groups and its cluster.

use millrace_model::ports::{MemberChange, Status};

use crate::auth::access::{Action, Resource};
use crate::{Principal, Service, ServiceError};

/// Longest address of a node, in bytes: the longest name of a host, and a port.
const ADDRESS_BYTES_MAX: usize = 260;

/// Largest number of a node.
pub const NODE_MAX: u64 = i32::MAX as u64;

impl Service {
    /// Why the node cannot serve: a sentence for each reason; none when it can.
    #[must_use]
    pub fn unready(&self) -> Vec<String> {
        let mut reasons = self.ledger().status().reasons;
        reasons.extend(self.unready_reason().map(str::to_owned));
        if reasons.is_empty() {
            // The catalog is whole now.
            return self.router().loading(&self.ledger().catalog());
        }
        reasons
    }

    /// Shows the node and the groups, each as its leader sees it.
    ///
    /// # Errors
    /// None: what is not known is left out.
    pub async fn cluster(&self, principal: Principal) -> Result<Status, ServiceError> {
        self.authorize(principal, Action::Get, Resource::Cluster)
            .await?;
        Ok(self.admin().cluster_status().await)
    }

    /// Changes who the members are, or who leads. A node that was added catches up before it has a
    /// vote.
    ///
    /// # Errors
    /// `out_of_range`, `invalid_address`, or why the members stay as they are.
    pub async fn change_members(
        &self,
        principal: Principal,
        change: MemberChange,
    ) -> Result<(), ServiceError> {
        let (action, node) = match &change {
            MemberChange::Add { node, .. } => (Action::AddMember, *node),
            MemberChange::Remove { node } => (Action::RemoveMember, *node),
            MemberChange::Transfer { node, .. } => (Action::Transfer, *node),
        };
        self.authorize(principal, action, Resource::Cluster).await?;
        ServiceError::check_range("/node", node, 1, NODE_MAX)?;
        if let MemberChange::Add { address, .. } = &change {
            check_address(address)?;
        }
        self.note(principal, action, Resource::Cluster).await?;
        Ok(self.admin().change_members(change).await?)
    }
}

fn check_address(address: &str) -> Result<(), ServiceError> {
    let parts = address.rsplit_once(':');
    let is_address =
        parts.is_some_and(|(host, port)| !host.is_empty() && port.parse::<u16>().is_ok());
    if is_address && address.len() <= ADDRESS_BYTES_MAX {
        return Ok(());
    }
    let detail = "the address must be HOST:PORT, such as node4.example:7441";
    Err(ServiceError::problem("/address", "invalid_address", detail))
}
