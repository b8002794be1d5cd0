//! An outbound link, whose topic moves and has expiring events. Its target is a model that refuses
//! events, loses responses and is restored once.
//!
//! Each acknowledged event must reach the target once and in order, or be a dead letter, or count
//! as lost within the range that the link names for a replay.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use http::{Request, Response};
use http_body_util::{BodyExt as _, Full};
use millrace_link::{ResponseBody, Transport};
use millrace_model::catalog::{Link, Movable, Queue, Subscription, Topic};
use millrace_model::config::link::{
    BatchHead, BatchReceipt, BatchRefusal, ClusterTag, Mark, StoredLinkState,
};
use millrace_model::log::command::Delivery;
use millrace_model::messaging::decision::Verdict;
use millrace_model::{
    BoxFuture, Event, Plan, PlanRequest, QueueConfig, QueueKind, ReplicatedLog as _, Timestamp,
    TopicConfig,
};
use millrace_service::{
    CursorStatus, Incoming, NamedResource, Options, Precondition, ServiceError, SubscriptionName,
};
use millrace_store::simulation;
use serde_json::{Value, json};

use crate::client::{CLIENT, Client, below, name, pause, percent};
use crate::planted_faults::Plant;
use crate::scene::{Phase, SimulationState, scene};
use crate::service::{decision, delivery};

pub(crate) const LINKED: &str = "linked";
const REFUSED: &str = "unlinked";
const BUFFER: &str = "link.out";

/// The simulation's record of the link.
#[derive(Default)]
pub(crate) struct Linked {
    /// Whether this run has a link that is not checked yet.
    pub(crate) is_open: bool,
    is_created: bool,
    published: u64,
    /// The sequence of each acknowledged event, by its number.
    acknowledged: BTreeMap<u64, u64>,
    target: Stored,
    /// The target's backup, with its time.
    backup: Option<(Stored, u64)>,
    is_restored: bool,
}

#[derive(Clone, Default)]
struct Stored {
    marks: BTreeMap<u64, Mark>,
    numbers: Vec<u64>,
}

fn is_invalid(number: u64) -> bool {
    number.is_multiple_of(17)
}

/// The plans of the topic's events: none at a publish, and the buffer for the link's cursor.
pub(crate) fn plan(request: &PlanRequest, cursor: Option<&Subscription>) -> Vec<Plan> {
    let plan = |event: &Event| Plan {
        deliveries: Vec::from_iter(cursor.map(|_| Delivery {
            marks: QueueKind::Standard.marks(event, ""),
            ..delivery(request, BUFFER, 0)
        })),
        decisions: Vec::from_iter(cursor.map(|it| decision(it, Verdict::Delivered, 1))),
        since: request.route.since,
        ..Plan::default()
    };
    request.events.iter().map(plan).collect()
}

pub(crate) struct Target;

impl Transport for Target {
    fn exchange(
        &self,
        request: Request<Full<Bytes>>,
    ) -> BoxFuture<'_, Result<Response<ResponseBody>, String>> {
        Box::pin(async {
            let body = request.into_body().collect().await.unwrap().to_bytes();
            let receipt = accept(&scene(), serde_json::from_slice(&body).unwrap());
            pause(40).await;
            if scene().phase.get() == Phase::Load && percent(3) {
                return Err("the response is lost".to_owned());
            }
            let body = Full::from(json!(receipt).to_string());
            Ok(Response::new(body.map_err(|it| match it {}).boxed_unsync()))
        })
    }
}

