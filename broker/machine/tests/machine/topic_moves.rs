//! A topic that moves, and is changed at any stage, ends like one that stays.

use millrace_model::catalog::Movable;
use millrace_model::log::command::{
    CatalogCommand, EventOptions, Expect, OutboxTarget, Park, Publish, RemoteTargets, Routed,
    TopicMovePart, TopicStage,
};
use millrace_model::log::query::EventsWanted;
use millrace_model::rollout::deployment::DeploymentDetails;
use millrace_model::{
    Command, FormatVersion, GroupId, Name, Origin, Outcome, Proposal, Query, QueryResponse,
    QueueConfig, Refusal, TopicConfig, TopicId,
};
use proptest::collection::vec;
use proptest::prelude::*;
use serde_json::json;

use crate::move_groups::Groups;
use crate::words::{self, Line};

#[derive(Clone, Copy, Debug)]
enum Step {
    Publish,
    /// Creates or deletes a subscription. The first one starts at the oldest event.
    Toggle(u8),
    Recreate,
    Move(u32),
    /// Sends the next part, or the last one again.
    Copy(bool),
    Adopt(u32),
    Reopen(u32),
}

fn name(text: &str) -> Name {
    Name::new(text).unwrap()
}

struct Run {
    all: Groups,
    last: Option<(GroupId, Proposal)>,
}

impl Run {
    fn new() -> Self {
        let mut run = Self {
            all: Groups::new(3),
            last: None,
        };
        run.all.change(CatalogCommand::PutQueue {
            name: name("q"),
            config: QueueConfig::default(),
            group: GroupId(1),
            among: vec![],
            expect: Expect::Any,
        });
        run.step(Step::Recreate);
        run
    }

    fn step(&mut self, step: Step) {
        let (topic, expect, cause) = (name("t"), Expect::Any, DeploymentDetails::default());
        let command = match step {
            Step::Publish => unreachable!("both runs publish together"),
            Step::Copy(again) => return self.copy(again),
            Step::Adopt(group) => return self.all.adopt(group),
            Step::Reopen(group) => {
                return self.all.groups.get_mut(&GroupId(group)).unwrap().reopen();
            }
            Step::Move(to) => CatalogCommand::Move {
                resources: vec![Movable::Topic(topic)],
                to: GroupId(to),
            },
            Step::Recreate => {
                self.all.change(CatalogCommand::DeleteTopic {
                    name: name("t"),
                    cascade: true,
                    expect,
                });
                CatalogCommand::PutTopic {
                    name: topic,
                    config: TopicConfig::default(),
                    cause,
                    among: vec![],
                    expect,
                }
            }
            Step::Toggle(number) => {
                let name = name(&number.to_string());
                let start = (number == 0).then(|| json!({"sequence": 1}));
                let config = json!({"to": {"queue": "q"}, "run": "from_events", "start": start});
                if self.all.catalog().topics["t"]
                    .subscriptions
                    .contains_key(&name)
                {
                    CatalogCommand::DeleteSubscription {
                        topic,
                        name,
                        expect,
                    }
                } else {
                    CatalogCommand::PutSubscription {
                        topic,
                        name,
                        config: serde_json::from_value(config).unwrap(),
                        cause,
                        expect,
                    }
                }
            }
        };
        self.all.change(command);
    }

    fn apply(&mut self, group: GroupId, proposal: Proposal) -> Outcome {
        self.all
            .groups
            .get_mut(&group)
            .unwrap()
            .apply(self.all.at, &[proposal])
            .outcomes
            .remove(0)
    }

    fn line(&mut self, group: GroupId, line: &str) {
        let proposal = words::data(&Line::parse(line), self.all.catalog().revision);
        self.apply(group, proposal.unwrap());
    }

    /// Publishes an event that every subscription parks.
    fn publish(&mut self, text: &str) -> Outcome {
        let catalog = self.all.catalog();
        let route = &catalog.topics["t"];
        let parked = route
            .subscriptions
            .values()
            .map(|it| Park::new(it.id, 0, "code".into(), text.into(), None))
            .collect();
        let event = Routed {
            is_tried: false,
            payloads: 1,
            deliveries: vec![],
            parked,
            options: EventOptions::default(),
            id_crc: [0; 4],
            decisions: vec![],
        };
        let publish = Publish {
            topic: route.topic.id,
            revision: catalog.revision,
            since: route.since,
            elsewhere: RemoteTargets::default(),
            deduplication: None,
            events: vec![event],
        };
        self.apply(
            route.topic.group,
            Proposal {
                command: publish.into(),
                payloads: vec![text.to_owned().into()],
            },
        )
    }

