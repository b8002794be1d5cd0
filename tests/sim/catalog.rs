//! Creates the catalog, and changes it under load.

use millrace_model::catalog::Catalog;
use millrace_model::config::queue::Overflow;
use millrace_model::config::subscription::OnFailure;
use millrace_model::log::command::{CatalogCommand, Expect};
use millrace_model::rollout::deployment::DeploymentDetails;
use millrace_model::{
    Command, Feature, GroupId, Outcome, Proposal, ReplicatedLog as _, SubscriptionConfig,
    TopicConfig,
};
use std::sync::Arc;

use crate::asynchronous::put_asynchronous_subscriptions;
use crate::client::{Client, below, name, pause};
use crate::planted_faults::Plant;
use crate::resources::{
    self, AGAIN, AGAIN_ENTRIES_MAX, CORRECTED, OTHERS, PAST, QUEUES, SUBSCRIPTION, THREE, TOPIC,
    TWO,
};
use crate::scene::Phase;
use crate::schedules::put_schedules;

/// The choices for the topic's retention. Each node picks one, and the last write wins.
const KEPT_BYTES: [u64; 4] = [0, 4 << 10, 64 << 10, 1 << 30];

impl Client {
    /// The catalog, or `None` while resources are missing from it.
    pub(crate) fn catalog(&self) -> Option<Arc<Catalog>> {
        let catalog = self.cluster.catalog();
        let route = catalog.topics.get(&name(TOPIC))?;
        // This subscription is created last.
        let past = catalog.topics.get(&name(PAST))?;
        past.subscriptions.get(&name(CORRECTED))?;
        let whole = QUEUES
            .iter()
            .chain(&OTHERS)
            .all(|it| catalog.queues.contains_key(*it))
            && !route.subscriptions.is_empty();
        whole.then_some(catalog)
    }

    /// Creates the queues, topics, subscriptions and schedules, and then starts the load phase.
    pub(crate) async fn make_catalog(self) {
        for queue in QUEUES.into_iter().chain(OTHERS) {
            self.configure(&self.put_queue(queue, 3)).await;
        }
        self.configure(&self.put_topic()).await;
        self.configure(&put_subscription(OnFailure::Park)).await;
        self.configure(&put_fifo_subscription()).await;
        for proposal in put_asynchronous_subscriptions() {
            self.propose(proposal).await;
        }
        for schedule in put_schedules() {
            self.configure(&schedule).await;
        }

        if self.phase() == Phase::Setup {
            let now_ms = self.scene.now_ms.get();
            self.scene.scheduled_ms.set((now_ms, now_ms));
            self.scene.log("the catalog is made");
            self.scene.phase.set(Phase::Load);
        }
    }

    fn put_queue(&self, queue: &str, visibility_seconds: u32) -> CatalogCommand {
        let mut config = resources::config(queue, visibility_seconds);
        config.partitions = self
            .cluster
            .catalog()
            .queues
            .get(queue)
            .and_then(|it| it.settings.config.partitions);
        // At earlier formats, a redrive drops messages.
        let is_safe = self.cluster.catalog().has(Feature::SafeRepairs);
        if queue == AGAIN && (is_safe || self.scene.plant.get() == Some(Plant::Repair)) {
            config.max_entries = Some(AGAIN_ENTRIES_MAX);
            config.overflow = Overflow::DropOldest;
        }
        CatalogCommand::PutQueue {
            name: name(queue),
            config,
            group: resources::group(queue, self.scene.groups),
            among: Vec::new(),
            expect: Expect::Any,
        }
    }

    fn put_topic(&self) -> CatalogCommand {
        CatalogCommand::PutTopic {
            cause: DeploymentDetails::default(),
            name: name(TOPIC),
            config: TopicConfig {
                retention_seconds: Some(60),
                retention_bytes: KEPT_BYTES[usize::try_from(below(4)).unwrap()],
                ..TopicConfig::default()
            },
            among: self.cluster.data_groups(),
            expect: Expect::Any,
        }
    }

