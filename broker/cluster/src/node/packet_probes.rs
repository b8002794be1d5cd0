//! Finds out whether large packets reach the other members. With a wrong MTU, heartbeats and pings
//! pass, and only events are lost.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use millrace_transport::{Connection, next_tick};
use tokio::time::{Instant, sleep_until};

use super::Node;
use crate::peer::message::{self, Verb};
use crate::routing::forward::Request;

/// More than a jumbo frame holds.
static PADDING: [u8; 10 << 10] = [0; 10 << 10];

/// The interval between the probes of a member whose connections break.
const INTERVAL: Duration = Duration::from_secs(1);

/// Other members are probed in one of so many rounds.
const ROUNDS: u32 = 10;

/// Longer than a connection lasts without a sign of life.
const RESPONSE_MAX: Duration = Duration::from_secs(4);

impl Node {
    /// Probes the other members. Never ends.
    pub(crate) async fn probe_large_packets(self: Arc<Self>) {
        for round in (0..ROUNDS).cycle() {
            sleep_until(next_tick(INTERVAL)).await;
            let peers = self.other_members().into_iter();
            join_all(peers.map(|peer| self.probe(peer, round == 0))).await;
        }
    }

    /// Has `peer` echo the padding, if the probe `is_due` or there is a suspicion.
    async fn probe(&self, peer: u64, is_due: bool) {
        let records = &self.peers.records;
        let Some(links) = self.peers.member(peer) else {
            return;
        };
        let Some(control) = links.control.connection() else {
            records.note_probe(peer, false);
            return;
        };
        if !is_due && !links.is_breaking() && !records.has_lost_probe(peer) {
            return;
        }

        // A lost probe breaks its connection, so it takes the one that is needed least.
        if let Some(connection) = links.snapshots.connection() {
            let is_lost = !echoes(&connection, &PADDING).await && !connection.is_open();
            records.note_probe(peer, is_lost);
        } else if records.has_lost_probe(peer) {
            // A TLS handshake has large packets too, so the connection may not come back.
            records.note_probe(peer, echoes(&control, &[]).await);
        }
    }
}

/// Whether the peer responds to `padding`. An older release refuses it, which also counts.
async fn echoes(connection: &Arc<Connection>, padding: &'static [u8]) -> bool {
    let parts = vec![message::head(&Request::Echo), Bytes::from_static(padding)];
    let deadline = Instant::now() + RESPONSE_MAX;
    match connection.send(Verb::Request as u8, parts, deadline).await {
        Ok(mut sent) => sent.response(deadline).await.is_ok(),
        Err(_) => false,
    }
}
