//! Readiness of the node, cluster status and membership changes.

use millrace_model::admin::health::{Condition, StopObstacle};
use millrace_model::admin::layout::{BalancingUpdate, ClusterPlan, LayoutChange};
use millrace_model::log::command::CatalogCommand;
use millrace_model::ports::{ChangeError, ClusterStatus, MemberChange};
use millrace_model::{Feature, GroupId, Proposal, limit};

use crate::auth::access::{Action, Resource};
use crate::base::feature::check_feature;
use crate::{Admin, Principal, ServiceError};

/// Longest address of a node, in bytes: the longest name of a host, and a port.
const ADDRESS_BYTES_MAX: usize = 260;

/// Largest number of a node.
pub const NODE_MAX: u64 = i32::MAX as u64;

impl Admin<'_> {
    /// Returns a sentence for each reason why the node cannot serve; empty if it can.
    #[must_use]
    pub fn unready(self) -> Vec<String> {
        let mut reasons = self.context.log().status().reasons;
        let reason = *self.state.unready_reason.lock();
        reasons.extend(reason.map(str::to_owned));
        if reasons.is_empty() {
            // The catalog is whole now.
            return self.context.router().loading(&self.context.log().catalog());
        }
        reasons
    }

    /// Shows the node and the groups, each as its leader sees it.
    ///
    /// # Errors
    /// None: what is not known is left out.
    pub async fn cluster(self, principal: Principal) -> Result<ClusterStatus, ServiceError> {
        self.auth()
            .authorize(principal, Action::Get, Resource::Cluster)
            .await?;
        Ok(self.state.cluster.cluster_status().await)
    }

    /// The groups that cannot do without `node`, from fresh reports of all members.
    ///
    /// # Errors
    /// `node_not_found`, or `no_quorum` if this node does not know the members.
    pub async fn stop_obstacles(
        self,
        principal: Principal,
        node: u64,
    ) -> Result<Vec<StopObstacle>, ServiceError> {
        let status = self.cluster(principal).await?;
        if status.is_removed || status.addresses.is_empty() {
            return Err(ChangeError::Unavailable(status.reasons.join("; ")).into());
        }
        if !status.addresses.contains_key(&node) {
            return Err(ChangeError::NotFound(node).into());
        }
        Ok(status.health.stop_obstacles(node))
    }

    /// Changes who the members are, or who leads. A node that was added catches up before it has a
    /// vote.
    ///
    /// # Errors
    /// `out_of_range`, `invalid_address`, or why the members stay as they are.
    pub async fn change_members(
        self,
        principal: Principal,
        change: MemberChange,
    ) -> Result<(), ServiceError> {
        let (action, node) = match &change {
            MemberChange::Add { node, .. } => (Action::AddMember, *node),
            MemberChange::Remove { node } => (Action::RemoveMember, *node),
            MemberChange::Transfer { node, .. } => (Action::Transfer, *node),
        };
        self.auth()
            .authorize(principal, action, Resource::Cluster)
            .await?;

        ServiceError::check_range("/node", node, 1, NODE_MAX)?;
        if let MemberChange::Add { address, .. } = &change {
            check_address(address)?;
        }
        if matches!(change, MemberChange::Transfer { .. }) {
            let health = self.context.log().status().health;
            let mut symptoms = health.symptoms(node).iter();
            if let Some(symptom) = symptoms.find(|it| it.condition == Condition::WrongClock) {
                let reason = format!("{}: correct it first", symptom.text);
                return Err(ChangeError::Conflict(reason).into());
            }
        }
        if matches!(change, MemberChange::Remove { .. })
            && let Some(obstacle) = self.context.log().status().health.removal_obstacle(node)
        {
            let StopObstacle { group, reason } = obstacle;
            let detail = format!(
                "group {group} needs node {node}: {reason}. Let it run until the repair ends, or \
                 follow `millrace doctor`"
            );
            return Err(ChangeError::Conflict(detail).into());
        }

        self.auth()
            .audit(principal, action, Resource::Cluster)
            .await?;
        Ok(self.state.cluster.change_members(change).await?)
    }

    /// Applies a change of the layout, if any, and returns the placement controller's plan.
    ///
    /// # Errors
    /// `out_of_range`, `upgrade_first`, or the reason why the change is refused.
    pub async fn plan(
        self,
        principal: Principal,
        change: Option<LayoutChange>,
    ) -> Result<ClusterPlan, ServiceError> {
        let actions: &[Action] = match change {
            None => &[],
            // The controller adds and removes the members of groups.
            Some(LayoutChange::Balance(_) | LayoutChange::CancelMove(_)) => {
                &[Action::AddMember, Action::RemoveMember]
            }
            Some(LayoutChange::Drain(_)) => &[Action::RemoveMember],
            Some(LayoutChange::CancelDrain(_)) => &[Action::AddMember],
        };

        for action in actions.iter().chain(&[Action::Get]) {
            self.auth()
                .authorize(principal, *action, Resource::Cluster)
                .await?;
        }

        if let Some(LayoutChange::Balance(update)) = &change {
            check_balancing(update)?;
        }
        check_feature(&self.context.log().catalog(), Feature::Layout, "placement")?;

        for action in actions {
            self.auth()
                .audit(principal, *action, Resource::Cluster)
                .await?;
        }
        Ok(self.state.cluster.plan(change).await?)
    }

    /// Ends the cluster's hold, if it is on hold. Whoever may take backups may do that.
    ///
    /// # Errors
    /// `forbidden`, or an availability error.
    pub async fn end_hold(self, principal: Principal) -> Result<(), ServiceError> {
        self.auth()
            .authorize(principal, Action::Backup, Resource::Cluster)
            .await?;
        let context = self.context.unscoped();
        if context.fresh().await?.recovery.hold.is_none() {
            return Ok(());
        }

        let note = CatalogCommand::Note {
            actor: self.auth().actor(principal),
            action: "cluster:end_hold".to_owned(),
            resource: "cluster".to_owned(),
        };
        for command in [note, CatalogCommand::Hold { is_on: false }] {
            let proposal = Proposal::bare(command.into());
            context
                .commit_any(GroupId::CATALOG, proposal, |_| Some(()))
                .await??;
        }
        Ok(())
    }

    /// Makes the node report that it is not ready for this reason, or ends that with `None`.
    /// Requests are still served.
    pub fn set_unready(self, reason: Option<&'static str>) {
        *self.state.unready_reason.lock() = reason;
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

fn check_balancing(update: &BalancingUpdate) -> Result<(), ServiceError> {
    if !matches!(update.replicas, None | Some(1 | 3 | 5)) {
        return Err(ServiceError::problem(
            "/replicas",
            "out_of_range",
            "must be 1, 3 or 5",
        ));
    }
    let ranges = [
        (
            "/copy_mib_per_second",
            update.copy_mib_per_second,
            0..=limit::COPY_MIB_PER_SECOND_MAX,
        ),
        ("/groups", update.groups, 0..=limit::DATA_GROUPS_MAX),
        (
            "/dead_after_seconds",
            update.dead_after_seconds,
            limit::DEAD_AFTER_SECONDS,
        ),
    ];
    for (field, value, range) in ranges {
        if let Some(value) = value {
            let (min, max) = range.into_inner();
            ServiceError::check_range(field, u64::from(value), u64::from(min), u64::from(max))?;
        }
    }
    Ok(())
}
