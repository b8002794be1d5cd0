//! Keeps the catalog informed about this node's scrub: its turn to copy, its obstacle and its end.

use std::pin::pin;
use std::time::Duration;

use millrace_model::admin::scrub::{Cut, NodeRecord, ScrubCommand, TURN_MS};
use millrace_model::log::command::CatalogCommand;
use millrace_model::{GroupId, Outcome, Proposal};
use tokio::time::{Instant, sleep, sleep_until};

use crate::node::{Node, request};

/// The pause before something that is about to happen is checked again.
const SHORT_PAUSE: Duration = Duration::from_millis(250);

/// The pause between the attempts of a node that is blocked. It leaves the turn to the others.
const BLOCKED_PAUSE: Duration = Duration::from_secs(3);

/// A wait becomes an obstacle after this time. A purge alone can take five seconds.
const BLOCKED_AFTER: Duration = Duration::from_secs(10);

const RENEWAL_INTERVAL: Duration = Duration::from_millis(TURN_MS / 3);

/// The scrub was cancelled, or must begin again.
pub(super) struct Abandoned;

/// What the catalog knows, or is to know, about one scrub of this node.
pub(super) struct Standing<'a> {
    node: &'a Node,
    incarnation: String,
    cut: Cut,
    /// The version of the layout whose replicas the scrub covers.
    layout_version: u64,
    /// When the turn must be renewed, while the node has it.
    renew_at: Option<Instant>,
    has_copied: bool,
    /// The start of the current wait.
    waiting_since: Option<Instant>,
    obstacle: Option<String>,
}

impl<'a> Standing<'a> {
    pub(super) fn new(node: &'a Node, cut: Cut) -> Self {
        Self {
            node,
            incarnation: node.membership().own.incarnation.to_string(),
            cut,
            layout_version: node.catalog().layout.version,
            renew_at: None,
            has_copied: false,
            waiting_since: None,
            obstacle: None,
        }
    }

    /// Returns whether an earlier scrub holds for this node.
    pub(super) fn was_clean(&self) -> bool {
        self.record().is_some_and(|record| record.clean.is_some())
    }

    /// Waits a moment for something that is no obstacle.
    pub(super) async fn idle(&mut self) -> Result<(), Abandoned> {
        sleep(SHORT_PAUSE).await;
        self.check_wanted()
    }

    /// Waits before the next attempt. If `obstacle` has lasted, reports it and returns the turn.
    pub(super) async fn pause(&mut self, obstacle: String) -> Result<(), Abandoned> {
        let since = *self.waiting_since.get_or_insert_with(Instant::now);
        if since.elapsed() < BLOCKED_AFTER {
            return self.idle().await;
        }

        if self.obstacle.is_none() {
            tracing::warn!(%obstacle, "the scrub is blocked");
        }
        self.obstacle = Some(obstacle);
        if self.renew_at.is_some() || self.recorded_obstacle() != self.obstacle {
            self.report(false).await;
        }
        sleep(BLOCKED_PAUSE).await;
        self.check_wanted()
    }

    /// Notes that the wait is over.
    pub(super) async fn advance(&mut self) {
        self.waiting_since = None;
        self.obstacle = None;
        if self.recorded_obstacle().is_some() {
            self.report(self.renew_at.is_some()).await;
        }
    }

    /// Returns once this node may copy.
    pub(super) async fn await_turn(&mut self) -> Result<(), Abandoned> {
        self.check_wanted()?;
        while self.renew_at.is_none_or(|at| at <= Instant::now()) {
            let scrubs = &self.node.catalog().scrubs;
            let is_free = scrubs.is_turn_free(self.node.options().node, self.node.meta().now());
            if !is_free || !self.report(true).await {
                self.idle().await?;
            }
        }
        self.has_copied = true;
        Ok(())
    }

    /// Awaits `work`, and renews the turn meanwhile if the node has it.
    pub(super) async fn keeping_turn<T>(&mut self, work: impl Future<Output = T>) -> T {
        let mut work = pin!(work);
        let Some(mut renew_at) = self.renew_at else {
            return work.await;
        };

        loop {
            tokio::select! {
                biased;
                output = &mut work => return output,
                () = sleep_until(renew_at) => {}
            }
            self.report(true).await;
            renew_at = self.renew_at.unwrap_or(Instant::now() + BLOCKED_PAUSE);
        }
    }

    /// Records that the node is clean.
    pub(super) async fn finish(&mut self) -> Result<(), Abandoned> {
        let members = self.node.membership().members.get();
        let command = ScrubCommand::Finish {
            node: self.node.options().node,
            incarnation: self.incarnation.clone(),
            cut: self.cut,
            layout_version: self.layout_version,
            members: members.keys().copied().collect(),
        };

        // The local catalog must show it too, or the node would begin again.
        while !self.commit(command.clone()).await
            || request::fresh(self.node, self.node.meta_route())
                .await
                .is_err()
        {
            self.idle().await?;
        }
        Ok(())
    }

    /// Returns the turn, and takes back the obstacle.
    pub(super) async fn withdraw(&mut self) {
        self.obstacle = None;
        if self.renew_at.is_some() || self.recorded_obstacle().is_some() {
            self.report(false).await;
        }
    }

    /// A newer cut replaces this one only before the first copy. Otherwise a scrub that takes longer
    /// than the time between two cuts would never end.
    fn check_wanted(&self) -> Result<(), Abandoned> {
        let scrubs = &self.node.catalog().scrubs;
        let Some(newest) = scrubs.cut else {
            return Err(Abandoned);
        };
        let is_newer_due =
            newest > self.cut && newest.copy_at <= self.node.peers().wall_clock.now();

        let record = scrubs.nodes.get(&self.node.options().node);
        let has_new_replica = record.is_some_and(|record| record.assigned_at > self.layout_version);
        if has_new_replica || (is_newer_due && !self.has_copied) {
            return Err(Abandoned);
        }
        Ok(())
    }

    /// Returns whether the catalog has accepted the report.
    async fn report(&mut self, wants_turn: bool) -> bool {
        let sent_at = Instant::now();
        let command = ScrubCommand::Report {
            node: self.node.options().node,
            incarnation: self.incarnation.clone(),
            obstacle: self.obstacle.clone(),
            wants_turn,
        };

        let is_accepted = self.commit(command).await;
        self.renew_at = (wants_turn && is_accepted).then_some(sent_at + RENEWAL_INTERVAL);
        is_accepted
    }

    async fn commit(&self, command: ScrubCommand) -> bool {
        let proposal = Proposal::bare(CatalogCommand::Scrub(command).into());
        let outcome = request::commit(self.node, GroupId::CATALOG, proposal).await;
        matches!(outcome, Ok(Outcome::Adopted(_)))
    }

    fn record(&self) -> Option<NodeRecord> {
        let scrubs = &self.node.catalog().scrubs;
        scrubs
            .record(self.node.options().node, &self.incarnation)
            .cloned()
    }

    fn recorded_obstacle(&self) -> Option<String> {
        self.record()?.obstacle
    }
}
