//! Finds the queues whose messages this node posts, and runs one task for each queue.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use millrace_model::catalog::Queue;
use millrace_model::report::FailingPushes;
use millrace_model::{GroupId, QueueId, Revision, limit};
use millrace_service::{Leadership, Service};
use prometheus_client::registry::Registry;
use tokio::sync::oneshot;
use tokio::task::JoinSet;

use crate::handshake;
use crate::metrics::Metrics;
use crate::outgoing::Outgoing;
use crate::post::Poster;
use crate::queue::{Pushed, Shared};

/// How often the node looks for queues to push.
const LOOK_EVERY: Duration = Duration::from_millis(250);

/// How long requests that are under way may take when the node stops.
const STOP_MAX: Duration = Duration::from_secs(5);

/// Memory beyond [`limit::PUSH_BYTES_IN_FLIGHT_MAX`], for queues that have next to nothing in
/// flight.
const RESERVED_BYTES: usize = 256 * 1024 * 1024;

/// Pushes the messages of the queues whose group this node leads.
pub struct Pusher {
    service: Service,
    outgoing: Outgoing,
    metrics: Arc<Metrics>,
    /// Made when there is a queue to push: the certificates of the system take a moment to read.
    shared: Option<Arc<Shared>>,
    running: BTreeMap<QueueId, Running>,
    tasks: JoinSet<()>,
}

/// The handle of a queue's task. Dropping it ends the task, once its requests have finished.
struct Running {
    version: Revision,
    group: GroupId,
    _stop: oneshot::Sender<()>,
}

impl Pusher {
    /// A pusher that is not running yet. Queues whose endpoints keep failing are noted in
    /// `failing`. The metrics are added to `registry`.
    #[must_use]
    pub fn new(
        service: &Service,
        outgoing: Outgoing,
        failing: Arc<FailingPushes>,
        registry: &mut Registry,
    ) -> Self {
        Self {
            service: service.isolated(limit::PUSH_BYTES_IN_FLIGHT_MAX + RESERVED_BYTES),
            outgoing,
            metrics: Arc::new(Metrics::new(failing, registry)),
            shared: None,
            running: BTreeMap::new(),
            tasks: JoinSet::new(),
        }
    }

    /// Pushes until the service stops.
    pub async fn run(mut self) {
        let mut followed: Option<Leadership> = None;
        loop {
            let scope = self.service.context().leadership();
            if followed.as_ref() != Some(&scope) {
                self.follow(self.service.catalog().pushing(&scope));
                followed = Some(scope);
            }
            tokio::select! {
                () = self.service.context().stopped() => break,
                () = tokio::time::sleep(LOOK_EVERY) => {}
                Some(Err(panic)) = self.tasks.join_next() => {
                    tracing::error!(%panic, "a push has failed, and all begin anew");
                    self.running.clear();
                    followed = None;
                }
            }
        }
        self.running.clear();
        let ended = async { while self.tasks.join_next().await.is_some() {} };
        if tokio::time::timeout(STOP_MAX, ended).await.is_err() {
            tracing::warn!("some messages were being pushed: their endpoints get them again");
        }
    }

    /// Brings the tasks up to date: one for each of `queues` as it is configured now.
    fn follow(&mut self, queues: Vec<Arc<Queue>>) {
        let wanted: BTreeMap<_, _> = queues.into_iter().map(|queue| (queue.id, queue)).collect();
        self.running.retain(|id, running| {
            let queue = wanted.get(id);
            queue.is_some_and(|it| {
                (it.settings.version, it.group) == (running.version, running.group)
            })
        });
        for (id, queue) in wanted {
            if !self.running.contains_key(&id) {
                self.begin(queue);
            }
        }
        let count = i64::try_from(self.running.len()).unwrap_or(i64::MAX);
        self.metrics.queues.set(count);
    }

    fn begin(&mut self, queue: Arc<Queue>) {
        let shared = self.shared.get_or_insert_with(|| {
            Arc::new(Shared {
                service: self.service.clone(),
                poster: Poster::new(self.outgoing.route()),
                origin: handshake::origin(self.outgoing.public_url.as_deref()),
                metrics: Arc::clone(&self.metrics),
            })
        });
        let (id, version, group) = (queue.id, queue.settings.version, queue.group);
        let (stop, stopped) = oneshot::channel();
        let Some(pushed) = Pushed::new(shared, queue) else {
            return tracing::error!(queue = %id, "the URL or the `ca` of a push cannot be read");
        };
        self.tasks.spawn(pushed.run(stopped));
        let running = Running {
            version,
            group,
            _stop: stop,
        };
        self.running.insert(id, running);
    }
}
