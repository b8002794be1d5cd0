//! Runs one golden script.

use millrace_model::log::command::Adopt;
use millrace_model::log::query::{EventsWanted, States};
use millrace_model::messaging::exit::{ExitFilter, ExitPosition};
use millrace_model::messaging::state::StateSelection;
use millrace_model::messaging::timer::TimerSelection;
use millrace_model::{
    Command, GroupId, KeyScope, Proposal, Query, QueueId, Revision, SubscriptionId, Timestamp,
    TopicId,
};

use crate::words::{self, Line};
use crate::world::World;
use crate::{plans, show};

struct Script {
    world: World,
    /// Commands of the batch that is being written, if one is.
    batch: Option<Vec<Proposal>>,
}

/// Runs `text`, and returns it with its actual effects. Each effect follows its command, after `=
/// `. Comments and empty lines stay.
pub(crate) fn run(text: &str) -> String {
    let mut script = Script {
        world: World::new(),
        batch: None,
    };
    let mut out = String::new();
    for line in text.lines().filter(|line| !line.starts_with("= ")) {
        out += line;
        out += "\n";
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        for effect in script.step(&Line::parse(line)) {
            out += &format!("= {effect}\n");
        }
    }
    out
}

impl Script {
    fn step(&mut self, line: &Line<'_>) -> Vec<String> {
        let world = &mut self.world;
        if let Some(proposal) = words::catalog(line) {
            let applied = world.meta.apply(world.at, &[proposal]);
            return show::applied(&world.meta, &applied);
        }
        let proposal = match line.verb {
            "correct" => Some(words::correct(
                line,
                &world.data,
                world.meta.machine.catalog().version,
            )),
            _ => words::data(line, world.data.machine.revision()),
        };
        if let Some(proposal) = proposal {
            if let Some(batch) = &mut self.batch {
                batch.push(proposal);
                return vec![];
            }
            let applied = world.data.apply(world.at, &[proposal]);
            return show::applied(&world.data, &applied);
        }
        self.control(line)
            .or_else(|| self.inspect(line))
            .unwrap_or_else(|| self.ask(line))
    }

    /// Runs a line that controls the world, such as `at` or `batch`.
    fn control(&mut self, line: &Line<'_>) -> Option<Vec<String>> {
        let world = &mut self.world;
        match line.verb {
            "at" => world.at = Timestamp(line.word(0).parse().unwrap()),
            "batch" => self.batch = Some(vec![]),
            "end" => {
                let applied = world.data.apply(world.at, &self.batch.take().unwrap());
                return Some(show::applied(&world.data, &applied));
            }
            "adopt" if self.batch.is_some() => {
                let (have, group) = (world.data.machine.revision(), world.data.id);
                let updates = world.meta.machine.updates(have, group).unwrap();
                let adopt = Proposal::bare(Command::Adopt(updates));
                self.batch.as_mut().unwrap().push(adopt);
            }
            "adopt" => {
                let applied = match line.number("after") {
                    Some(after) => world.adopt_after(Revision(after)),
                    None => world.adopt(),
                };
                return Some(show::applied(&world.data, &applied));
            }
            "adopt-nothing" => {
                let adopt = Adopt {
                    revision: Revision(line.word(0).parse().unwrap()),
                    after: world.data.machine.revision(),
                    changes: vec![],
                };
                let proposal = Proposal::bare(Command::Adopt(adopt));
                let applied = world.data.apply(world.at, &[proposal]);
                return Some(show::applied(&world.data, &applied));
            }
            "group" => world.focus(GroupId(line.word(0).parse().unwrap())),
            "carry" => {
                let to = GroupId(line.word(0).parse().unwrap());
                let (group, applied) = world.carry(to, line.number("sent").map(Timestamp));
                return Some(show::applied(group, &applied));
            }
            "hand-over" => {
                let max = line.number("max").unwrap_or(u64::MAX);
                let max = usize::try_from(max).unwrap();
                let (group, applied) = world.hand_over(QueueId(line.id(0)), max);
                return Some(show::applied(group, &applied));
            }
            "ask" => {
                let to = GroupId(line.number("group").unwrap() as u32);
                let revision = Revision(line.number("revision").unwrap());
                let (group, applied) = world.ask(QueueId(line.id(0)), revision, to);
                return Some(show::applied(group, &applied));
            }
            "hand-over-anew" => world.forget_taken(QueueId(line.id(0))),
            "totals" => {
                let machine = &world.data.machine;
                return Some(match line.word(0).split_at(1) {
                    ("t", _) => show::stats(machine.topic_stats(TopicId(line.id(0)))),
                    _ => show::stats(machine.queue_stats(QueueId(line.id(0)))),
                });
            }
            "outbox" => {
                let to = GroupId(line.word(0).parse().unwrap());
                let mut boxes = world.data.machine.outboxes();
                let outbox = boxes.find(|(group, _)| *group == to);
                return Some(vec![outbox.map_or("none".to_owned(), |(_, outbox)| {
                    let (first, rows) = (outbox.first, outbox.rows());
                    format!("{rows} from {first}, bytes {}", outbox.bytes)
                })]);
            }
            "dropped" => {
                let dropped = world.data.machine.dropped_deliveries();
                let dropped = dropped.map(|(from, count)| format!("{count} from group {from}"));
                return Some(dropped.collect());
            }
            "reopen" => {
                world.meta.reopen();
                world.data.reopen();
            }
            _ => return None,
        }
        Some(vec![])
    }

