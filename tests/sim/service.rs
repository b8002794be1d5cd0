//! The service of a simulated node: the production service, with a replicated log and a router that
//! can plant faults.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use millrace_cluster::Cluster;
use millrace_model::catalog::Subscription;
use millrace_model::config::link::ClusterTag;
use millrace_model::config::plugin::{PluginVersion, Wishes};
use millrace_model::config::subscription::PluginBinding;
use millrace_model::log::command::Settle;
use millrace_model::log::command::{Delivery, Park, Receive};
use millrace_model::messaging::decision::Verdict;
use millrace_model::observe::board::StatsKey;
use millrace_model::observe::printout::Printouts;
use millrace_model::ports::{CatalogCopy, ClusterStatus, LeasedEvent, Relay};
use millrace_model::rollout::trial::{TrialRequest, TrialRun};
use millrace_model::router::{
    Admitted, ConfigureError, Inspection, InvalidComponent, PlanError, PlanScope, Rejection,
    TopicRules,
};
use millrace_model::watch::{Range, TimeSeries};
use millrace_model::{
    BoxFuture, Catalog, Decision, EntryMetadata, Event, GroupId, Outcome, PayloadRef, Plan,
    PlanRequest, Proposal, Query, QueryResponse, QueueId, Refusal, ReplicatedLog, Revision, Router,
    TopicId, Unavailable, Watch,
};
use millrace_service::{Clock, Entropy, Limits, Ports, Service};
use millrace_store::simulation;
use prometheus_client::registry::Registry;

use crate::asynchronous::spoil;
use crate::client::{name, percent};
use crate::counter;
use crate::planted_faults::Plant;
use crate::publisher::flipped;
use crate::redos;
use crate::resources::{CORRECTED, SUBSCRIPTION, TOPIC, TWO};
use crate::scene::{Phase, Published, scene};

/// Creates the service for one start of a node.
pub(crate) fn start(cluster: &Arc<Cluster>) -> Service {
    let timekeeper = Arc::clone(cluster);
    let now = move || timekeeper.time_of_day();
    let mut secret = [0; 32];
    secret[..8].copy_from_slice(&simulation::random().to_le_bytes());
    Service::new(
        Ports {
            log: Arc::new(Forgetful(Arc::clone(cluster))),
            admin: Arc::clone(cluster) as _,
            reports: Arc::clone(cluster) as _,
            router: Arc::new(Plugins),
            shipped: || &[],
            watch: Arc::new(Present(Arc::clone(cluster))),
            backtests: Arc::default(),
        },
        Clock::new(now),
        Entropy::seeded(secret),
        Limits::default(),
        &mut Registry::default(),
    )
}

/// Provides the current stats of queues and topics. No simulated client queries their history.
struct Present(Arc<Cluster>);

impl Watch for Present {
    fn now(&self, thing: StatsKey) -> Option<Vec<u64>> {
        self.0
            .stats_registries()
            .iter()
            .find_map(|registry| registry.get(thing))
    }

    fn past(&self, _: StatsKey, _: Range) -> TimeSeries {
        TimeSeries::default()
    }
}

/// Stands in for filters and plugins, using the simulation's record of each event. Verdicts vary
/// between attempts of one event, as they can after a plugin change.
struct Plugins;

