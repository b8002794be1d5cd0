//! Changes that move two subscriptions, one of them asynchronous, from one queue to the other.
//! All nodes open, step, promote and roll back at random, while the topic moves between groups.
//!
//! Each acknowledged event must have both of its messages in the same queue.

use std::collections::{BTreeMap, BTreeSet};

use millrace_model::catalog::{Movable, Queue, RoutingChange, Topic};
use millrace_model::config::routing::DestinationRef;
use millrace_model::log::command::{CatalogCommand, ChangeAction, Expect, MemberWrite, OpenChange};
use millrace_model::messaging::decision::Verdict;
use millrace_model::rollout::change::{
    ChangeState, MemberConfig, MemberName, TrialOptions, TrialTerms,
};
use millrace_model::rollout::deployment::Mode;
use millrace_model::router::PlanScope;
use millrace_model::{
    Account, Command, Event, GroupId, Plan, PlanRequest, Proposal, QueueConfig, ReplicatedLog as _,
    TopicConfig,
};
use millrace_service::{Incoming, Options, Rollout, ServiceError, SubscriptionName};
use serde_json::json;

use crate::client::{CLIENT, Client, below, name, pause, percent};
use crate::planted_faults::Plant;
use crate::scene::{Phase, scene};
use crate::service::{decision, delivery};

pub(crate) const CHANGED: &str = "changed";
const QUEUES: [&str; 2] = ["left", "right"];
const AT_PUBLISH: &str = "at_publish";
const FROM_EVENTS: &str = "from_events";

/// The simulation's record of the changed topic.
#[derive(Default)]
pub(crate) struct Changed {
    /// Whether this run has changes that are not checked yet.
    pub(crate) is_open: bool,
    is_created: bool,
    published: u64,
    acknowledged: BTreeSet<String>,
}

/// Plans the topic's events on the side that the service has chosen.
pub(crate) fn plan(request: &PlanRequest) -> Vec<Plan> {
    let subscription = match &request.scope {
        PlanScope::Follow(cursor) | PlanScope::Repeat(cursor) => Some(cursor.clone()),
        _ => {
            let ignores_side = scene().plant.get() == Some(Plant::Mixture);
            let side = request.side.other_side_of.filter(|_| !ignores_side);
            request.route.subscriptions[AT_PUBLISH].on_side(side)
        }
    };
    let subscription = subscription.expect("it exists on both sides");
    let mut destinations = subscription.settings.config.all_destinations();
    let Some(DestinationRef::Queue(queue)) = destinations.next() else {
        panic!("it delivers to a queue");
    };

    let plan = |_| Plan {
        deliveries: vec![delivery(request, queue.as_str(), 0)],
        decisions: vec![decision(&subscription, Verdict::Delivered, 1)],
        since: request.route.since,
        ..Plan::default()
    };
    request.events.iter().map(plan).collect()
}

fn random_canary() -> TrialTerms {
    let options = TrialOptions {
        mode: Mode::Canary,
        share_percent: Some(u8::try_from(1 + below(100)).unwrap()),
        ..TrialOptions::default()
    };
    Rollout::trial_terms(&options).unwrap().unwrap()
}

/// Chooses an action for the newest change; `None` means opening another.
fn random_action(change: &RoutingChange) -> Option<ChangeAction> {
    match (change.state, below(3)) {
        // Undoing the first change would remove the subscriptions.
        _ if change.number == 1 => None,
        (ChangeState::Running | ChangeState::Promoted, 0) => Some(ChangeAction::RollBack),
        (ChangeState::Running, 1) => Some(ChangeAction::Promote),
        (ChangeState::Running, _) => Some(ChangeAction::Step(Box::new(random_canary()))),
        _ => None,
    }
}

impl Client {
    pub(crate) async fn use_changes(self) {
        while self.scene.changed.borrow().is_open {
            pause(300).await;
            let is_created = self.scene.changed.borrow().is_created;

            // Any failure is repeated in the next round.
            let result = match self.phase() {
                Phase::Setup | Phase::Done => Ok(()),
                _ if !is_created => self.create_changed().await,
                Phase::Load if percent(2) => self.move_changed().await,
                Phase::Load if percent(20) => self.advance_change().await,
                Phase::Load => self.publish_changed().await,
                Phase::Drain => self.check_changes().await,
            };
            if let Err(error) = result {
                self.scene.log(format!("{CHANGED}: {error}"));
            }
        }
    }

    async fn create_changed(&self) -> Result<(), ServiceError> {
        // This fails until the cluster's format has changes.
        let changes = self.service.rollout().changes(CLIENT, |_| true, 1).await?;
        if !changes.is_empty() {
            self.scene.changed.borrow_mut().is_created = true;
            return Ok(());
        }

        self.put::<Topic>(CHANGED, TopicConfig::default()).await?;
        for queue in QUEUES {
            self.put::<Queue>(queue, QueueConfig::default()).await?;
        }
        self.open_change(None).await
    }

