//! Changes leaders and members, audits replicas, and counts the remaining work.

use std::time::Duration;

use millrace_model::Unavailable;
use millrace_model::ports::{ChangeError, MemberChange};
use millrace_model::{ClusterAdmin as _, GroupId, Query, QueryResponse, ReplicatedLog as _};
use millrace_service::ServiceError;
use prometheus_client::encoding::text::encode_registry;
use prometheus_client::registry::Registry;
use tokio::time::Instant;

use crate::asynchronous::ASYNCHRONOUS;
use crate::client::{CLIENT, Client, below, name, pause};
use crate::moves::list;
use crate::planted_faults::Plant;
use crate::resources::{JOBS, OTHERS, QUEUES};
use crate::scene::{Audited, Phase, SimulationState};

/// The longest time between two audits of a node.
const AUDIT_MS: u64 = 5_000;

impl Client {
    /// Runs these tasks on this node until the run ends.
    pub(crate) async fn watch_all(self) {
        let mut audit_at = Instant::now();
        loop {
            pause(200).await;
            if self.phase() == Phase::Done {
                return;
            }
            self.transfer().await;
            self.change_members().await;
            self.count().await;
            // An audit reads all rows, so it runs only occasionally, and at the end.
            if Instant::now() >= audit_at || self.scene.is_drained() {
                audit_at = Instant::now() + Duration::from_millis(below(AUDIT_MS));
                self.audit().await;
                self.search_log();
            }
        }
    }

    async fn transfer(&self) {
        if let Some(node) = self.scene.leader_wanted.take() {
            let change = MemberChange::Transfer { node, group: None };
            let _ = self.cluster.change_members(change).await;
        }
    }

    /// Attempts the pending membership change. All nodes retry it until it succeeds.
    async fn change_members(&self) {
        let Some(change) = self.scene.change.borrow().clone() else {
            return;
        };
        // Call the service, because only it refuses to remove a node with the last good copy.
        let admin = self.service.admin();
        let made = admin.change_members(CLIENT, change.clone()).await;
        let mut wanted = self.scene.change.borrow_mut();
        if wanted.as_ref() != Some(&change) {
            return;
        }

        let is_made = match (&change, &made) {
            (_, Ok(())) => true,
            (_, Err(ServiceError::Members(refusal))) => was_made_before(&change, refusal),
            _ => false,
        };
        self.scene
            .log(format!("node {}: {change:?}: {made:?}", self.node));
        if is_made {
            *wanted = None;
            match change {
                MemberChange::Remove { node } => self.scene.members.borrow_mut().remove(&node),
                MemberChange::Add { node, .. } => self.scene.members.borrow_mut().insert(node),
                MemberChange::Transfer { .. } => true,
            };
        }
    }

    async fn audit(&self) {
        let mut groups = vec![GroupId::CATALOG];
        groups.extend(self.cluster.data_groups());
        for group in groups {
            let answer = self.cluster.query(group, Query::Audit).await;
            // An audit may fail because a disk died or a node stopped, but never for a damaged row.
            if let Err(why) = &answer
                && why.to_string().contains("damaged or missing")
            {
                let node = self.node;
                let wrong = format!("node {node} cannot audit group {group}: {why}");
                self.scene.report_wrong(wrong);
            }
            if matches!(answer, Err(Unavailable::NoQuorum))
                && self.scene.plant.get() != Some(Plant::Stray)
            {
                // This node has no replica.
                self.scene.audits.borrow_mut().remove(&(self.node, group));
            }
            if let Ok(QueryResponse::Audit(audit)) = answer {
                let audited = Audited {
                    applied: audit.applied,
                    digest: audit.digest,
                    violations: audit.violations,
                    under_way: self.under_way(group),
                };
                self.scene.audited(self.node, group, audited);
            }
        }
    }

    /// The number of deliveries on this node that wait to be relayed from `group` to other groups.
    fn under_way(&self, group: GroupId) -> u64 {
        let from = format!("millrace_outbox_deliveries{{group=\"{group}\"");
        let mut registry = Registry::default();
        self.cluster.register_metrics(&mut registry);
        let mut metrics = String::new();
        encode_registry(&mut metrics, &registry).expect("memory takes every write");
        let rows = metrics.lines().filter(|line| line.starts_with(&from));
        let rows = rows.filter_map(|line| line.rsplit(' ').next()?.parse::<u64>().ok());
        rows.sum()
    }

    /// Records the remaining work during the drain phase.
    async fn count(&self) {
        if self.phase() == Phase::Drain
            && let Some(left) = self.left().await
        {
            self.scene.left.replace(Some(left));
        }
    }

    /// Describes the remaining work. Returns `None` if a read fails or a resource is moving.
    async fn left(&self) -> Option<Vec<String>> {
        self.cluster.fresh().await.ok()?;
        let catalog = self.catalog()?;
        let moving = catalog.queues.values().flat_map(|it| it.partitions());
        let moving =
            moving.filter_map(|queue| Some(format!("{}: {:?}", queue.name, queue.moving?)));
        *self.scene.moving.borrow_mut() = moving
            .chain(
                catalog
                    .placement
                    .topic_moves()
                    .values()
                    .map(ToString::to_string),
            )
            .collect();
        if !self.scene.moving.borrow().is_empty() {
            return None;
        }

        let mut left = Vec::new();
        let mut note = |count: u64, what: &str| {
            if count > 0 {
                left.push(format!("{count} {what}"));
            }
        };

        note(catalog.schedules.len() as u64, "schedules");
        for queue in QUEUES
            .into_iter()
            .chain(OTHERS)
            .map(|it| &catalog.queues[&name(it)])
            .chain(catalog.queues.get(JOBS))
            .flat_map(|it| it.partitions())
        {
            let question = Query::Counters(queue.id);
            match self.cluster.query(queue.group, question).await {
                Ok(QueryResponse::Counters(counters)) => {
                    let entries = counters.ready + counters.leased + counters.delayed;
                    note(entries, &format!("in queue {}", queue.name));
                }
                _ => return None,
            }
        }

        for asynchronous in ASYNCHRONOUS {
            note(self.behind(asynchronous).await?, "behind a cursor");
        }
        note(self.uncorrected().await?, "to redo");
        let scrubs = &self.cluster.catalog().scrubs;
        note(self.unscrubbed(), &format!("to scrub: {scrubs:?}"));

        // Damage must be repaired, and no crash may be mistaken for an older copy of a disk.
        let health = self.cluster.status().health;
        for sickness in health.nodes().filter_map(|node| health.sickness(node)) {
            note(1, &format!("unhealthy node: {sickness:?}"));
        }

        let (group, subscription) = list(&catalog);
        let (after, limit) = (None, 1);
        let question = Query::Parked {
            subscription,
            after,
            limit,
        };
        match self.cluster.query(group, question).await {
            Ok(QueryResponse::Parked(parked)) => note(parked.len() as u64, "or more parked"),
            _ => return None,
        }
        Some(left)
    }
}

impl SimulationState {
    /// Returns whether the last count has found no remaining work.
    pub(crate) fn is_drained(&self) -> bool {
        self.left.borrow().as_ref().is_some_and(Vec::is_empty)
    }
}

/// Returns true if `refusal` means that an earlier attempt already applied `change`.
fn was_made_before(change: &MemberChange, refusal: &ChangeError) -> bool {
    match (change, refusal) {
        (MemberChange::Remove { node }, ChangeError::NotFound(other)) => node == other,
        (MemberChange::Add { .. }, ChangeError::Conflict(reason)) => {
            reason.contains("already a member of group")
        }
        _ => false,
    }
}
