//! Reads stored events: from this node's replica, or from another one if this one is damaged.

use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use millrace_model::log::outcome::Lease;
use millrace_model::{Account, Fault, GroupId, PayloadRef, Unavailable};
use millrace_store::spill::GoodCopies;
use tokio::time::Instant;

use super::Node;
use crate::group::Group;
use crate::peer::message;
use crate::platform;
use crate::routing::forward::{self, Reply, Request};

/// The most bytes in one request for copies. A larger event is requested alone.
const REQUEST_BYTES: u32 = 4 << 20;
const RESPONSE_MAX: Duration = Duration::from_secs(2);

impl Node {
    /// Reads stored events of a group that this node leads.
    ///
    /// # Errors
    /// As [`Group::linear`].
    pub(crate) async fn payloads(
        &self,
        group: GroupId,
        places: &[PayloadRef],
    ) -> Result<Vec<Bytes>, Unavailable> {
        if let Some(events) = self.group(group)?.cached_payloads(places) {
            return Ok(events);
        }
        Ok(self
            .read(&*self.confirm_leadership(group).await?, places)
            .await?)
    }

    /// Reads stored events for another node. They never change, so a follower serves those that it
    /// has applied. It asks no further node, and otherwise sends the caller to the leader.
    pub(crate) async fn payloads_for_peer(
        &self,
        id: GroupId,
        places: &[PayloadRef],
    ) -> Result<Vec<Bytes>, Unavailable> {
        let group = self.group(id)?;
        if group.is_leader() {
            return self.payloads(id, places).await;
        }

        let applied = group.view().applied.load(Ordering::Acquire);
        if places.iter().any(|place| place.index > applied) {
            return Err(Unavailable::NoQuorum);
        }
        read_locally(&group, places)
            .await
            .map_err(|_| Unavailable::NoQuorum)
    }

    pub(super) async fn read(
        &self,
        group: &Group,
        places: &[PayloadRef],
    ) -> Result<Vec<Bytes>, Fault> {
        match read_locally(group, places).await {
            // Boxed, to keep the future of a receive small.
            Err(fault) if fault.is_damage() => Box::pin(self.read_around_damage(group, places))
                .await
                .ok_or(fault),
            result => result,
        }
    }

    /// Names the first of these messages that no replica can read, since it blocks its queue.
    pub(super) async fn check_readable(
        &self,
        group: &Group,
        leases: Vec<Lease>,
    ) -> Result<(), Fault> {
        for lease in leases {
            if self
                .read(group, &[lease.payload])
                .await
                .is_err_and(|fault| fault.is_damage())
            {
                let sequence = lease.receipt.sequence;
                let catalog = self.catalog();
                let name = catalog.queue_names.get(&lease.receipt.queue);
                let queue = name.map_or("QUEUE", |name| Account::split(name.as_str()).1);
                let reason = format!(
                    "message {sequence} is damaged, and no reachable node has a good copy. Start \
                     any stopped nodes. If that does not help, give it up with `millrace queue \
                     purge {queue} --sequence {sequence}`"
                );
                return Err(Fault::damage("receive", reason));
            }
        }
        Ok(())
    }

    async fn read_around_damage(&self, group: &Group, places: &[PayloadRef]) -> Option<Vec<Bytes>> {
        let mut events = GoodCopies::new();
        let mut unreadable = Vec::new();
        for place in places {
            match read_locally(group, &[*place]).await {
                Ok(event) => events.extend([*place].into_iter().zip(event)),
                Err(_) => unreadable.push(*place),
            }
        }

        events.append(&mut self.fetch_copies(group, &unreadable).await);
        places
            .iter()
            .map(|place| events.get(place).cloned())
            .collect()
    }

    /// Returns those of the events that another replica can read.
    pub(crate) async fn fetch_copies(&self, group: &Group, places: &[PayloadRef]) -> GoodCopies {
        let largest = places.iter().map(|place| place.len).fold(1, u32::max);
        let batch_size = (REQUEST_BYTES / largest).max(1) as usize;
        let mut batches = Vec::from_iter(places.chunks(batch_size));

        let mut copies = GoodCopies::new();
        while let Some(batch) = batches.pop() {
            match self.ask_replicas(group, batch).await {
                Some(events) => copies.extend(batch.iter().copied().zip(events)),
                // Each replica may lack another one of them.
                None if batch.len() > 1 => batches.extend(batch.chunks(batch.len().div_ceil(2))),
                None => {}
            }
        }
        copies
    }

    async fn ask_replicas(&self, group: &Group, places: &[PayloadRef]) -> Option<Vec<Bytes>> {
        let request = Request::Payloads {
            group: group.id(),
            places: places.to_vec(),
        };
        for member in group.status().members {
            if !self.peers.reaches(member.node) {
                continue;
            }
            let deadline = Instant::now() + RESPONSE_MAX;
            let asked = forward::send_read(self.peers(), member.node, &request, deadline).await;
            if let Ok((Reply::Payloads(_), events)) = asked {
                return message::cut(events, places.iter().map(|place| place.len)).ok();
            }
        }
        None
    }
}

/// Reads that must wait for the disk run on a blocking thread, so that they hold up no other
/// request. Reads from the page cache run inline: when a queue is drained, that costs 6 µs an event
/// instead of 10.
async fn read_locally(group: &Group, places: &[PayloadRef]) -> Result<Vec<Bytes>, Fault> {
    if let Some(found) = group.payloads().read_cached(places) {
        return Ok(found);
    }
    let payloads = group.payloads().clone();
    let places = places.to_vec();
    let read = platform::blocking(move || payloads.read(&places)).await;
    read.unwrap_or_else(|panic| Err(Fault::new("read payloads", panic)))
}
