//! Finds the node that is to blame for links that lose large packets.

use std::collections::{BTreeMap, BTreeSet};

use super::{Condition, Vitals};

/// For each node, the nodes with which it can exchange no large packets.
#[derive(Default)]
pub(super) struct LossyLinks(BTreeMap<u64, BTreeSet<u64>>);

impl LossyLinks {
    /// Counts the links between the nodes that have reported, if either end finds them lossy.
    pub(super) fn new<'a>(reports: impl Iterator<Item = (u64, &'a Vitals)>) -> Self {
        let reports = BTreeMap::from_iter(reports);
        let mut links = BTreeMap::<_, BTreeSet<_>>::new();
        for (node, vitals) in &reports {
            for peer in &vitals.lossy_peers {
                if reports.contains_key(peer) {
                    links.entry(*node).or_default().insert(*peer);
                    links.entry(*peer).or_default().insert(*node);
                }
            }
        }
        Self(links)
    }

    /// Whether the link between two nodes loses large packets.
    pub(super) fn contains(&self, node: u64, peer: u64) -> bool {
        self.0.get(&node).is_some_and(|peers| peers.contains(&peer))
    }

    /// One symptom for a node that is to blame. Otherwise, one for each link that nobody is to
    /// blame for.
    pub(super) fn symptoms(&self, node: u64) -> Vec<(Condition, String)> {
        let Some(peers) = self.0.get(&node) else {
            return Vec::new();
        };

        if self.is_to_blame(node) {
            let names = Vec::from_iter(peers.iter().map(u64::to_string));
            let text = format!(
                "node {node} can exchange small packets with nodes {}, but large ones are lost",
                names.join(", ")
            );
            return vec![(Condition::LosesPackets, text)];
        }

        let mut symptoms = Vec::new();
        for &peer in peers.iter().filter(|peer| !self.is_to_blame(**peer)) {
            let text = format!(
                "nodes {} and {} can exchange small packets, but large ones are lost",
                node.min(peer),
                node.max(peer)
            );
            symptoms.push((Condition::CutOff, text));
        }
        symptoms
    }

    /// Whether a node has more lossy links than any node at their other ends.
    fn is_to_blame(&self, node: u64) -> bool {
        let peers = &self.0[&node];
        peers.iter().all(|peer| self.0[peer].len() < peers.len())
    }
}
