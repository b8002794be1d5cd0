//! Erases the events of some people during the faults, while their topic and its queues move, and
//! a subscription replays them. One queue gets edited copies, which do not name the person.
//!
//! An event that was acknowledged before a finished erasure began must never be seen again. The
//! events of all other people must stay in the topic and reach both queues.
//!
//! On a full disk, the topic drops its oldest events. The subscription then cannot copy them, and
//! an erasure cannot find their edited copies.

use std::collections::{BTreeMap, BTreeSet};

use millrace_model::catalog::{Movable, Queue, Topic};
use millrace_model::jobs::cursor::Start;
use millrace_model::log::command::{CatalogCommand, Expect};
use millrace_model::messaging::decision::Verdict;
use millrace_model::messaging::erasure::ErasureRequest;
use millrace_model::rollout::deployment::DeploymentDetails;
use millrace_model::router::PlanScope;
use millrace_model::{
    Account, Command, Event, GroupId, Plan, PlanRequest, Proposal, QueueConfig, ReplicatedLog as _,
    TopicConfig,
};
use millrace_service::{
    EventSelection, Incoming, Options, ReplayRequest, ServiceError, SubscriptionName,
};
use serde_json::json;

use crate::client::{CLIENT, Client, below, name, pause, percent};
use crate::planted_faults::Plant;
use crate::scene::Phase;
use crate::service::{decision, delivery};

pub(crate) const PEOPLE: &str = "people";

/// The queues, each with a subscription of the same name.
const WHOLE: &str = "whole";
const EDITED: &str = "edited";

/// People are numbered from 0. Only the odd ones are ever erased.
const PEOPLE_COUNT: u64 = 8;

/// The simulation's record of the people's events.
#[derive(Default)]
pub(crate) struct People {
    /// Whether this run has erasures that are not checked yet.
    pub(crate) is_open: bool,
    is_created: bool,
    published: u64,
    /// The ids of each person's acknowledged events.
    acknowledged: BTreeMap<u64, BTreeSet<String>>,
    /// The sequence of each of these events in the topic.
    sequences: BTreeMap<String, u64>,
    /// The people whose erasure has begun and not finished.
    unfinished: BTreeSet<u64>,
    /// The ids of the events that finished erasures cover.
    pub(crate) erased: BTreeSet<String>,
    /// Those that the topic retained until the end of such an erasure.
    traced: BTreeSet<String>,
}

/// Plans a whole copy at the publish, and an edited one for the cursor.
pub(crate) fn plan(request: &PlanRequest) -> Vec<Plan> {
    let is_cursor = matches!(request.scope, PlanScope::Follow(_) | PlanScope::Repeat(_));
    let queue = if is_cursor { EDITED } else { WHOLE };
    let subscription = &request.route.subscriptions[queue];

    let plan = |event: &Event| {
        let mut plan = Plan {
            deliveries: vec![delivery(request, queue, u32::from(is_cursor))],
            decisions: vec![decision(subscription, Verdict::Delivered, 1)],
            since: request.route.since,
            ..Plan::default()
        };
        if is_cursor {
            let copy = json!({"specversion": "1.0", "id": event.id, "source": "/", "type": "copy"});
            plan.bodies.push(copy.to_string().into());
        }
        plan
    };
    request.events.iter().map(plan).collect()
}

impl Client {
    pub(crate) async fn use_people(self) {
        while self.scene.people.borrow().is_open {
            pause(300).await;
            let is_created = self.scene.people.borrow().is_created;
            let unfinished = self.scene.people.borrow().unfinished.first().copied();

            // Any failure is repeated in the next round.
            let result = match (self.phase(), unfinished) {
                (Phase::Setup | Phase::Done, _) => Ok(()),
                _ if !is_created => self.create_people().await,
                (Phase::Load, _) if percent(3) => self.move_people().await,
                (Phase::Load, _) if percent(4) => self.replay_people().await,
                (Phase::Load, _) if percent(5) => self.erase(1 + 2 * below(PEOPLE_COUNT / 2)).await,
                (Phase::Load, _) => self.publish_person(below(PEOPLE_COUNT)).await,
                (Phase::Drain, Some(person)) => self.erase(person).await,
                (Phase::Drain, None) => self.check_people().await,
            };
            if let Err(error) = result {
                self.scene.log(format!("{PEOPLE}: {error}"));
            }
        }
    }