fn accept(scene: &SimulationState, mut batch: Value) -> BatchReceipt {
    let head: BatchHead = serde_json::from_value(batch["head"].take()).unwrap();
    let (mut guard, is_load) = (scene.linked.borrow_mut(), scene.phase.get() == Phase::Load);
    let linked = &mut *guard;

    if is_load && !linked.is_restored && percent(3) {
        match &linked.backup {
            None => linked.backup = Some((linked.target.clone(), simulation::time_of_day_ms(1))),
            Some((stored, _)) => (linked.target, linked.is_restored) = (stored.clone(), true),
        }
    }

    let (mark, mut refusal) = (linked.target.marks.entry(head.stream).or_default(), None);
    let events = batch["events"]
        .as_array()
        .filter(|_| mark.position == head.after);
    for (sequence, event) in head.sequences.iter().zip(events.into_iter().flatten()) {
        let number = event["id"].as_str().unwrap().parse().unwrap();
        if is_invalid(number) || (is_load && percent(1)) {
            refusal = Some(BatchRefusal {
                sequence: *sequence,
                code: "refused".to_owned(),
                detail: String::new(),
                permanent: is_invalid(number),
            });
            break;
        }
        (mark.position, mark.count) = (*sequence, mark.count + 1);
        mark.time = mark.time.max(head.time);
        let numbers = &mut linked.target.numbers;
        if scene.is_planted(Plant::Crossed) {
            numbers.insert(0, number);
        } else if !scene.is_planted(Plant::Link) {
            numbers.push(number);
        }
    }

    let backup = linked.backup.as_ref().filter(|_| linked.is_restored);
    BatchReceipt {
        cluster: ClusterTag(1 + u64::from(linked.is_restored)),
        position: mark.position,
        count: mark.count,
        time: mark.time,
        refusal,
        created_at: Some(1),
        backup_at: backup.map(|(_, at)| *at),
    }
}

impl Client {
    pub(crate) async fn use_link(self) {
        while self.scene.linked.borrow().is_open {
            pause(300).await;
            let is_created = self.scene.linked.borrow().is_created;
            // Any failure is repeated in the next round.
            let done = match self.phase() {
                Phase::Setup | Phase::Done => Ok(()),
                _ if !is_created => self.create_link().await,
                Phase::Load if percent(4) => self.move_linked().await,
                Phase::Load => self.publish_linked().await,
                Phase::Drain => self.check_link().await,
            };
            if let Err(error) = done {
                self.scene.log(format!("{LINKED}: {error}"));
            }
        }
    }

    pub(crate) async fn put<R: NamedResource>(
        &self,
        own: &str,
        config: R::Config,
    ) -> Result<(), ServiceError> {
        let (catalog, any) = (self.service.catalog(), Precondition::default());
        catalog
            .put::<R>(CLIENT, name(own), config, &any)
            .await
            .map(drop)
    }

    async fn create_link(&self) -> Result<(), ServiceError> {
        self.put::<Topic>(LINKED, TopicConfig::default()).await?;
        self.put::<Queue>(REFUSED, QueueConfig::default()).await?;
        let config = json!({"direction": "outbound", "local": {"topic": LINKED},
            "remote": {"urls": ["http://target"], "topic": LINKED}, "dead_letter": REFUSED});
        self.put::<Link>("out", serde_json::from_value(config).unwrap())
            .await?;
        self.scene.linked.borrow_mut().is_created = true;
        Ok(())
    }

    async fn move_linked(&self) -> Result<(), ServiceError> {
        let (topic, to) = (Movable::Topic(name(LINKED)), self.any_group());
        self.service
            .catalog()
            .move_resource(CLIENT, topic, to)
            .await?;
        self.scene.log(format!("{LINKED} to group {to}"));
        Ok(())
    }

