//! `serve --hold`: puts the cluster on hold as soon as it can commit.
//!
//! Until then this node proposes no ticks and runs no jobs that a hold suspends.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use millrace_model::log::command::CatalogCommand;
use millrace_model::{Command, Feature, Proposal};

use crate::node::Node;
use crate::node::request::commit_once;

const RETRY: Duration = Duration::from_millis(100);

/// Returns when the hold that this node was started with is in force.
pub(crate) async fn run(node: Arc<Node>) {
    while !attempt(&node).await {
        tokio::time::sleep(RETRY).await;
    }
}

/// Returns whether nothing is left to do.
pub(crate) async fn attempt(node: &Node) -> bool {
    if !node.awaits_hold.load(Ordering::Relaxed) {
        return true;
    }
    if !node.catalog().has(Feature::Recovery) {
        return false;
    }
    let hold = Proposal::bare(Command::from(CatalogCommand::Hold { is_on: true }));
    let is_held = commit_once(node, node.meta_route(), hold).await.is_ok()
        && node.catalog().recovery.is_held();
    if is_held {
        node.awaits_hold.store(false, Ordering::Relaxed);
    }
    is_held
}