    async fn create_people(&self) -> Result<(), ServiceError> {
        // This fails until the cluster's format has erasures.
        let probe = ErasureRequest {
            dry_run: true,
            topics: BTreeSet::new(),
            ..selection_of(1)
        };
        self.service.messaging().erase(CLIENT, probe).await?;

        self.put::<Topic>(PEOPLE, TopicConfig::default()).await?;
        for (queue, run) in [(WHOLE, "at_publish"), (EDITED, "from_events")] {
            self.put::<Queue>(queue, QueueConfig::default()).await?;
            let config = serde_json::from_value(json!({"to": {"queue": queue}, "run": run}));
            let put = CatalogCommand::PutSubscription {
                topic: name(PEOPLE),
                name: name(queue),
                config: config.unwrap(),
                cause: DeploymentDetails::default(),
                expect: Expect::Any,
            };
            let proposal = Proposal::bare(Command::from(put));
            self.cluster.commit(GroupId::CATALOG, proposal).await?;
        }

        self.cluster.fresh().await?;
        let subscriptions = self.cluster.catalog().topics[PEOPLE].subscriptions.len();
        self.scene.people.borrow_mut().is_created |= subscriptions == 2;
        Ok(())
    }

    async fn move_people(&self) -> Result<(), ServiceError> {
        let resource = match below(3) {
            0 => Movable::Topic(name(PEOPLE)),
            1 => Movable::Queue(name(WHOLE)),
            _ => Movable::Queue(name(EDITED)),
        };
        let catalog = self.service.catalog();
        let moving = catalog.move_resource(CLIENT, resource, self.any_group());
        moving.await.map(drop)
    }

    async fn replay_people(&self) -> Result<(), ServiceError> {
        let request = ReplayRequest {
            from: Start {
                sequence: Some(1),
                time: None,
            },
            to: None,
            has_new_ids: false,
        };
        let subscription = SubscriptionName::new(PEOPLE, EDITED);
        let jobs = self.service.jobs();
        let replay = jobs.replay(CLIENT, subscription, request, None);
        replay.await.map(drop)
    }

    async fn publish_person(&self, person: u64) -> Result<(), ServiceError> {
        // Otherwise the topic's group might not have the subscriptions yet.
        self.cluster.fresh().await?;
        self.scene.people.borrow_mut().published += 1;
        let id = self.scene.people.borrow().published.to_string();
        let event = json!({"specversion": "1.0", "id": id, "source": "/", "type": "t",
            "subject": format!("person-{person}")});
        let event = Incoming::new(Event::from_json(event.to_string().into()).unwrap());

        let messaging = self.service.messaging();
        let topic = messaging.topic_for_events(CLIENT, PEOPLE).await?;
        let mut permit = self.service.context().admit(Account::DEFAULT)?;
        let options = Options::default();
        let publish = messaging.publish(&topic, vec![Ok(event)], options, false, &mut permit);
        let published = publish.await?;

        let (_, event) = published.events().next().unwrap();
        if let Ok(accepted) = &event.result {
            let mut people = self.scene.people.borrow_mut();
            people.sequences.insert(id.clone(), accepted.sequence);
            people.acknowledged.entry(person).or_default().insert(id);
        }
        Ok(())
    }

    /// Runs all steps of an erasure, and then searches for what it covers.
    async fn erase(&self, person: u64) -> Result<(), ServiceError> {
        let covered = {
            let mut people = self.scene.people.borrow_mut();
            people.unfinished.insert(person);
            people.acknowledged.entry(person).or_default().clone()
        };

        let mut request = selection_of(person);
        request.dry_run = self.scene.plant.get() == Some(Plant::Unerased);
        loop {
            let messaging = self.service.messaging();
            let step = messaging.erase(CLIENT, request.clone()).await?;
            if !step.left.is_empty() {
                self.scene.log(format!("{PEOPLE}: left {:?}", step.left));
                return Ok(());
            }
            request.after = step.next;
            if request.after.is_none() {
                break;
            }
        }

        let dropped = self.dropped_ids().await?;
        self.scene.log(format!("{PEOPLE}: erased {covered:?}"));
        self.scene
            .people
            .borrow_mut()
            .traced
            .extend(&covered - &dropped);
        self.scene.people.borrow_mut().erased.extend(covered);
        self.scene.people.borrow_mut().unfinished.remove(&person);
        self.search_people().await.map(drop)
    }

