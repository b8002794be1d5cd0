//! Hands topics over to their new groups. It runs on the leader of the source group.
//!
//! The target records the progress, so a new leader simply starts again.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use millrace_model::catalog::{Moving, TopicRoute};
use millrace_model::log::command::{CatalogCommand, TopicMovePart, TopicStage};
use millrace_model::{
    Command, Fault, GroupId, Outcome, PayloadRef, Proposal, Query, Revision, Unavailable,
};
use tokio::sync::Mutex;
use tokio::time::sleep;

use crate::group::Group;
use crate::node::Node;
use crate::node::request::commit_once;
use crate::{platform, transfer::delivery_wait, transfer::reservation};

const RETRY: Duration = Duration::from_millis(100);
const ADOPT_MAX: Duration = Duration::from_secs(1);

struct Mover {
    node: Arc<Node>,
    home: Arc<Group>,
    /// Ensures that only one part with payloads is in memory, however many topics move.
    copying: Mutex<()>,
}

/// Runs all moves concurrently, so that no topic stays frozen while another one is copied.
pub(crate) async fn run(node: Arc<Node>, home: Arc<Group>) {
    let mut revisions = node.meta().view().revision.subscribe();
    let mover = Mover {
        node,
        home,
        copying: Mutex::default(),
    };

    let mut started = BTreeSet::new();
    let mut moves = FuturesUnordered::new();
    loop {
        for revision in mover.node.catalog().placement.topic_moves().keys() {
            if started.insert(*revision) {
                moves.push(mover.complete(*revision));
            }
        }
        tokio::select! {
            _ = revisions.changed() => {}
            Some(revision) = moves.next() => drop(started.remove(&revision)),
        }
    }
}

impl Mover {
    /// The topic whose move began at `revision`, unless that move has ended.
    fn find(&self, revision: Revision) -> Option<(Arc<TopicRoute>, Moving)> {
        let catalog = self.node.catalog();
        let route = catalog
            .topics
            .get(catalog.placement.topic_moves().get(&revision)?)?;
        Some((Arc::clone(route), route.topic.moving?))
    }

    /// Returns `revision` when the move that it began has ended.
    async fn complete(&self, revision: Revision) -> Revision {
        while let Some((route, moving)) = self.find(revision) {
            if moving.from == self.home.id() && self.home.is_leader() {
                let step = if moving.handover_started {
                    self.copy(&route, moving).await
                } else {
                    self.leave(&route, moving).await
                };
                let Err(error) = step else { continue };
                tracing::debug!(topic = %route.topic.name, %error, "a topic's move is delayed");
            }
            sleep(RETRY).await;
        }
        revision
    }

    /// Freezes the topic, once the target has shown that it is available and ready.
    async fn leave(&self, route: &TopicRoute, moving: Moving) -> Result<(), Unavailable> {
        let revision = moving.revision;
        let subscriptions = Vec::from_iter(
            route
                .subscriptions
                .values()
                .map(|subscription| subscription.id),
        );
        let footprint = Query::TopicFootprint(route.topic.id, subscriptions.clone());
        reservation::make(&self.node, &self.home, revision, moving.to, [footprint]).await?;

        let stage = TopicStage::Prepare(subscriptions);
        let part = TopicMovePart {
            topic: route.topic.id,
            revision,
            min_revision: revision,
            stage,
            next: TopicStage::Begin,
            rows: Vec::new(),
        };
        self.send(moving, part, Vec::new()).await?;
        self.advance(moving, CatalogCommand::Leave { revision })
            .await
    }

    /// Copies the frozen topic part by part, as the target asks for them, and ends the move.
    async fn copy(&self, route: &TopicRoute, moving: Moving) -> Result<(), Unavailable> {
        let revision = moving.revision;
        self.node
            .route(moving.from)?
            .stands_at(route.since, ADOPT_MAX)
            .await;

        let mut stage = TopicStage::Begin;
        while stage != TopicStage::Done {
            if stage == TopicStage::Finish && route.asynchronous_subscriptions().next().is_some() {
                // Otherwise a cursor's next deliveries could overtake its last ones.
                let targets = self.destinations(route, moving);
                delivery_wait::flush_as_leader(&self.node, moving.from, &targets).await?;
            }

            let _turn = match stage {
                TopicStage::Rows(_) | TopicStage::Events(_) => Some(self.copying.lock().await),
                _ => None,
            };
            let part = self
                .home
                .applier()
                .ask(|applier| applier.machine.topic_part(route.topic.id, revision, stage))?;
            let (part, places) = match part {
                Some(part) if self.home.is_leader() => part,
                _ => return Err(Unavailable::NoQuorum),
            };
            stage = self.send(moving, part, places).await?;
        }

        self.advance(moving, CatalogCommand::EndMove { revision })
            .await
    }

    /// The other groups to which the topic may have sent deliveries.
    fn destinations(&self, route: &TopicRoute, moving: Moving) -> Vec<GroupId> {
        let catalog = self.node.catalog();
        let mut groups = BTreeSet::new();
        for queue in catalog
            .reachable(&route.topic.name)
            .into_iter()
            .flat_map(|queue| queue.partitions())
        {
            groups.extend([queue.delivered_to(), queue.target()]);
            groups.extend(&queue.left);
        }
        groups
            .into_iter()
            .filter(|group| *group != moving.from)
            .collect()
    }

    /// Commits one part of the topic in the target group, and returns the next stage.
    async fn send(
        &self,
        moving: Moving,
        part: TopicMovePart,
        places: Vec<PayloadRef>,
    ) -> Result<TopicStage, Unavailable> {
        let target = self.node.route(moving.to)?;
        let stage = part.stage.clone();
        let stored = self.home.payloads().clone();
        target.stands_at(part.min_revision, ADOPT_MAX).await;

        let payloads = platform::blocking(move || stored.read(&places))
            .await
            .map_err(|panic| Fault::new("read payloads", panic))??;
        let proposal = Proposal {
            command: Command::TopicMovePart(part),
            payloads,
        };

        match commit_once(&self.node, target, proposal).await? {
            Outcome::TopicTaken(next) if next != stage => Ok(next),
            _ => Err(Unavailable::NotReady(
                "the target group is not ready".into(),
            )),
        }
    }

    /// Commits the next step in the catalog, without waiting for unrelated groups to adopt it.
    async fn advance(&self, moving: Moving, step: CatalogCommand) -> Result<(), Unavailable> {
        let mut revisions = self.node.meta().view().revision.subscribe();
        let applied = revisions.wait_for(|_| {
            self.find(moving.revision)
                .is_none_or(|(_, current)| current != moving)
        });
        let committed = commit_once(
            &self.node,
            self.node.meta_route(),
            Proposal::bare(Command::from(step)),
        );
        tokio::select! {
            outcome = committed => outcome.map(drop),
            _ = applied => Ok(()),
        }
    }
}
