//! Keeps a task running for each link whose group this node leads.

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use millrace_model::Account;
use millrace_model::catalog::Link;
use millrace_model::config::link::Direction;
use millrace_model::observe::push_status::PushStatus;
use millrace_service::{Leadership, Service, Stop, Supervisor, Task};
use millrace_trust::{ClientTls, HttpClient, Route};

use crate::budget::Shared;
use crate::client::{Client, Transport};
use crate::failure::Failure;
use crate::status::{LinkComponent, Status};
use crate::worker::Worker;
use crate::{inbound, outbound};

/// How long pulled messages may take to be stored and deleted when the node stops.
const STOP_MAX: Duration = Duration::from_secs(5);

/// How often a link looks for the key of its credentials.
const KEYS_INTERVAL: Duration = Duration::from_secs(2);

/// Runs the links whose group this node leads.
pub struct Links {
    service: Service,
    route: Route,
    status: Arc<PushStatus>,
    shared: Arc<Shared>,
    /// Opened on first use, because the system's certificates take a moment to read.
    system_client: OnceLock<Arc<dyn Transport>>,
}

impl Links {
    /// Links that are not running yet. They report to `status`.
    #[must_use]
    pub fn new(service: &Service, route: Route, status: Arc<PushStatus>) -> Self {
        Self {
            service: service.clone(),
            route,
            status,
            shared: Shared::new(),
            system_client: OnceLock::new(),
        }
    }

    /// The same links with another transport, such as that of a simulation.
    #[must_use]
    pub fn with_transport(self, transport: Arc<dyn Transport>) -> Self {
        let system_client = transport.into();
        Self {
            system_client,
            ..self
        }
    }

    /// Runs them until the supervisor stops.
    pub fn run(self, supervisor: &Supervisor) {
        let status = Arc::clone(&self.status);
        let links = Arc::new(self);

        let wanted = move |leadership: &Leadership| {
            // Drop the reports of deleted links.
            let ids: BTreeSet<_> = leadership
                .links()
                .map(|(link, _)| link.id(Account::DEFAULT))
                .collect();
            status.links.lock().retain(|id, _| ids.contains(id));

            leadership
                .links()
                .filter(|(_, runs_here)| *runs_here && !leadership.is_held())
                .map(|(link, _)| ((link.name.clone(), link.settings.version), Arc::clone(link)))
                .collect()
        };

        supervisor.spawn_each(
            "links",
            Stop::Graceful(STOP_MAX),
            wanted,
            move |link, task| Arc::clone(&links).run_one(link, task),
        );
    }

    async fn run_one(self: Arc<Self>, link: Arc<Link>, task: Task) {
        let status = Status::new(
            Arc::clone(&self.status),
            Arc::clone(&link),
            self.service.context().clone(),
        );

        // Retry, since the key that opens the credentials may be added later.
        let client = loop {
            match self.client(&link) {
                Ok(client) => break client,
                Err(failure) => status.set(LinkComponent::Remote, Some(&failure.cause)),
            }
            if tokio::time::timeout(KEYS_INTERVAL, task.stopped())
                .await
                .is_ok()
            {
                return;
            }
        };

        let worker = Arc::new(Worker {
            service: self.service.clone(),
            link,
            client,
            status,
            task,
        });
        match worker.config().direction {
            Direction::Outbound => drop(worker.unless_stopped(outbound::run(&worker)).await),
            Direction::Inbound => inbound::run(worker).await,
        }
    }

    fn client(&self, link: &Link) -> Result<Client, Failure> {
        let remote = &link.settings.config.remote;
        let keys = self.service.auth().sealing_keys();
        let missing = "the node lacks the shared secret that encrypted the credentials: add it to \
                       --shared-secrets, or set them again";
        let credentials = remote.open(|sealed| {
            keys.iter()
                .find_map(|key| millrace_trust::open(key, sealed))
        });
        let credentials = credentials.ok_or_else(|| Failure::new("secrets_missing", missing))?;

        let transport: Arc<dyn Transport> = match &remote.ca {
            Some(ca) => Arc::new(HttpClient::http1(
                &self.route,
                &ClientTls::from_pem(ca).map_err(|reason| Failure::new("invalid_value", reason))?,
            )),
            None => self
                .system_client
                .get_or_init(|| Arc::new(HttpClient::http1(&self.route, &ClientTls::system())))
                .clone(),
        };

        let urls: Result<_, _> = remote
            .urls
            .iter()
            .map(|url| url.parse::<http::Uri>())
            .collect();
        let urls = urls.map_err(|error| Failure::new("invalid_url", error.to_string()))?;

        Ok(Client {
            transport,
            urls,
            credentials,
            cluster: self.service.context().cluster_tag()?,
            turn: 0.into(),
            budget: self.shared.of(link),
        })
    }
}