    fn copy(&mut self, again: bool) {
        if again && let Some((to, part)) = self.last.clone() {
            self.apply(to, part);
            return;
        }
        let topic = self.all.catalog().topics["t"].topic.clone();
        let Some(moving) = topic.moving else { return };
        let (revision, min_revision) = (moving.revision, self.all.catalog().revision);
        if !moving.handover_started {
            self.all.change(CatalogCommand::Leave { revision });
            return;
        }
        let probe = TopicMovePart {
            topic: topic.id,
            revision,
            min_revision,
            stage: TopicStage::Done,
            next: TopicStage::Done,
            rows: vec![],
        };
        let Outcome::TopicTaken(stage) =
            self.apply(moving.to, Proposal::bare(Command::TopicMovePart(probe)))
        else {
            return;
        };
        if stage == TopicStage::Done {
            self.all.change(CatalogCommand::EndMove { revision });
        }
        let source = &self.all.groups[&moving.from];
        if let Some((part, places)) = source
            .machine
            .topic_part(topic.id, revision, stage)
            .unwrap()
        {
            let part = Proposal {
                command: Command::TopicMovePart(part),
                payloads: places.iter().map(|it| source.text(*it).into()).collect(),
            };
            self.last = Some((moving.to, part.clone()));
            self.apply(moving.to, part);
            self.all.tick();
        }
    }

    fn finish_move(&mut self) {
        for _ in 0..12 {
            (1..=3).for_each(|it| self.all.adopt(it));
            self.all.tick();
            self.copy(false);
        }
    }

    /// Completes the move, and returns the topic's stored state.
    fn end(mut self) -> Vec<String> {
        self.finish_move();
        let route = self.all.catalog().topics["t"].clone();
        let home = self.all.groups.remove(&route.topic.group).unwrap();
        assert!(
            self.all
                .groups
                .values()
                .all(|it| it.machine.tables().references().is_empty())
        );
        let mut queries = vec![Query::Events {
            topic: route.topic.id,
            wanted: EventsWanted::From(0),
            limit: 1_000,
        }];
        for it in route.subscriptions.values() {
            queries.extend([
                Query::Cursor(it.id),
                Query::Parked {
                    subscription: it.id,
                    after: None,
                    limit: 1_000,
                },
            ]);
        }
        let line = |sequence, payload| format!("{sequence} {}", home.text(payload));
        queries
            .iter()
            .flat_map(|query| match home.machine.query(query).unwrap() {
                QueryResponse::Events(page) => page
                    .events
                    .iter()
                    .map(|it| line(it.sequence, it.payload))
                    .collect(),
                QueryResponse::Parked(events) => events
                    .iter()
                    .map(|it| line(it.sequence, it.payload))
                    .collect(),
                QueryResponse::Cursor(cursor, last) => vec![format!("{cursor:?} {last}")],
                other => panic!("{other:?}"),
            })
            .collect()
    }
}

#[test]
fn a_topic_takes_its_delays_and_the_origins_of_its_parked_events_along() {
    let mut run = Run::new();
    run.all.change(CatalogCommand::RaiseVersion {
        to: FormatVersion(7),
    });
    run.step(Step::Toggle(1));
    run.step(Step::Adopt(1));
    run.line(GroupId(1), "publish t1 one: two+500:s1");

    run.step(Step::Move(2));
    run.finish_move();
    run.line(GroupId(2), "redrive-parked s1 1:q1 away=q1@1");

    let topic = TopicId(1);
    let machine = &run.all.groups[&GroupId(2)].machine;
    let delays = machine.query(&Query::Delays {
        topic,
        from: 1,
        limit: 9,
    });
    assert_eq!(
        delays.unwrap(),
        QueryResponse::Delays(vec![(1, None), (2, Some(500))])
    );

    let batch = machine.next_outbox_batch(GroupId(1), 0).unwrap().unwrap();
    let OutboxTarget::Repaired { marks, .. } = batch.deliver.items[0].to else {
        panic!("{batch:?}");
    };
    assert_eq!(marks.origin, Some(Origin { topic, sequence: 2 }));
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        20 => Just(Step::Publish),
        6 => (0..3_u8).prop_map(Step::Toggle),
        1 => Just(Step::Recreate),
        10 => (1..=3_u32).prop_map(Step::Move),
        35 => prop::bool::weighted(0.2).prop_map(Step::Copy),
        40 => (1..=3_u32).prop_map(Step::Adopt),
        3 => (1..=3_u32).prop_map(Step::Reopen),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]
    #[test]
    fn a_topic_that_moves_ends_like_one_that_stays(steps in vec(step(), 1..300)) {
        let (mut moving, mut staying) = (Run::new(), Run::new());
        for (number, step) in steps.into_iter().enumerate() {
            match step {
                Step::Publish => match moving.publish(&number.to_string()) {
                    Outcome::Refused(Refusal::TopicMoving | Refusal::StalePlan(_)) => {}
                    accepted => assert_eq!(accepted, staying.publish(&number.to_string())),
                },
                Step::Toggle(_) | Step::Recreate => {
                    moving.step(step);
                    staying.step(step);
                    staying.all.adopt(1);
                }
                _ => moving.step(step),
            }
        }
        (1..=3).for_each(|group| moving.all.adopt(group));
        crate::salvage::check_cuts(&moving.all);
        assert_eq!(moving.end(), staying.end());
    }
}