    /// Returns the ids in the topic and in each queue, and reports the erased ones among them.
    async fn search_people(&self) -> Result<Vec<(&'static str, BTreeSet<String>)>, ServiceError> {
        let erased = self.scene.people.borrow().erased.clone();
        let traced = self.scene.people.borrow().traced.clone();
        self.cluster.fresh().await?;
        let catalog = self.cluster.catalog();

        let mut places = vec![(PEOPLE, self.retained_ids().await?)];
        for queue in [WHOLE, EDITED] {
            let ids = self.event_ids(&catalog.queues[queue]).await?;
            places.push((queue, ids.into_iter().collect()));
        }

        for (place, ids) in &places {
            let forbidden = if *place == EDITED { &traced } else { &erased };
            for id in ids.intersection(forbidden) {
                let wrong = format!("an erased event is back: {id} in {place}");
                self.scene.report_wrong(wrong);
            }
        }
        Ok(places)
    }

    /// Returns the ids of acknowledged events older than the first one that the topic lists. This
    /// can include erased events. The set is empty unless the disks have run out.
    async fn dropped_ids(&self) -> Result<BTreeSet<String>, ServiceError> {
        if !self.scene.has_run_out.get() {
            return Ok(BTreeSet::new());
        }

        let messaging = self.service.messaging();
        let oldest = messaging.topic_events(CLIENT, PEOPLE, EventSelection::From(1), 1);
        let oldest = oldest.await?.items.pop();
        let first = oldest.map_or(u64::MAX, |(event, _)| event.sequence);

        let mut dropped = self.scene.people.borrow().sequences.clone();
        dropped.retain(|_, sequence| *sequence < first);
        Ok(dropped.into_keys().collect())
    }

    async fn retained_ids(&self) -> Result<BTreeSet<String>, ServiceError> {
        let messaging = self.service.messaging();
        let mut ids = BTreeSet::new();
        let mut from = 1;
        loop {
            let page = messaging.topic_events(CLIENT, PEOPLE, EventSelection::From(from), 1_000);
            let page = page.await?;
            for (_, stored) in page.items {
                ids.insert(Event::from_stored(stored).unwrap().id);
            }
            match page.next {
                Some(last) => from = last + 1,
                None => return Ok(ids),
            }
        }
    }

    /// Checks all places once the cursor has caught up. A lost event keeps the run from settling.
    async fn check_people(&self) -> Result<(), ServiceError> {
        let cursor = SubscriptionName::new(PEOPLE, EDITED);
        let status = self.service.jobs().cursor(CLIENT, cursor).await?;
        if status.cursor.lag(status.last) > 0 {
            return Ok(());
        }
        let places = self.search_people().await?;
        let dropped = self.dropped_ids().await?;

        let mut people = self.scene.people.borrow_mut();
        let bystanders = people.acknowledged.iter();
        let bystanders = bystanders.filter(|(person, _)| person.is_multiple_of(2));
        let mut missing = Vec::new();
        for id in bystanders.flat_map(|(_, ids)| ids) {
            let is_due = |place: &str| place == WHOLE || !dropped.contains(id);
            let lacking = places
                .iter()
                .filter(|(place, ids)| is_due(place) && !ids.contains(id));
            missing.extend(lacking.map(|(place, _)| format!("{id} in {place}")));
        }

        people.is_open &= !missing.is_empty() || !people.unfinished.is_empty();
        self.scene.log(format!("{PEOPLE}: missing {missing:?}"));
        Ok(())
    }
}

fn selection_of(person: u64) -> ErasureRequest {
    let filter = json!({"match": {"subject": [format!("person-{person}")]}});
    ErasureRequest {
        filter: Some(serde_json::from_value(filter).unwrap()),
        topics: [name(PEOPLE)].into(),
        allow_broad: true,
        ..ErasureRequest::default()
    }
}