    async fn publish_linked(&self) -> Result<(), ServiceError> {
        let count = 1 + below(4);
        self.scene.linked.borrow_mut().published += count;
        let end = self.scene.linked.borrow().published + 1;
        let event = |number: u64| {
            let mut event = json!({"specversion": "1.0", "id": number.to_string(),
                "source": "/", "type": "t"});
            if percent(30) {
                event["expirytime"] = self.service.context().clock().now().to_string().into();
            }
            Ok(Incoming::new(
                Event::from_json(event.to_string().into()).unwrap(),
            ))
        };

        let (messaging, events) = (self.service.messaging(), (end - count..end).map(event));
        let topic = messaging.topic_for_events(CLIENT, LINKED).await?;
        let mut permit = self
            .service
            .context()
            .admit(millrace_model::Account::DEFAULT)?;
        let published = messaging.publish(
            &topic,
            events.collect(),
            Options::default(),
            false,
            &mut permit,
        );

        for (number, (_, event)) in (end - count..).zip(published.await?.events()) {
            if let Ok(accepted) = &event.result {
                let mut linked = self.scene.linked.borrow_mut();
                linked.acknowledged.insert(number, accepted.sequence);
            }
        }
        Ok(())
    }

    /// Checks the invariants once the link is idle and has seen the target's current state.
    async fn check_link(&self) -> Result<(), ServiceError> {
        self.cluster.fresh().await?;
        let (messaging, catalog) = (self.service.messaging(), self.cluster.catalog());
        let acknowledged = self.scene.linked.borrow().acknowledged.clone();
        let CursorStatus { cursor, last } = self
            .service
            .jobs()
            .cursor(CLIENT, SubscriptionName::new(LINKED, BUFFER))
            .await?;
        let [buffer, refused] = [BUFFER, REFUSED].map(|it| Arc::clone(&catalog.queues[it]));
        let (lag, first) = (
            cursor.lag(last),
            messaging.read_buffer(&buffer, 0, 1).await?.pop(),
        );
        let record = messaging.link_progress(&buffer).await?;
        self.scene.log(format!("{LINKED}: lag {lag}, {record:?}"));
        if lag > 0 || first.is_some() || catalog.topics[LINKED].topic.moving.is_some() {
            return Ok(());
        }

        let letters = messaging.read_buffer(&refused, 0, 1_000).await?.into_iter();
        let letters = letters.map(|(_, it)| Event::from_json(it).unwrap().id.parse().unwrap());
        let first = messaging
            .first_after(&catalog.links["out"], Timestamp(0))
            .await?;

        let mut linked = self.scene.linked.borrow_mut();
        if record.progress.target == 1 + u64::from(linked.is_restored) {
            linked.is_open = false;
            let violation = violation(&linked, &acknowledged, letters.collect(), record, first);
            violation
                .into_iter()
                .for_each(|it| self.scene.report_wrong(it));
        }
        Ok(())
    }
}

fn violation(
    linked: &Linked,
    acknowledged: &BTreeMap<u64, u64>,
    letters: Vec<u64>,
    StoredLinkState { progress, tally }: StoredLinkState,
    first_retained: u64,
) -> Option<String> {
    let arrived = &linked.target.numbers;
    let found = BTreeSet::from_iter(arrived.iter().chain(&letters));
    let sequences = Vec::from_iter(arrived.iter().filter_map(|it| acknowledged.get(it)));
    if !sequences.is_sorted() {
        return Some(format!("a link has reordered events: {sequences:?}"));
    }
    if found.len() != arrived.len() + letters.len() || !letters.iter().copied().all(is_invalid) {
        return Some(format!(
            "a link has repeated events: {arrived:?}, {letters:?}"
        ));
    }

    let missing = acknowledged.iter().filter(|(it, _)| !found.contains(it));
    let missing = Vec::from_iter(missing.map(|(_, sequence)| *sequence));
    // An event whose publish had no response may be among the lost ones.
    let unknown = linked.published - acknowledged.len() as u64;
    let is_counted =
        (missing.len() as u64..=missing.len() as u64 + unknown).contains(&progress.lost);
    let range = tally.missing_from..=tally.missing_to;
    // On a full disk, the topic drops events, which no replay can send.
    let is_named = |it: &u64| range.contains(it) || *it < first_retained;
    (!is_counted || !missing.iter().all(is_named)).then(|| {
        format!(
            "a link has lost {missing:?}, and says {}: {tally:?}, retained from {first_retained}",
            progress.lost
        )
    })
}
