//! Reads the state of several groups in parallel, which shortens a start with many queues.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::future::join_all;
use millrace_model::{Fault, GroupId};
use millrace_store::log::Log;
use millrace_store::tables::TableStore;

use crate::group::check_whole;
use crate::platform;
use crate::raft::apply::ApplyLane;
use crate::routing::route::Route;

pub(crate) type Lanes = BTreeMap<GroupId, ApplyLane>;

pub(super) async fn open(
    routes: Vec<Arc<Route>>,
    log: &Log,
    tables: &TableStore,
) -> Result<Lanes, Fault> {
    let mut jobs = Vec::new();
    for route in routes {
        let id = route.id();
        let rows = tables.group(id)?;
        check_whole(&rows, log)?;
        let log = log.group(id);
        jobs.push(move || Ok((id, ApplyLane::open(id, rows, log, Arc::clone(&route.view))?)));
    }

    let opened = join_all(jobs.into_iter().map(platform::blocking)).await;
    opened
        .into_iter()
        .map(|lane| lane.map_err(|panic| Fault::new("open a group", panic))?)
        .collect()
}