    async fn configure(&self, command: &CatalogCommand) {
        let proposal = Proposal::bare(Command::from(command.clone()));
        self.propose(proposal).await;
    }

    /// Retries a catalog change until it is committed or the setup phase ends.
    async fn propose(&self, proposal: Proposal) {
        while self.phase() == Phase::Setup {
            match self
                .cluster
                .commit(GroupId::CATALOG, proposal.clone())
                .await
            {
                Ok(Outcome::Refused(refusal)) => self.scene.report_wrong(format!("{refusal}")),
                Ok(_) => return,
                Err(_) => pause(200).await,
            }
        }
    }

    /// Reconfigures a queue periodically, and checks that no node serves a catalog that is older
    /// than a confirmed change.
    pub(crate) async fn reconfigure_all(self) {
        while self.phase() != Phase::Done {
            pause(8_000).await;
            if self.phase() == Phase::Load {
                self.reconfigure().await;
            }
            self.look_at_catalog().await;
        }
    }

    /// Changes the subscription repeatedly. Each event must be handled by exactly one version
    /// ([`Client::check_decisions`]).
    pub(crate) async fn change_subscription(self) {
        while self.phase() != Phase::Done {
            pause(1_500).await;
            if self.phase() != Phase::Load {
                continue;
            }

            let change = match below(2) {
                0 => OnFailure::Park,
                _ => OnFailure::Skip,
            };
            let command = Command::from(put_subscription(change));
            // A failed change needs no retry.
            let _ = self
                .cluster
                .commit(GroupId::CATALOG, Proposal::bare(command))
                .await;
        }
    }

    async fn reconfigure(&self) {
        let seconds = 2 + u32::try_from(below(4)).unwrap();
        let command = Command::from(self.put_queue(THREE, seconds));
        let outcome = self
            .cluster
            .commit(GroupId::CATALOG, Proposal::bare(command))
            .await;
        if let Ok(Outcome::Queue { queue, .. }) = outcome {
            let version = queue.settings.version;
            let node = self.node;
            self.scene
                .log(format!("node {node}: {THREE} has version {version}"));
            let configured = self.scene.configured.get().max(version.0);
            self.scene.configured.set(configured);
        }
    }

    async fn look_at_catalog(&self) {
        let mut told = self.scene.configured.get();
        if self.cluster.fresh().await.is_err() {
            return;
        }
        let catalog = self.cluster.catalog();
        let Some(queue) = catalog.queues.get(&name(THREE)) else {
            return;
        };

        if self.scene.is_planted(Plant::Catalog) {
            told = u64::MAX;
        }
        let (node, shown) = (self.node, queue.settings.version.0);
        if shown < told {
            self.scene.report_wrong(format!(
                "the catalog went back: node {node} shows version {shown} of {THREE} after {told} was confirmed"
            ));
        }
    }
}

/// `on_failure` only distinguishes two versions: the simulated router ignores it.
fn put_subscription(on_failure: OnFailure) -> CatalogCommand {
    let to = serde_json::json!({ "to": { "queue": TWO } });
    let config: SubscriptionConfig = serde_json::from_value(to).expect("a subscription");
    CatalogCommand::PutSubscription {
        topic: name(TOPIC),
        name: name(SUBSCRIPTION),
        config: SubscriptionConfig {
            on_failure,
            ..config
        },
        cause: DeploymentDetails::default(),
        expect: Expect::Any,
    }
}

/// Lets the service see that the topic delivers to the FIFO queue. Plans name that queue directly.
fn put_fifo_subscription() -> CatalogCommand {
    let to = serde_json::json!({ "to": { "queue": THREE } });
    CatalogCommand::PutSubscription {
        topic: name(TOPIC),
        name: name(THREE),
        config: serde_json::from_value(to).expect("a subscription"),
        cause: DeploymentDetails::default(),
        expect: Expect::Any,
    }
}