    /// Runs a line that reads a machine without a query.
    fn inspect(&self, line: &Line<'_>) -> Option<Vec<String>> {
        let World { meta, data, .. } = &self.world;
        Some(match line.verb {
            "news" => {
                let group = GroupId(line.number("group").unwrap_or(1) as u32);
                let after = Revision(line.number("after").unwrap_or(0));
                show::updates(&meta.machine.updates(after, group).unwrap())
            }
            "due" => {
                let due = data.machine.next_due();
                vec![due.map_or("never".to_owned(), |due| due.0.to_string())]
            }
            "rows" => {
                let rows = data.machine.tables().rows().keys();
                let tag = line.word(0).as_bytes()[0];
                vec![rows.filter(|key| key[0] == tag).count().to_string()]
            }
            "digest" => {
                let digests = [meta, data].map(|group| group.machine.digest().unwrap());
                digests
                    .map(|(digest, rows)| format!("{rows} rows, {digest}"))
                    .into()
            }
            _ => return None,
        })
    }

    /// Runs a query line.
    fn ask(&self, line: &Line<'_>) -> Vec<String> {
        let World { meta, data, .. } = &self.world;
        let limit = line.number("limit").unwrap_or(100) as u32;
        let after = line.option("after").and_then(|after| after.parse().ok());
        let query = match line.verb {
            "topology" => Query::Catalog,
            "moving" => Query::Moving(QueueId(line.id(0))),
            "cursor" => Query::Cursor(SubscriptionId(line.id(0))),
            "timers" => Query::Timers {
                subscription: SubscriptionId(line.id(0)),
                step: None,
                wanted: match line.number("now") {
                    Some(now) => TimerSelection::Summary(Timestamp(now)),
                    None => TimerSelection::Due {
                        until: Timestamp::MAX,
                        limit,
                    },
                },
            },
            "state" => Query::State {
                subscription: SubscriptionId(line.id(0)),
                step: line.number("step"),
                of_next: line.option("of") == Some("next"),
                wanted: match &line.words[1..] {
                    [] => StateSelection::Prefix {
                        prefix: line.option("from").unwrap_or_default().to_owned(),
                        after: line.option("after").map(str::to_owned),
                        limit,
                    },
                    keys => {
                        StateSelection::Keys(keys.iter().map(|key| (*key).to_owned()).collect())
                    }
                },
            },
            "redrives" => Query::Redrives(QueueId(line.id(0))),
            "redos" => Query::Redos(line.words.first().map(|_| SubscriptionId(line.id(0)))),
            "leases-of" => Query::LeasesOf {
                queue: QueueId(line.id(0)),
                nonce: line.number("nonce").unwrap_or(7),
            },
            "trail" => Query::Trail {
                before: line.number("before"),
                limit,
            },
            "last-use" => Query::LastUse(QueueId(line.id(0))),
            "leased" => Query::Leased {
                queue: QueueId(line.id(0)),
                receipts: line.settlements().iter().map(|it| it.receipt).collect(),
            },
            "remembered" => Query::IdempotentResult {
                scope: match line.word(0).split_at(1) {
                    ("t", _) => KeyScope::Topic(TopicId(line.id(0))),
                    _ => KeyScope::Queue(QueueId(line.id(0))),
                },
                key: line.deduplication().unwrap().key,
                has_left: line.option("left").is_some(),
            },
            "component" => Query::Component(line.word(0).to_owned()),
            "counters" => Query::Counters(QueueId(line.id(0))),
            "peek" => Query::Peek {
                queue: QueueId(line.id(0)),
                states: states(line.option("states").unwrap_or("ready,delayed,leased")),
                after,
                limit,
            },
            "events" => Query::Events {
                topic: TopicId(line.id(0)),
                wanted: wanted(line),
                limit,
            },
            "decisions" => Query::Decisions {
                topic: TopicId(line.id(0)),
                sequence: line.word(1).parse().unwrap(),
            },
            "history" => Query::Exits {
                queue: QueueId(line.id(0)),
                from: ExitPosition::default(),
                filter: ExitFilter::default(),
                limit,
            },
            "delays" => Query::Delays {
                topic: TopicId(line.id(0)),
                from: line.number("from").unwrap_or(0),
                limit,
            },
            "parked" => Query::Parked {
                subscription: SubscriptionId(line.id(0)),
                after,
                limit,
            },
            verb => panic!("no script has the word {verb:?}"),
        };
        let is_catalog = matches!(
            query,
            Query::Catalog | Query::Component(_) | Query::Trail { .. }
        );
        let group = if is_catalog { meta } else { data };
        show::answer(group, &group.machine.query(&query).unwrap())
    }
}

/// Parses the selection of a topic's events. The default is all of them.
fn wanted(line: &Line<'_>) -> EventsWanted {
    if let Some(id) = line.option("id") {
        return EventsWanted::WithId {
            id_crc: plans::id_crc(id),
            before: line.number("before").unwrap_or(u64::MAX),
        };
    }
    if let Some(revision) = line.number("following") {
        return EventsWanted::Following(Revision(revision));
    }
    let since = line.number("since").map(Timestamp);
    let from = EventsWanted::From(line.number("from").unwrap_or(1));
    since.map_or(from, EventsWanted::Since)
}

fn states(words: &str) -> States {
    let has = |state| words.split(',').any(|word| word == state);
    States {
        ready: has("ready"),
        delayed: has("delayed"),
        leased: has("leased"),
    }
}
