//! The initial members of a new cluster, and which of them have contacted this node.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use super::handshake::Hello;
use super::own::OwnIdentity;
use crate::raft::types::{Incarnation, Member};

/// How long a node counts as present after its last contact, until the cluster is formed. After
/// that it may have restarted with other data.
const HEARD_FOR: Duration = Duration::from_secs(10);

/// The initial members, and their last contact with this node.
pub(crate) struct Founding {
    own: Arc<OwnIdentity>,
    /// The configured initial members; empty for a single node.
    pub(crate) list: BTreeMap<u64, String>,
    /// The incarnation and last contact of each listed node, until the cluster is formed.
    heard: Mutex<BTreeMap<u64, (Incarnation, Instant)>>,
}

impl Founding {
    pub(super) fn new(own: Arc<OwnIdentity>, list: BTreeMap<u64, String>) -> Self {
        Self {
            own,
            list,
            heard: Mutex::default(),
        }
    }

    /// Records a listed node's incarnation. Returns false if another one was seen recently.
    pub(super) fn hear(&self, node: u64, incarnation: Incarnation) -> bool {
        let mut heard = self.heard.lock();
        match heard.get(&node) {
            Some((other, at)) if *other != incarnation && at.elapsed() < HEARD_FOR => false,
            _ => {
                heard.insert(node, (incarnation, Instant::now()));
                true
            }
        }
    }

    /// The listed nodes without recent contact.
    pub(super) fn unheard(&self) -> impl Iterator<Item = u64> {
        let heard = self.heard.lock();
        let others = self.list.keys().filter(|node| **node != self.own.node);
        others.copied().filter(move |node| {
            let heard = heard.get(node);
            heard.is_none_or(|(_, at)| at.elapsed() >= HEARD_FOR)
        })
    }

    /// The initial members, if all had recent contact. An older incarnation may be out of date.
    pub(crate) fn all_heard(&self) -> Option<BTreeMap<u64, Member>> {
        let heard = self.heard.lock();
        let member = |(node, address): (&u64, &String)| {
            let incarnation = if *node == self.own.node {
                self.own.incarnation
            } else {
                let (incarnation, at) = heard.get(node)?;
                (at.elapsed() < HEARD_FOR).then_some(*incarnation)?
            };
            let address = address.clone();
            let member = Member {
                address,
                incarnation,
            };
            Some((*node, member))
        };
        self.list.iter().map(member).collect()
    }

    /// Describes how the sender's settings differ from this node's; `None` if they match.
    pub(super) fn difference(&self, hello: &Hello) -> Option<String> {
        if hello.data_groups != self.own.data_groups {
            return Some(format!(
                "node {} has {} data groups, node {} has {}: start all with the same --groups",
                self.own.node, self.own.data_groups, hello.from, hello.data_groups
            ));
        }
        let nodes = self.list.keys().chain(hello.list.keys());
        let address = |list: &BTreeMap<u64, String>, node| {
            list.get(node)
                .cloned()
                .unwrap_or_else(|| "no such member".to_owned())
        };
        nodes
            .filter(|node| self.list.get(node) != hello.list.get(node))
            .map(|node| {
                format!(
                    "for node {node}, node {} has {}, node {} has {}",
                    self.own.node,
                    address(&self.list, node),
                    hello.from,
                    address(&hello.list, node)
                )
            })
            .next()
    }
}