impl Router for Plugins {
    fn plan(&self, request: PlanRequest) -> BoxFuture<'_, Result<Vec<Plan>, PlanError>> {
        if request.route.topic.name.as_str() == crate::links::LINKED {
            let cursor = request.route.asynchronous_subscriptions().next();
            let cursor = cursor
                .filter(|_| matches!(request.scope, PlanScope::Follow(_) | PlanScope::Repeat(_)));
            let plans = crate::links::plan(&request, cursor.map(|it| &**it));
            return Box::pin(async { Ok(plans) });
        }
        if request.route.topic.name.as_str() == crate::changes::CHANGED {
            let plans = crate::changes::plan(&request);
            return Box::pin(async { Ok(plans) });
        }
        if request.route.topic.name.as_str() == crate::erasures::PEOPLE {
            let plans = crate::erasures::plan(&request);
            return Box::pin(async { Ok(plans) });
        }
        if let PlanScope::Follow(subscription) | PlanScope::Repeat(subscription) = &request.scope {
            let subscription = Arc::clone(subscription);
            return Box::pin(counter::plan(request, subscription));
        }
        let past = request.route.subscriptions.get(&name(CORRECTED));
        let plan = |event: &Event| match (&request.scope, past) {
            (PlanScope::Redrive(redone), Some(_)) => redos::plan(&request, redone, event),
            (_, Some(subscription)) => redos::plan(&request, subscription, event),
            _ => marked(&request, plan(&request, event)),
        };
        let plans = request.events.iter().map(plan).collect();
        Box::pin(async { Ok(plans) })
    }

    fn admit(
        &self,
        request: PlanRequest,
        _: Option<Arc<dyn TopicRules>>,
    ) -> BoxFuture<'_, Result<Vec<Admitted>, PlanError>> {
        let admitted = request.events.iter().map(|_| Ok(None)).collect();
        Box::pin(async { Ok(admitted) })
    }

    fn inspect(
        &self,
        _: millrace_model::Account,
        _: Bytes,
    ) -> BoxFuture<'_, Result<Inspection, InvalidComponent>> {
        Box::pin(async { Err(InvalidComponent::Overloaded) })
    }

    fn configure(
        &self,
        _: Arc<PluginVersion>,
        _: PluginBinding,
        _: Vec<String>,
    ) -> BoxFuture<'_, Result<Wishes, ConfigureError>> {
        Box::pin(async { Ok(Wishes::default()) })
    }

    fn isolated(&self, _: Printouts) -> Arc<dyn Router> {
        Arc::new(Self)
    }

    fn trial(&self, _: TrialRequest) -> BoxFuture<'_, Result<TrialRun, PlanError>> {
        Box::pin(async { Ok(TrialRun::default()) })
    }

    fn loading(&self, _: &Catalog) -> Vec<String> {
        Vec::new()
    }
}

fn plan(request: &PlanRequest, event: &Event) -> Plan {
    let scene = scene();
    let subscription = request.route.subscriptions[&name(SUBSCRIPTION)].id;
    let delivery = |queue: &str, payload| delivery(request, queue, payload);
    let park = |payload| {
        let (code, detail) = ("paused".to_owned(), "by the simulation".to_owned());
        Park::new(subscription, payload, code, detail, None)
    };

    let mut plan = Plan::default();
    if !matches!(request.scope, PlanScope::Topic) {
        // This is a redrive of a parked event. Some events are parked again.
        match scene.phase.get() == Phase::Load && percent(20) {
            true => plan.parked.push(park(0)),
            false => plan.deliveries.push(delivery(TWO, 0)),
        }
        return plan;
    }

    let published = scene.published.borrow();
    let published = &published[&event.id];
    if percent(3) {
        plan.rejection = Some(Rejection::ByPlugin {
            subscription: SUBSCRIPTION.to_owned(),
            code: "no".to_owned(),
            detail: format!("not now, to {TOPIC}"),
            may_succeed: false,
        });
        return plan;
    }

    plan.bodies.extend(changed(published));
    let changed = u32::from(published.changed.is_some());
    for queue in &published.queues {
        let payload = if *queue == TWO { changed } else { 0 };
        if *queue == TWO && published.parks {
            plan.parked.push(park(payload));
        } else {
            let kind = request.catalog.queues[&name(queue)].settings.config.kind;
            plan.deliveries.push(Delivery {
                marks: kind.marks(event, ""),
                ..delivery(queue, payload)
            });
        }
    }

    let runs_once = published.attempts > 1 || plan.deliveries.is_empty();
    if !runs_once && scene.is_planted(Plant::Plan) {
        plan.deliveries.extend_from_within(..);
    }
    plan
}

/// A delivery of a payload to a queue.
pub(crate) fn delivery(request: &PlanRequest, queue: &str, payload: u32) -> Delivery {
    Delivery {
        queue: request.catalog.queues[&name(queue)].id,
        payload,
        delay_ms: None,
        marks: EntryMetadata::default(),
        partition: None,
    }
}

/// A decision whose `fuel` holds the subscription's version, so that readers can check it.
pub(crate) fn decision(
    subscription: &Subscription,
    outcome: Verdict,
    deliveries: usize,
) -> Decision {
    Decision {
        subscription: subscription.id,
        outcome,
        deliveries: u32::try_from(deliveries).unwrap(),
        topics: Vec::new(),
        fuel: u32::try_from(subscription.settings.version.0).unwrap(),
        edited: None,
        reason: None,
    }
}

/// Adds the decisions and the catalog revision to a plan.
fn marked(request: &PlanRequest, mut plan: Plan) -> Plan {
    let subscription = &request.route.subscriptions[&name(SUBSCRIPTION)];
    let deliveries = plan.deliveries.len();
    plan.decisions = vec![decision(subscription, Verdict::Delivered, deliveries)];
    let parks = plan.parked.iter();
    let parks = parks.map(|_| decision(subscription, Verdict::Parked, 0));
    plan.decisions.extend(parks);

    let scene = scene();
    if scene.is_planted(Plant::Ahead) {
        scene.plans_ahead.set(true);
    }
    if !scene.plans_ahead.get() {
        plan.since = request.route.since;
    }
    plan
}

