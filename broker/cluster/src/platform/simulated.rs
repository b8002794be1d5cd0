//! The platform of a simulated node.

use std::convert::Infallible;
use std::future::{Ready, ready};

use millrace_model::log::command::SettleVerb;
use millrace_model::{Batch, Command, GroupId};

use millrace_store::simulation;
use tokio::sync::mpsc;
use uuid::Uuid;

/// Milliseconds since 1970, by the clock of this node, whose host is called `node-N`.
pub(crate) fn time_of_day_ms() -> u64 {
    simulation::time_of_day_ms(here())
}

/// The number of the node that is running.
fn here() -> u64 {
    simulation::current_node().expect("the harness says which node runs")
}

/// Records an applied entry and its body, if any, for comparison with other nodes.
pub(crate) fn note_applied(group: GroupId, term: u64, index: u64, body: Option<&[u8]>) {
    simulation::note_applied(group.0, index, term, body.map_or(0, crc32c::crc32c));
    let batch = body.and_then(|body| Batch::decode(body).ok());
    for item in batch.into_iter().flat_map(|(batch, _)| batch.items) {
        let Command::Settle(settle) = item.command else {
            continue;
        };
        for settled in settle
            .items
            .iter()
            .filter(|settled| settled.verb == SettleVerb::Return)
        {
            simulation::note_returned(settle.queue.0, settled.receipt.sequence);
        }
    }
}

/// A new random id.
pub(crate) fn uuid() -> Uuid {
    Uuid::from_u64_pair(simulation::random(), simulation::random())
}

/// Runs `work` inline.
pub(crate) fn waiting<R>(work: impl FnOnce() -> R) -> R {
    work()
}

/// Runs `work` at once, on the only thread of the simulation.
pub(crate) fn blocking<R: Send + 'static>(
    work: impl FnOnce() -> R + Send + 'static,
) -> Ready<Result<R, Infallible>> {
    ready(Ok(work()))
}

/// Sends `items` to the channel from a task.
pub(crate) fn feed<T: Send + 'static>(
    items: impl Iterator<Item = T> + Send + 'static,
    give: mpsc::Sender<T>,
) {
    tokio::spawn(async move {
        for item in items {
            if give.send(item).await.is_err() {
                return;
            }
        }
    });
}
