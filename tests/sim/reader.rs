//! Reads and checks the topic's retained events.

use bytes::Bytes;
use millrace_model::log::query::RetainedEventRef;
use millrace_model::{Query, QueryResponse, Refusal, ReplicatedLog as _};
use millrace_service::{EventSelection, ServiceError};

use crate::client::{CLIENT, Client, name, pause};
use crate::planted_faults::Plant;
use crate::publisher::flipped;
use crate::received::id;
use crate::resources::TOPIC;
use crate::scene::Phase;

impl Client {
    pub(crate) async fn read_topic(self) {
        while self.phase() != Phase::Done {
            pause(2_000).await;
            if self.catalog().is_none() {
                continue;
            }
            let read =
                self.service
                    .messaging()
                    .topic_events(CLIENT, TOPIC, EventSelection::From(0), 50);
            match read.await {
                Ok(listed) => {
                    let events = listed.items.iter().map(|(event, _)| event.sequence);
                    let events: Vec<u64> = events.collect();
                    self.check_kept(listed.items);
                    self.check_decisions(events).await;
                }
                Err(ServiceError::Unavailable(_) | ServiceError::Refused(Refusal::TopicMoving)) => {
                }
                Err(denied) => {
                    let what = format!("the events of {TOPIC} are not shown: {denied}");
                    self.scene.report_wrong(what);
                }
            }
        }
    }

    /// Checks that each event was handled by the subscription version that was active at the time.
    async fn check_decisions(&self, events: Vec<u64>) {
        let catalog = self.cluster.catalog();
        let route = &catalog.topics[&name(TOPIC)];
        let topic = route.topic.id;
        for sequence in events {
            let query = Query::Decisions { topic, sequence };
            let Ok(answer) = self.cluster.query(route.topic.group, query).await else {
                return;
            };
            if answer == QueryResponse::Refused(Refusal::TopicMoving) {
                return;
            }
            let QueryResponse::Decisions(all) = answer else {
                return self
                    .scene
                    .report_wrong("a question has the answer of another one");
            };

            // Decisions that are newer than this node's catalog cannot be checked.
            let all = all.into_iter().flatten();
            for decisions in all.filter(|it| it.revision <= catalog.revision) {
                let revision = decisions.revision;
                let known = catalog.subscriptions_at(topic, Some(route), revision);
                let version = known.values().next().map(|it| it.settings.version.0);
                let marks = decisions
                    .decisions
                    .iter()
                    .map(|made| Some(u64::from(made.fuel)));
                for mark in marks.filter(|mark| *mark != version) {
                    self.scene.report_wrong(format!(
                        "event {sequence} was handled by version {mark:?} at revision {revision}, \
                         where {version:?} was in force"
                    ));
                }
            }
        }
    }

    /// Checks that the retained events are in order, without gaps, and unchanged.
    fn check_kept(&self, kept: Vec<(RetainedEventRef, Bytes)>) {
        let first = kept.first().map_or(0, |(event, _)| event.sequence);
        for (sequence, (event, mut stored)) in (first..).zip(kept) {
            if self.scene.is_planted(Plant::Kept) {
                stored = flipped(&stored);
            }
            self.scene.check_number(TOPIC, event.sequence, &id(&stored));
            let published = self.scene.published.borrow();
            let published = published.get(&id(&stored));
            let is_same = published.is_some_and(|published| published.stored == stored);
            if event.sequence != sequence || !is_same {
                let id = id(&stored);
                let what = format!("{TOPIC} keeps something else than {id} as {sequence}");
                self.scene.report_wrong(what);
            }
        }
        let node = self.node;
        self.scene
            .log(format!("node {node}: {TOPIC} keeps events from {first} on"));
    }
}