    async fn move_changed(&self) -> Result<(), ServiceError> {
        let topic = Movable::Topic(name(CHANGED));
        let catalog = self.service.catalog();
        catalog
            .move_resource(CLIENT, topic, self.any_group())
            .await
            .map(drop)
    }

    async fn advance_change(&self) -> Result<(), ServiceError> {
        let rollout = self.service.rollout();
        let newest = rollout.changes(CLIENT, |_| true, 1).await?.remove(0).change;
        let Some(action) = random_action(&newest) else {
            return self.open_change(percent(70).then(random_canary)).await;
        };

        let status = rollout
            .update_change(CLIENT, newest.number, action, None, &[])
            .await?;
        self.scene.log(format!(
            "change {}: {:?}",
            newest.number, status.change.state
        ));
        Ok(())
    }

    /// Commits directly to the log, because the simulation has no HTTP handlers for a dry run.
    async fn open_change(&self, trial: Option<TrialTerms>) -> Result<(), ServiceError> {
        let queue = QUEUES[usize::from(percent(50))];
        let write = |run: &str| {
            let config = serde_json::from_value(json!({"to": {"queue": queue}, "run": run}));
            MemberWrite {
                name: MemberName::new(&name(CHANGED), Some(&name(run))),
                config: Some(MemberConfig::Subscription(config.unwrap())),
                record: None,
                expect: Expect::Any,
            }
        };
        let open = CatalogCommand::OpenChange(Box::new(OpenChange {
            account: Account::DEFAULT,
            project: None,
            after: None,
            reason: None,
            writes: vec![write(AT_PUBLISH), write(FROM_EVENTS)],
            trial,
            hand_over: Vec::new(),
            among: Vec::new(),
            clears_way: None,
        }));

        let proposal = Proposal::bare(Command::from(open));
        let outcome = self.cluster.commit(GroupId::CATALOG, proposal).await?;
        self.scene.log(format!("a change to {queue}: {outcome:?}"));
        Ok(())
    }

    async fn publish_changed(&self) -> Result<(), ServiceError> {
        // Otherwise the topic's group might not have the first subscriptions yet.
        self.cluster.fresh().await?;
        let ids = [(); 2].map(|()| {
            let mut changed = self.scene.changed.borrow_mut();
            changed.published += 1;
            changed.published.to_string()
        });
        let events = ids.iter().map(|id| {
            let event = json!({"specversion": "1.0", "id": id, "source": "/", "type": "t"});
            Ok(Incoming::new(
                Event::from_json(event.to_string().into()).unwrap(),
            ))
        });

        let messaging = self.service.messaging();
        let topic = messaging.topic_for_events(CLIENT, CHANGED).await?;
        let mut permit = self.service.context().admit(Account::DEFAULT)?;
        let published = messaging
            .publish(
                &topic,
                events.collect(),
                Options::default(),
                false,
                &mut permit,
            )
            .await?;

        for (id, (_, event)) in ids.into_iter().zip(published.events()) {
            if event.result.is_ok() {
                self.scene.changed.borrow_mut().acknowledged.insert(id);
            }
        }
        Ok(())
    }

    /// Reads a whole queue, page by page.
    pub(crate) async fn event_ids(&self, queue: &Queue) -> Result<Vec<String>, ServiceError> {
        let mut ids = Vec::new();
        let mut after = 0;
        loop {
            let page = self
                .service
                .messaging()
                .read_buffer(queue, after, 1_000)
                .await?;
            if page.is_empty() {
                return Ok(ids);
            }
            for (entry, body) in page {
                after = entry.sequence;
                ids.push(Event::from_json(body).unwrap().id.to_string());
            }
        }
    }

    /// Checks the queues. A lost message, or an ended change that stays open, prevents the run from
    /// settling.
    async fn check_changes(&self) -> Result<(), ServiceError> {
        self.cluster.fresh().await?;
        let catalog = self.cluster.catalog();
        let cursor = SubscriptionName::new(CHANGED, FROM_EVENTS);
        let status = self.service.jobs().cursor(CLIENT, cursor).await?;
        let is_closing =
            |change: &RoutingChange| change.is_open && change.running_trial().is_none();
        if status.cursor.lag(status.last) > 0
            || catalog.changes.iter().any(|change| is_closing(change))
        {
            return Ok(());
        }

        let mut queues_by_event = BTreeMap::<String, Vec<&str>>::new();
        for queue in QUEUES {
            for id in self.event_ids(&catalog.queues[queue]).await? {
                queues_by_event.entry(id).or_default().push(queue);
            }
        }

        let mut changed = self.scene.changed.borrow_mut();
        let mut incomplete = changed.acknowledged.clone();
        for (id, queues) in queues_by_event {
            match queues[..] {
                [_] => {}
                [first, second] if first == second => drop(incomplete.remove(&id)),
                _ => self
                    .scene
                    .report_wrong(format!("a mixture: event {id} is in {queues:?}")),
            }
        }
        changed.is_open &= !incomplete.is_empty();
        let total = changed.acknowledged.len();
        self.scene.log(format!(
            "{CHANGED}: of {total} events, {incomplete:?} are incomplete"
        ));
        Ok(())
    }
}
