//! Keeps the facts current on which readiness and the choice of leaders depend.

use std::collections::BTreeMap;
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use futures::future::join_all;
use millrace_model::Feature;
use tokio::time::Instant;

use super::Node;
use crate::group::{Group, members};
use crate::peer::fitness::Unfit;
use crate::raft::leadership::Leader;
use crate::routing::forward::{self, Remainder, Reply, Request};

/// The interval between polls of the peers. A follower's last segment must outlast it.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// A longer gap between polls means that the process was frozen and lost its connections.
const FROZEN_AFTER: Duration = Duration::from_secs(4);

/// How long it then takes to reconnect, and to learn of the leaders.
const THAW: Duration = Duration::from_secs(2);

/// Detects that this process has not run for a while.
#[derive(Debug)]
pub(super) struct Pulse {
    beat_at: Instant,
    thawed_at: Instant,
}

impl Pulse {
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

/// The result of a poll.
enum Polled {
    Silent,
    Full(Remainder),
    Fine,
}

impl Node {
    /// Polls the peers, and hands over the leadership while the disk is full. Never ends.
    pub(crate) async fn monitor(self: Arc<Self>) {
        loop {
            tokio::time::sleep_until(millrace_transport::next_tick(POLL_INTERVAL)).await;
            if self.tables.is_low_on_space() {
                self.log.release_spare();
            }
            self.note_progress();
            self.thawed().await;
            self.poll_members().await;
            // Before format 3, no node knows which of the others have space.
            if self.is_full() && self.catalog().has(Feature::MoveQueries) {
                join_all(self.groups().map(leave_full_disk)).await;
            }
        }
    }

    /// Waits until a node that was frozen has reconnected. It would report the others as down.
    pub(crate) async fn thawed(&self) {
        let now = Instant::now();
        let at = self
            .pulse
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .beat(now);
        if at > now {
            tokio::time::sleep_until(at).await;
        }
    }

    async fn poll_members(&self) {
        let (members, began) = (self.membership().members.get(), Instant::now());
        let polls = join_all(members.keys().map(|it| self.poll(*it))).await;
        // If this node has stalled, its timeouts say nothing about the others.
        let has_stalled = began.elapsed() > POLL_INTERVAL * 3 / 2;
        let (fitness, mut short) = (&self.peers.fitness, BTreeMap::new());
        fitness.retain(|it| members.contains_key(&it));
        for (member, polled) in members.keys().copied().zip(polls) {
            let trouble = match polled {
                Polled::Silent if has_stalled => continue,
                Polled::Silent => Some(Unfit::Silent),
                Polled::Full(remainder) => {
                    short.extend((member != self.options.node).then_some((member, remainder)));
                    Some(Unfit::Full)
                }
                Polled::Fine => None,
            };
            fitness.note(member, trouble, Instant::now());
        }
        self.short_peers.store(Arc::new(short));
    }

    async fn poll(&self, member: u64) -> Polled {
        if member == self.options.node {
            return self.remainder().map_or(Polled::Fine, Polled::Full);
        }
        if !self.peers.reaches(member) {
            return Polled::Silent;
        }
        if !self.catalog().has(Feature::MoveQueries) {
            return Polled::Fine;
        }
        let deadline = Instant::now() + POLL_INTERVAL;
        match forward::ask(self.peers(), member, &Request::Space, Vec::new(), deadline).await {
            Ok((Reply::Space(remainder), _)) => remainder.map_or(Polled::Fine, Polled::Full),
            _ => Polled::Silent,
        }
    }
}

/// Hands a group that this node leads to a fit voter, even if an operator has chosen this node.
async fn leave_full_disk(group: Arc<Group>) {
    if group.leader() != Leader::Here {
        return;
    }
    let Some(&to) = members::fit(&group).first() else {
        return;
    };
    match members::transfer(&group, to, members::TRANSFER_MAX).await {
        Ok(()) => {
            tracing::warn!(group = %group.id(), to, "the disk is full: transferred leadership");
        }
        Err(error) => {
            tracing::debug!(group = %group.id(), to, %error, "leadership transfer failed");
        }
    }
}
