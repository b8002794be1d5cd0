//! Orders scrubs during the faults, and searches the log of each node that is reported clean.
//!
//! The other checks show that a scrub loses nothing. Simulated tables have no files to search.

use std::collections::BTreeSet;
use std::io::Read as _;

use bytes::Bytes;
use millrace_model::{Command, GroupId, Proposal, ReplicatedLog as _};
use millrace_service::ScrubRequest;
use millrace_store::{disk, simulation};

use crate::client::{CLIENT, Client, below, pause, percent};
use crate::scene::Phase;

const NOTHING: ScrubRequest = ScrubRequest {
    now: false,
    within_seconds: None,
    off: false,
};

/// The scrubs of a run.
#[derive(Default)]
pub(crate) struct Scrubbing {
    pub(crate) is_on: bool,
    /// Each marker, with the number of scrubs ordered when it was written. Later ones remove it.
    markers: Vec<(String, u64)>,
    /// The nodes that were seen clean, with the number of the cut.
    pub(crate) finished: BTreeSet<(u64, u64)>,
}

impl Client {
    pub(crate) async fn use_scrubs(self) {
        while self.scene.scrubbing.borrow().is_on && self.phase() != Phase::Done {
            pause(2_000).await;
            self.search_log();
            match self.phase() {
                Phase::Load if percent(30) => _ = self.plant_marker().await,
                Phase::Load if percent(20) => self.order_at_random().await,
                Phase::Drain => _ = self.order_last_scrub().await,
                _ => {}
            }
        }
    }

    /// The members that have yet to finish the last scrub, plus 1 if another will follow.
    pub(crate) fn unscrubbed(&self) -> u64 {
        if !self.scene.scrubbing.borrow().is_on {
            return 0;
        }
        let scrubs = &self.cluster.catalog().scrubs;
        let mut members = self.cluster.status().incarnations;
        // A node whose disk has died stays a member, and is never clean.
        let gone = &self.scene.growth.borrow().gone;
        members.retain(|node, _| !gone.contains(node));
        let pending = members
            .iter()
            .filter_map(|(node, incarnation)| scrubs.pending_cut(*node, incarnation));

        let is_last = scrubs.deadline.is_none() && scrubs.cut.is_some() && self.covers_markers();
        pending.count() as u64 + u64::from(!is_last)
    }

    /// Commits bytes that no row refers to, as to an event that was deleted at once.
    async fn plant_marker(&self) -> Option<()> {
        let mut groups = self.cluster.data_groups();
        groups.push(GroupId::CATALOG);
        let group = groups[below(groups.len() as u64) as usize];
        let marker = format!("marker-{:016x}", simulation::random());

        let proposal = Proposal {
            command: Command::Tick,
            payloads: vec![Bytes::from(marker.clone())],
        };
        self.cluster.commit(group, proposal).await.ok()?;
        self.cluster.fresh().await.ok()?;
        let cut_count = self.cluster.catalog().scrubs.cut_count;
        let mut scrubbing = self.scene.scrubbing.borrow_mut();
        scrubbing.markers.push((marker, cut_count));
        Some(())
    }

    async fn order_at_random(&self) {
        let mut request = NOTHING;
        match below(10) {
            0 => request.off = true,
            1 | 2 => request.within_seconds = Some(10 + below(20)),
            _ => request.now = true,
        }
        let result = self.service.admin().scrub(CLIENT, request).await;
        let (node, is_ok) = (self.node, result.is_ok());
        self.scene.log(format!("node {node}: {request:?}: {is_ok}"));
    }

    /// Turns off periodic scrubs, and then requests a final one that covers all markers.
    async fn order_last_scrub(&self) -> Option<()> {
        self.cluster.fresh().await.ok()?;
        let scrubs = &self.cluster.catalog().scrubs;
        let mut request = NOTHING;
        request.off = scrubs.deadline.is_some();
        request.now = !request.off && (scrubs.cut.is_none() || !self.covers_markers());
        if request.off || request.now {
            self.service.admin().scrub(CLIENT, request).await.ok()?;
        }
        Some(())
    }

    fn covers_markers(&self) -> bool {
        let cut_count = self.cluster.catalog().scrubs.cut_count;
        let scrubbing = self.scene.scrubbing.borrow();
        let mut markers = scrubbing.markers.iter();
        markers.all(|(_, earlier_cuts)| *earlier_cuts < cut_count)
    }

    /// Reports a marker in this node's log that is older than the cut as of which it is clean.
    pub(crate) fn search_log(&self) -> Option<()> {
        let node = self.node;
        let scrubs = &self.cluster.catalog().scrubs;
        let incarnation = self.cluster.status().incarnations.remove(&node)?;
        let cut = scrubs.record(node, &incarnation)?.clean?.number;
        let mut scrubbing = self.scene.scrubbing.borrow_mut();
        scrubbing.finished.insert((node, cut));

        for entry in disk::read_dir(simulation::root(node).join("log")).ok()? {
            let path = entry.ok()?.path();
            let mut bytes = Vec::new();
            disk::File::open(&path).ok()?.read_to_end(&mut bytes).ok()?;
            for (marker, earlier_cuts) in &scrubbing.markers {
                if *earlier_cuts < cut && memchr::memmem::find(&bytes, marker.as_bytes()).is_some()
                {
                    let file = path.display();
                    let wrong = format!("a scrub has left {marker} in {file}, as of cut {cut}");
                    self.scene.report_wrong(wrong);
                }
            }
        }
        Some(())
    }
}
