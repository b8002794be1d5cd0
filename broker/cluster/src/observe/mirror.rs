//! Copies the statistics of queues and topics from groups that have no current replica here, so
//! that every node can record history and evaluate alarms.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::join_all;
use millrace_model::Unavailable;
use millrace_model::observe::board::{StatsKey, StatsRegistry, StatsWriter};
use millrace_transport::tick_after;
use tokio::time::Instant;

use crate::node::Node;
use crate::node::request::at_leader;
use crate::routing::forward::placement::{PlacementReply, PlacementRequest};
use crate::routing::route::Route;

const INTERVAL: Duration = Duration::from_secs(1);
/// Pause after a round, per copied page, so that a million queues are copied every 20 s.
const PAGE_REST: Duration = Duration::from_millis(20);

struct Mirror {
    registry: Arc<StatsRegistry>,
    writer: StatsWriter,
    /// The leader's applied index before the last complete copy.
    applied: Option<u64>,
}

/// Keeps the mirrors of all data groups current. Never ends.
pub(crate) async fn run(node: Arc<Node>) {
    node.balanced().await;
    let mut mirrors = BTreeMap::new();
    loop {
        let routes = node.data_routes();
        mirrors.retain(|id, _| routes.iter().any(|route| route.id() == *id));
        for route in &routes {
            mirrors.entry(route.id()).or_insert(None);
        }

        let began = Instant::now();
        let updates = routes.iter().zip(mirrors.values_mut());
        let pages = join_all(updates.map(|(route, mirror)| update(&node, route, mirror))).await;

        // Retry sooner while a group has neither a replica nor a mirror here.
        let is_missing = routes
            .iter()
            .any(|route| route.replica().is_none() && route.mirror.load().is_none());
        let interval = if is_missing { INTERVAL / 10 } else { INTERVAL };
        tokio::time::sleep_until(tick_after(began, interval)).await;
        if let pages @ 1.. = pages.into_iter().sum::<u32>() {
            tokio::time::sleep(PAGE_REST * pages).await;
        }
    }
}

/// Switches between the local replica and a mirror. Returns the number of copied pages.
async fn update(node: &Node, route: &Route, mirror: &mut Option<Mirror>) -> u32 {
    let leader_applied = route.claimed().map(|status| status.applied);
    let is_assigned = node
        .catalog()
        .layout
        .assigns(route.id(), node.options().node)
        == Some(true);
    // A replica that is catching up would make the totals jump back.
    let has_caught_up =
        leader_applied.is_some_and(|applied| applied <= route.view.applied.load(Ordering::Acquire));
    let is_sound = !node.membership().own.is_set_apart(route.id());
    if route.leadership().is_leader() || (is_assigned && has_caught_up && is_sound) {
        route.mirror.store(None);
        *mirror = None;
        return 0;
    }

    let mirror = mirror.get_or_insert_with(|| {
        let registry = Arc::new(StatsRegistry::default());
        Mirror {
            writer: StatsWriter::new(Arc::clone(&registry)),
            registry,
            applied: None,
        }
    });

    if leader_applied.is_none() || leader_applied == mirror.applied {
        return 0;
    }
    let Ok(pages) = copy(node, route, mirror).await else {
        return 0;
    };
    mirror.applied = leader_applied;
    route.mirror.store(Some(Arc::clone(&mirror.registry)));
    pages
}

/// Copies the leader's stats page by page, and removes the resources that it no longer has.
async fn copy(node: &Node, route: &Route, mirror: &mut Mirror) -> Result<u32, Unavailable> {
    let mut present = BTreeSet::new();
    let mut pages = 0;
    loop {
        let after = present.last().copied();
        let request = PlacementRequest::Statistics {
            group: route.id(),
            after,
        };
        let reply = at_leader(node, route, request, || async { Ok(page(route, after)) });
        let PlacementReply::Statistics(items) = reply.await? else {
            return Err(Unavailable::NoQuorum);
        };
        if items.is_empty() {
            break;
        }

        pages += 1;
        for (resource, mut values) in items {
            values.resize(resource.count(), 0);
            mirror.writer.write_values(resource, &values);
            present.insert(resource);
        }
    }

    mirror.registry.each(|resource, _| {
        if !present.contains(&resource) {
            mirror.writer.remove(resource);
        }
    });
    Ok(pages)
}

/// One page of the local replica's statistics, without trailing zeros.
pub(crate) fn page(route: &Route, after: Option<StatsKey>) -> PlacementReply {
    let mut items = Vec::new();
    route.view.stats.page(after, |resource, values| {
        let used = values
            .iter()
            .rposition(|value| *value > 0)
            .map_or(0, |at| at + 1);
        items.push((resource, values[..used].to_vec()));
    });
    PlacementReply::Statistics(items)
}
