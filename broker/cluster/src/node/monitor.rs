//! Keeps the facts current on which readiness and the choice of leaders depend.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use millrace_model::admin::health::{Condition, Health};
use millrace_transport::next_tick;
use tokio::time::{Instant, sleep_until};

use super::Node;
use crate::group::members;
use crate::raft::leadership::Leader;

/// The interval between checks whether a missing peer has connected.
const CONNECTION_INTERVAL: Duration = Duration::from_millis(100);

/// The interval between polls of the peers. A follower's last segment must outlast it.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// A longer gap between polls means that the process was frozen and lost its connections.
const FROZEN_AFTER: Duration = Duration::from_secs(4);

/// How long it then takes to reconnect, and to learn of the leaders.
const THAW: Duration = Duration::from_secs(2);

/// Detects that this process has not run for a while.
#[derive(Debug)]
pub(super) struct StallDetector {
    beat_at: Instant,
    thawed_at: Instant,
}

impl StallDetector {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            beat_at: now,
            thawed_at: now,
        }
    }

    /// Returns the time from which this node's view of the others is valid.
    fn beat(&mut self, now: Instant) -> Instant {
        if now - std::mem::replace(&mut self.beat_at, now) > FROZEN_AFTER {
            self.thawed_at = now + THAW;
        }
        self.thawed_at
    }
}

impl Node {
    /// Takes this node's readings and polls the peers. Never ends.
    pub(crate) async fn monitor(self: Arc<Self>) {
        let mut logged = BTreeSet::new();
        loop {
            if self.tables.is_low_on_space() {
                self.log.release_spare();
            }
            self.thawed().await;
            self.take_readings();
            let mut unreached = self.other_members();
            unreached.retain(|peer| !self.peers.reaches(*peer));
            self.poll_members().await;

            let health = self.health(&self.statuses());
            for node in health.nodes() {
                let is_troubled = health.node(node).is_troubled();
                self.peers
                    .records
                    .note_trouble(node, is_troubled, Instant::now());
            }
            log_new_sicknesses(&health, &mut logged);

            self.await_next_poll(&unreached).await;
        }
    }

    /// A peer that returns is polled at once, so that one with an older copy of its data is fenced
    /// off before its election timeout ends.
    async fn await_next_poll(&self, unreached: &[u64]) {
        let due = next_tick(POLL_INTERVAL);
        while !unreached.is_empty() && Instant::now() < due {
            sleep_until(next_tick(CONNECTION_INTERVAL)).await;
            if unreached.iter().any(|peer| self.peers.reaches(*peer)) {
                return;
            }
        }
        sleep_until(due).await;
    }

    /// Hands over the groups that this node leads, whenever it is sick. Never ends.
    pub(crate) async fn leave_groups_when_sick(self: Arc<Self>) {
        loop {
            sleep_until(next_tick(POLL_INTERVAL)).await;
            let led = self
                .groups()
                .filter(|group| group.leader() == Leader::Local);
            join_all(led.map(members::leave_if_sick)).await;
        }
    }

    /// Waits until a node that was frozen has reconnected. It would report the others as down.
    pub(crate) async fn thawed(&self) {
        let now = Instant::now();
        let at = self.pulse.lock().beat(now);
        if at > now {
            self.peers.records.forget_contacts();
            sleep_until(at).await;
        }
    }
}

fn log_new_sicknesses(health: &Health, logged: &mut BTreeSet<(u64, Condition)>) {
    let before = std::mem::take(logged);
    for node in health.nodes() {
        let Some(symptom) = health.sickness(node) else {
            continue;
        };
        logged.insert((node, symptom.condition));
        if !before.contains(&(node, symptom.condition)) {
            tracing::warn!(node, "{}", symptom.text);
        }
    }
}