/// The plugin's output for the queue `TWO`, if it changes the event.
fn changed(published: &Published) -> Option<Bytes> {
    let changed = published.changed.clone()?;
    if published.attempts == 1 && scene().is_planted(Plant::Body) {
        return Some(flipped(&changed));
    }
    Some(changed)
}

/// Wraps the node's cluster to plant faults. It can hide the idempotency keys in the source group
/// of a move, skip the wait for a relay, and corrupt the commands of subscriptions.
struct Forgetful(Arc<Cluster>);

impl ReplicatedLog for Forgetful {
    fn commit(
        &self,
        group: GroupId,
        mut proposal: Proposal,
    ) -> BoxFuture<'_, Result<Outcome, Unavailable>> {
        spoil(&mut proposal.command);
        self.0.commit(group, proposal)
    }

    fn relayed(&self, home: GroupId, relay: Relay) -> BoxFuture<'_, Result<(), Unavailable>> {
        let scene = scene();
        if scene.is_planted(Plant::Relay) {
            scene.skips_relay.set(true);
        }
        if scene.skips_relay.get() {
            return Box::pin(async { Ok(()) });
        }
        self.0.relayed(home, relay)
    }

    fn receive(
        &self,
        group: GroupId,
        receive: Receive,
        wait: Duration,
    ) -> BoxFuture<'_, Result<Result<Vec<LeasedEvent>, Refusal>, Unavailable>> {
        self.0.receive(group, receive, wait)
    }

    fn settle_and_receive(
        &self,
        group: GroupId,
        settle: Settle,
        receive: Receive,
        will_wait: bool,
    ) -> BoxFuture<'_, Result<(Outcome, Vec<LeasedEvent>), Unavailable>> {
        self.0.settle_and_receive(group, settle, receive, will_wait)
    }

    fn ready(
        &self,
        group: GroupId,
        queue: QueueId,
        wait: Duration,
    ) -> BoxFuture<'_, Result<Result<bool, Refusal>, Unavailable>> {
        self.0.ready(group, queue, wait)
    }

    fn query(
        &self,
        group: GroupId,
        query: Query,
    ) -> BoxFuture<'_, Result<QueryResponse, Unavailable>> {
        let has_left = matches!(query, Query::IdempotentResult { has_left: true, .. });
        let answer = self.0.query(group, query);
        Box::pin(async move {
            let answer = answer.await?;
            let is_known = has_left && matches!(answer, QueryResponse::IdempotentResult(Some(_)));
            // Not just once, since the new group may already know the key.
            if is_known && scene().plant.get() == Some(Plant::Keys) {
                return Ok(QueryResponse::IdempotentResult(None));
            }
            Ok(answer)
        })
    }

    fn query_stale(
        &self,
        group: GroupId,
        query: Query,
    ) -> BoxFuture<'_, Result<QueryResponse, Unavailable>> {
        self.0.query_stale(group, query)
    }

    fn next_event(&self, group: GroupId, topic: TopicId, after: u64) -> BoxFuture<'_, ()> {
        self.0.next_event(group, topic, after)
    }

    fn payloads(
        &self,
        group: GroupId,
        places: Vec<PayloadRef>,
    ) -> BoxFuture<'_, Result<Vec<Bytes>, Unavailable>> {
        self.0.payloads(group, places)
    }

    fn fill<'a>(
        &'a self,
        group: GroupId,
        messages: &'a mut [LeasedEvent],
    ) -> BoxFuture<'a, Result<(), Unavailable>> {
        self.0.fill(group, messages)
    }

    fn adopted(
        &self,
        group: GroupId,
        revision: Revision,
    ) -> BoxFuture<'_, Result<(), Unavailable>> {
        self.0.adopted(group, revision)
    }

    fn fresh(&self) -> BoxFuture<'_, Result<(), Unavailable>> {
        self.0.fresh()
    }

    fn catalog(&self) -> Arc<Catalog> {
        self.0.catalog()
    }

    fn copy_catalog(&self) -> Box<dyn CatalogCopy> {
        self.0.copy_catalog()
    }

    fn data_groups(&self) -> Vec<GroupId> {
        self.0.data_groups()
    }

    fn cluster_tag(&self) -> Option<ClusterTag> {
        self.0.cluster_tag()
    }

    fn status(&self) -> ClusterStatus {
        self.0.status()
    }
}
