//! Finishes an increase (raise) of a queue's partitions, once the old partitions have no messages
//! left of the keys that moved. Until then, events of those keys pass through their old partitions.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use millrace_model::log::command::CatalogCommand;
use millrace_model::messaging::partition::Handover;
use millrace_model::ports::Relay;
use millrace_model::{Command, GroupId, Proposal, Query, QueueId};
use tokio::time::sleep;

use super::Jobs;
use crate::context::Context;
use crate::context::leadership::Leadership;
use crate::supervisor::{Stop, Supervisor};

const RETRY: Duration = Duration::from_millis(500);
const PAGE_REST: Duration = Duration::from_millis(20);

impl Jobs<'_> {
    /// Watches the raised queues, while this node leads the catalog.
    pub fn run_handovers(self, supervisor: &Supervisor) {
        let context = self.context.unscoped();
        supervisor.spawn_each("handovers", Stop::Cancel, raised_queues, move |ids, _| {
            run(context.clone(), ids)
        });
    }
}

/// Returns the partition ids of each raised queue. The key includes their number, so that another
/// raise restarts the task.
fn raised_queues(leadership: &Leadership) -> BTreeMap<(QueueId, u32), Vec<QueueId>> {
    if !leadership.leads_catalog() {
        return BTreeMap::new();
    }

    let catalog = &leadership.catalog;
    let mut raised = BTreeMap::new();
    for id in catalog.placement.partitions.keys() {
        if let Some(queue) = catalog.queue(*id)
            && queue.partitioning.raised_from.is_some()
        {
            let partitions = queue.partitions().map(|partition| partition.id).collect();
            raised.insert((queue.id, queue.partition_count()), partitions);
        }
    }
    raised
}

/// Ends the raise of the queue with these partitions, once they have handed over their keys.
async fn run(context: Context, ids: Vec<QueueId>) {
    let queue = ids[0];
    let count = ids.len() as u32;

    // The last partition owns all its keys.
    let handovers = ids[..ids.len() - 1]
        .iter()
        .map(|id| await_handover(&context, *id, count));
    join_all(handovers).await;

    // Deliveries that were passed on must arrive before later ones take the direct route.
    while let Some(raised) = context.full_catalog().queue(queue).cloned() {
        let home = raised.group;
        let relay = Relay::To {
            direct: Vec::new(),
            forwarded: vec![raised],
        };
        if context.log().relayed(home, relay).await.is_ok() {
            break;
        }
        sleep(RETRY).await;
    }

    let end = Proposal::bare(Command::from(CatalogCommand::EndRaise { queue, count }));
    while context
        .log()
        .commit(GroupId::CATALOG, end.clone())
        .await
        .is_err()
    {
        sleep(RETRY).await;
    }
}

/// Waits until a partition has no messages left of the keys that others own among `count`.
async fn await_handover(context: &Context, queue: QueueId, count: u32) {
    let mut from = Handover::Entries(0);
    loop {
        let Some(group) = context.full_catalog().queue(queue).map(|queue| queue.group) else {
            return;
        };

        match context
            .read(group, Query::Handover { queue, count, from })
            .await
        {
            // A group's clock can run 2 % slow.
            Ok(Ok(Handover::EndsIn(ms))) => {
                return sleep(Duration::from_millis(ms + ms / 32)).await;
            }
            Ok(Ok(next)) if next != from => {
                from = next;
                sleep(PAGE_REST).await;
            }
            _ => sleep(RETRY).await,
        }
    }
}
