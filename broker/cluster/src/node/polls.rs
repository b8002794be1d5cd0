//! Asks the other members for their vitals, and responds to their polls.
//!
//! A poll also tells a node how far it had synced its log when it last responded. If its log ends
//! before that, it runs on an older copy of its data, and fences itself off.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use millrace_model::Feature;
use millrace_model::admin::health::{Shortfall, Vitals};
use millrace_model::base::row;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::Node;
use crate::peer::message::{self, Verb};
use crate::peer::records::LogMark;
use crate::routing::forward::{self, Remainder, Reply, Request};

const RESPONSE_MAX: Duration = Duration::from_secs(1);

/// The response to a poll.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Response {
    vitals: Vitals,
    remainder: Option<Remainder>,
    mark: Option<LogMark>,
    /// The last vitals of the nodes that the sender of the poll cannot reach.
    relayed: BTreeMap<u64, Vitals>,
}

impl Node {
    /// Updates the records of all members.
    pub(crate) async fn poll_members(&self) {
        let records = &self.peers.records;
        let own_vitals = self.vitals(&self.statuses());
        let unreached = Vec::from_iter(own_vitals.unreached.keys().copied());
        let began = Instant::now();
        records.note_report(self.options.node, own_vitals, None, began);

        let peers = self.other_members();
        let mut responses = join_all(peers.iter().map(|peer| self.poll(*peer, &unreached))).await;
        let now = Instant::now();
        // If this node has stalled, its timeouts say nothing about the others.
        let has_stalled = now - began > RESPONSE_MAX * 3 / 2;

        let mut relayed = BTreeMap::new();
        for response in responses.iter_mut().flatten() {
            relayed.append(&mut response.relayed);
        }

        let mut short_peers = BTreeMap::new();
        for (&peer, response) in peers.iter().zip(responses) {
            if let Some(response) = response {
                short_peers.extend(response.remainder.map(|remainder| (peer, remainder)));
                records.note_report(peer, response.vitals, response.mark, now);
            } else if let Some(vitals) = relayed.remove(&peer) {
                records.note_report(peer, vitals, None, now);
            } else if !has_stalled {
                records.note_silence(peer, now);
            }
        }
        self.short_peers.store(Arc::new(short_peers));

        // After a stall, the reported times are no longer current.
        if !has_stalled {
            let reports = peers
                .iter()
                .filter_map(|peer| Some((*peer, records.vitals(*peer)?)));
            self.compare_clocks(&self.meta.voters(), &reports.collect());
        }
    }

    /// A poll changes no replicated state, so it is tried at any format: an upgrade needs it most.
    async fn poll(&self, peer: u64, unreached: &[u64]) -> Option<Response> {
        let deadline = Instant::now() + RESPONSE_MAX;
        if self.peers.records.has_lost_probe(peer)
            && let Some(response) = self.poll_briefly(peer, deadline).await
        {
            return Some(response);
        }
        if unreached.contains(&peer) {
            return None;
        }
        let ask = |request| async move {
            let asked = forward::ask(self.peers(), peer, &request, Vec::new(), deadline).await;
            asked.ok().map(|(reply, _)| reply)
        };

        let request = Request::Vitals {
            last_mark: self.peers.records.mark(peer),
            unreached: unreached.to_vec(),
        };
        if let Reply::Vitals(json) = ask(request).await?
            && let Ok(response) = serde_json::from_slice(&json)
        {
            return Some(response);
        }

        // A release up to 0.4.0 refuses that request, and reports only its disk space.
        let mut response = Response::default();
        if let Reply::DiskShortfall { lacking } = ask(Request::DiskShortfall).await? {
            response.vitals.shortfall = Shortfall {
                to_target: lacking,
                to_minimum: lacking,
            };
        }
        if self.catalog().has(Feature::MoveQueries)
            && let Reply::Space(remainder) = ask(Request::Space).await?
        {
            response.vitals.is_full = remainder.is_some();
            response.remainder = remainder;
        }
        Some(response)
    }

    /// Polls a peer while large packets are lost, which keeps breaking the connection for requests.
    async fn poll_briefly(&self, peer: u64, deadline: Instant) -> Option<Response> {
        let control = &self.peers.member(peer)?.control;
        let parts = vec![message::head(&Request::BriefVitals)];
        let mut sent = control
            .send(Verb::Request as u8, parts, deadline)
            .await
            .ok()?;

        let body = sent.response(deadline).await.ok()?;
        match message::open(&body).ok()? {
            (Reply::Vitals(json), _) => serde_json::from_slice(&json).ok(),
            _ => None,
        }
    }

    /// Reports at most one replica, a damaged or halted one. Leaders know the lag of the others.
    pub(crate) fn respond_briefly(&self) -> Reply {
        let mut vitals = self.vitals(&self.statuses());
        let replicas = std::mem::take(&mut vitals.replicas).into_iter();
        let broken = replicas.filter(|(_, replica)| replica.damage.is_some() || replica.is_halted);
        vitals.replicas.extend(broken.take(1));

        Reply::Vitals(row::encode_json(&Response {
            vitals,
            remainder: self.remainder(),
            ..Response::default()
        }))
    }

    pub(crate) fn respond_to_poll(&self, last_mark: Option<LogMark>, unreached: &[u64]) -> Reply {
        let mark = LogMark {
            incarnation: self.membership().own.incarnation,
            started_at: self.started_at,
            synced: self.log.synced(),
        };
        if last_mark.is_some_and(|earlier| self.has_lost(earlier, mark)) {
            self.fence_off();
        }

        let reached = unreached.iter().filter(|node| self.peers.reaches(**node));
        let relayed = reached.filter_map(|node| Some((*node, self.peers.records.vitals(*node)?)));
        Reply::Vitals(row::encode_json(&Response {
            vitals: self.vitals(&self.statuses()),
            remainder: self.remainder(),
            mark: Some(mark),
            relayed: relayed.collect(),
        }))
    }

    fn has_lost(&self, earlier: LogMark, current: LogMark) -> bool {
        // A reverted virtual machine continues the same process. After a start, new writes must
        // not hide the loss.
        let kept = if earlier.started_at == current.started_at {
            current.synced
        } else {
            self.log.opened_at()
        };
        earlier.incarnation == current.incarnation && earlier.synced > kept
    }

    fn fence_off(&self) {
        if self.membership().own.is_rolled_back() {
            return;
        }
        if let Err(fault) = self.membership().own.set_rolled_back() {
            tracing::warn!(%fault, "the fence will not outlast a restart");
        }
        for group in self.groups() {
            group.raft().runtime_config().elect(false);
        }
        if let Some(reason) = self.membership().waits_for() {
            tracing::error!("{reason}");
        }
    }
}
