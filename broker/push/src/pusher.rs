//! Runs one task for each push queue whose group this node leads.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use millrace_model::catalog::Queue;
use millrace_model::limit;
use millrace_model::observe::push_status::PushStatus;
use millrace_service::{Leadership, MemoryBudget, Service, Stop, Supervisor, Task};
use parking_lot::Mutex;
use prometheus_client::registry::Registry;

use crate::handshake;
use crate::health::AskedPause;
use crate::metrics::Metrics;
use crate::outgoing::Outgoing;
use crate::post::PushClient;
use crate::queue::{PushQueue, Shared};

/// How long requests in flight may take when the node stops. Later ones are delivered again.
const STOP_MAX: Duration = Duration::from_secs(5);

/// Memory beyond [`limit::PUSH_BYTES_IN_FLIGHT_MAX`], for queues that have next to nothing in
/// flight.
const RESERVED_BYTES: usize = 256 * 1024 * 1024;

/// Pushes the messages of the queues whose group this node leads.
pub struct Pusher(Arc<Shared>);

impl Pusher {
    /// A pusher that is not running yet. Queues whose endpoints keep failing are noted in
    /// `failing`. The metrics are added to `registry`.
    #[must_use]
    pub fn new(
        service: &Service,
        outgoing: &Outgoing,
        failing: Arc<PushStatus>,
        registry: &mut Registry,
    ) -> Self {
        Self(Arc::new(Shared {
            service: service.isolated(limit::PUSH_BYTES_IN_FLIGHT_MAX + RESERVED_BYTES),
            client: PushClient::new(outgoing.route()),
            reply_client: PushClient::new(outgoing.reply_route()),
            reply_memory: MemoryBudget::new(limit::REPLY_BYTES_IN_FLIGHT_MAX),
            origin: handshake::origin(outgoing.public_url.as_deref()),
            metrics: Arc::new(Metrics::new(failing, registry)),
        }))
    }

    /// Pushes until the service stops.
    pub fn run(self, supervisor: &Supervisor) {
        let gauge = self.0.metrics.queues.clone();
        let pauses = Mutex::new(BTreeMap::<_, AskedPause>::new());
        let wanted = move |leadership: &Leadership| {
            let mut pauses = pauses.lock();
            pauses.retain(|_, pause| pause.is_needed());

            let mut wanted = BTreeMap::new();
            for queue in leadership.tended_queues() {
                let push = queue.settings.config.push.as_ref();
                if push.is_some_and(|push| !push.paused && !leadership.is_held()) {
                    // A move to another group restarts the task, but keeps the endpoint's pause.
                    let pause = pauses
                        .entry((queue.id, queue.settings.version))
                        .or_default();
                    let key = (queue.id, queue.settings.version, queue.group);
                    wanted.insert(key, (Arc::clone(queue), pause.clone()));
                }
            }

            gauge.set(i64::try_from(wanted.len()).unwrap_or(i64::MAX));
            wanted
        };

        let run = move |queue, task| push(Arc::clone(&self.0), queue, task);
        supervisor.spawn_each("push", Stop::Graceful(STOP_MAX), wanted, run);
    }
}

async fn push(shared: Arc<Shared>, (queue, asked): (Arc<Queue>, AskedPause), task: Task) {
    let id = queue.id;
    match PushQueue::new(&shared, queue, asked) {
        Some(pushed) => pushed.run(&task).await,
        None => tracing::error!(queue = %id, "cannot push: the URL or `ca` is invalid"),
    }
}
