//! Parses a script line into a command.

mod corrections;
mod keyed;
mod leases;
mod links;
mod options;
mod split;
mod wrappers;

use bytes::Bytes;
use millrace_model::config::lookup::LookupVersion;
use millrace_model::config::plugin::{Description, World};
use millrace_model::document::JsonDocument;
use millrace_model::log::command::{
    CatalogCommand, Close, CloseIf, Deduplication, Delivered, Discard, EndTransaction, EraseEvents,
    Expect, Publish, Purge, Redrive, RedriveParked, RedriveSelected, RedriveStep, RemoteTargets,
    Retract, RetryNow, Rewind, Send, SettleVerb, Settlement, StartRedrive, StopRedrive, SyncTime,
};
use millrace_model::rollout::deployment::{DeploymentDetails, OldState};
use millrace_model::{
    Command, DeduplicationKey, EarlyRejection, FormatVersion, GroupId, Name, PluginVersion,
    Proposal, QueueId, Receipt, Revision, SubscriptionId, Timestamp, TopicId,
};
use serde::de::DeserializeOwned;

pub(crate) use self::corrections::correct;
use crate::plans::{concluded, event, marked, routed};
use crate::steps::transaction;
use crate::{access, alarms, cursors, redos};

/// A line: its verb, its plain words, its `name=value` words and its JSON.
pub(crate) struct Line<'a> {
    pub(crate) verb: &'a str,
    pub(crate) words: Vec<&'a str>,
    options: Vec<(&'a str, &'a str)>,
    json: Option<&'a str>,
}

/// Builds a refusal by the service, with this code.
pub(crate) fn declined(code: &str) -> EarlyRejection {
    EarlyRejection {
        code: code.to_owned(),
        detail: format!("refused with {code}"),
        pointer: None,
        errors: vec![],
    }
}

impl<'a> Line<'a> {
    pub(crate) fn parse(line: &'a str) -> Self {
        let (line, json) = match line.find(" {") {
            Some(at) => (&line[..at], Some(&line[at + 1..])),
            None => (line, None),
        };
        let mut all = line.split_whitespace();
        let verb = all.next().unwrap();
        let (mut words, mut options) = (Vec::new(), Vec::new());
        for word in all {
            match word.split_once('=') {
                Some((name, value)) if options::OPTIONS.contains(&name) => {
                    options.push((name, value));
                }
                _ => words.push(word),
            }
        }
        Self {
            verb,
            words,
            options,
            json,
        }
    }

    pub(crate) fn word(&self, at: usize) -> &'a str {
        self.words
            .get(at)
            .unwrap_or_else(|| panic!("{} lacks word {at}", self.verb))
    }

    pub(crate) fn option(&self, name: &str) -> Option<&'a str> {
        let mut options = self.options.iter();
        options
            .find(|(own, _)| *own == name)
            .map(|(_, value)| *value)
    }

    pub(crate) fn number(&self, name: &str) -> Option<u64> {
        self.option(name).map(|value| value.parse().unwrap())
    }

    /// Parses an id such as `q1`, `t2` or `s3`.
    pub(crate) fn id(&self, at: usize) -> u32 {
        id(self.word(at))
    }

    pub(crate) fn name(&self, at: usize) -> Name {
        Name::new(self.word(at)).unwrap()
    }

    pub(crate) fn config<C: DeserializeOwned>(&self) -> C {
        serde_json::from_str(self.json.unwrap_or("{}")).unwrap()
    }

    pub(crate) fn expect(&self) -> Expect {
        match self.option("expect") {
            None => Expect::Any,
            Some("absent") => Expect::Absent,
            Some("present") => Expect::Present,
            Some("unlike") => Expect::Unlike,
            Some(version) => Expect::Version(Revision(version.parse().unwrap())),
        }
    }

    pub(crate) fn deduplication(&self) -> Option<Deduplication> {
        let key = self.number("key")?;
        let mut bytes = [0; 16];
        bytes[8..].copy_from_slice(&key.to_be_bytes());
        let request = self.number("request").unwrap_or(0);
        Some(Deduplication {
            key: DeduplicationKey {
                key: bytes,
                request,
            },
            window_ms: self.number("window").unwrap_or(300_000),
            declined: self.declined(),
        })
    }

    /// Parses the declined events of a request, by index: `declined=0:no,2:bad`.
    fn declined(&self) -> Vec<(u32, EarlyRejection)> {
        let words = self.option("declined").into_iter();
        let words = words.flat_map(|words| words.split(','));
        let declined = words.map(|word| {
            let (place, code) = word.split_once(':').unwrap();
            (place.parse().unwrap(), declined(code))
        });
        declined.collect()
    }

    /// Parses the candidate groups of a new resource: `among=1,2`.
    fn among(&self) -> Vec<GroupId> {
        let groups = self.option("among").into_iter();
        let groups = groups.flat_map(|groups| groups.split(','));
        groups
            .map(|group| GroupId(group.parse().unwrap()))
            .collect()
    }

    /// Parses the remote destinations: `away=q2@2,s1@3`.
    pub(crate) fn elsewhere(&self) -> RemoteTargets {
        let mut elsewhere = RemoteTargets::default();
        let away = self.option("away").into_iter();
        for (resource, group) in away.flat_map(|away| away.split(',')).map(at_group) {
            if resource.starts_with('q') {
                elsewhere.queues.push((QueueId(id(resource)), group));
            } else {
                let subscription = SubscriptionId(id(resource));
                elsewhere.subscriptions.push((subscription, group));
            }
        }
        elsewhere
    }

    /// Parses receipts. Each has the line's verb, or its own after a colon.
    pub(crate) fn settlements(&self) -> Vec<Settlement> {
        let queue = QueueId(self.id(0));
        let settlement = |word: &&str| {
            let (word, (verb, ms)) = match word.split_once(':') {
                Some((word, own)) => (word, own.split_once('=').unwrap_or((own, ""))),
                None => (*word, (self.verb, "")),
            };
            let ms = ms.parse().ok();
            Settlement {
                receipt: receipt(queue, word),
                verb: match verb {
                    "ack" => SettleVerb::Ack,
                    "nack" => SettleVerb::Nack {
                        delay_ms: self.number("delay").or(ms),
                    },
                    "reject" => SettleVerb::Reject,
                    "return" => SettleVerb::Return,
                    "succeed" => SettleVerb::Succeed,
                    "fail" => SettleVerb::Fail {
                        delay_ms: ms.unwrap_or(0),
                    },
                    _ => SettleVerb::Extend {
                        visibility_ms: self.number("visibility").or(ms).unwrap_or(0),
                    },
                },
            }
        };
        self.words[1..].iter().map(settlement).collect()
    }
}

/// Parses a resource and its group: `q2@2`.
fn at_group(text: &str) -> (&str, GroupId) {
    let (resource, group) = text.split_once('@').unwrap();
    (resource, GroupId(group.parse().unwrap()))
}

/// Parses the number after a letter.
pub(crate) fn id(word: &str) -> u32 {
    word[1..].parse().unwrap()
}

/// Parses a receipt: `sequence#count/nonce`, with `@q2` if it names another queue.
fn receipt(queue: QueueId, word: &str) -> Receipt {
    let (word, queue) = match word.split_once('@') {
        Some((word, other)) => (word, QueueId(id(other))),
        None => (word, queue),
    };
    let (sequence, rest) = word.split_once('#').unwrap();
    let (count, nonce) = rest.split_once('/').unwrap();
    Receipt {
        queue,
        sequence: sequence.parse().unwrap(),
        receive_count: count.parse().unwrap(),
        nonce: nonce.parse().unwrap(),
    }
}

/// Parses a catalog command.
pub(crate) fn catalog(line: &Line<'_>) -> Option<Proposal> {
    let mut payloads = Vec::new();
    let format = || FormatVersion(line.word(0).parse().unwrap());
    let command = match line.verb {
        "put-topic" => CatalogCommand::PutTopic {
            cause: DeploymentDetails::default(),
            name: line.name(0),
            config: line.config(),
            among: line.among(),
            expect: line.expect(),
        },
        "delete-topic" => CatalogCommand::DeleteTopic {
            name: line.name(0),
            cascade: line.option("cascade") == Some("true"),
            expect: line.expect(),
        },
        "put-subscription" => CatalogCommand::PutSubscription {
            topic: line.name(0),
            name: line.name(1),
            config: line.config(),
            cause: DeploymentDetails {
                reason: line.option("reason").map(str::to_owned),
                score: None,
                deploys_routing: false,
                adopts_timers: false,
                old_state: match line.option("state") {
                    Some("reset") => OldState::Reset,
                    Some("migrate") => OldState::Migrate,
                    _ => OldState::Keep,
                },
            },
            expect: line.expect(),
        },
        "delete-subscription" => CatalogCommand::DeleteSubscription {
            topic: line.name(0),
            name: line.name(1),
            expect: line.expect(),
        },
        "put-queue" => CatalogCommand::PutQueue {
            name: line.name(0),
            config: line.config(),
            group: GroupId(line.number("group").unwrap_or(1) as u32),
            among: line.among(),
            expect: line.expect(),
        },
        "delete-queue" => CatalogCommand::DeleteQueue {
            name: line.name(0),
            expect: line.expect(),
        },
        "put-part" => {
            payloads.push(line.word(2).to_owned().into());
            CatalogCommand::PutPart {
                digest: format!("sha256:{}", line.word(0)),
                offset: line.word(1).parse().unwrap(),
            }
        }
        "put-plugin" => {
            let from = line.number("from").unwrap_or(0) as usize;
            payloads.push(line.word(2)[from..].to_owned().into());
            CatalogCommand::PutPlugin {
                version: plugin(line),
            }
        }
        "delete-plugin" => CatalogCommand::DeletePlugin {
            name: line.name(0),
            version: line.word(1).to_owned(),
        },
        "put-lookup" => {
            payloads.push(line.word(2).to_owned().into());
            CatalogCommand::PutLookup {
                version: lookup(line),
                reseals: line.option("reseals").map(str::to_owned),
            }
        }
        "delete-lookup" => CatalogCommand::DeleteLookup {
            name: line.name(0),
            version: line.word(1).to_owned(),
        },
        "forget" => CatalogCommand::Forget {
            upto: Revision(line.word(0).parse().unwrap()),
        },
        "move-queue" => CatalogCommand::MoveQueue {
            name: line.name(0),
            to: GroupId(line.number("group").unwrap() as u32),
        },
        "leave" => CatalogCommand::Leave {
            revision: Revision(line.word(0).parse().unwrap()),
        },
        "end-move" => CatalogCommand::EndMove {
            revision: Revision(line.word(0).parse().unwrap()),
        },
        "note-redo" => corrections::note(line),
        "start-at-version" => CatalogCommand::StartAtVersion { to: format() },
        "raise-version" => CatalogCommand::RaiseVersion { to: format() },
        _ => crate::named::command(line)
            .or_else(|| access::command(line))
            .or_else(|| alarms::command(line))
            .or_else(|| links::catalog(line))?,
    };
    let command = Command::from(wrappers::wrap(line, command));
    Some(Proposal { command, payloads })
}

/// Parses `NAME VERSION BYTES`. `sealed=KEY` makes it a secret.
fn lookup(line: &Line<'_>) -> LookupVersion {
    let bytes = line.word(2);
    LookupVersion {
        name: line.name(0),
        version: line.word(1).to_owned(),
        digest: match line.option("sealed") {
            Some(key) => format!("sealed:{key}:{bytes}"),
            None => format!("sha256:{bytes}"),
        },
        bytes: bytes.len() as u64,
        rows: 1,
        check_value: None,
        key: None,
        uploaded_at: Timestamp(0),
    }
}

fn plugin(line: &Line<'_>) -> PluginVersion {
    PluginVersion {
        name: line.name(0),
        version: line.word(1).to_owned(),
        digest: format!("sha256:{}", line.word(2)),
        bytes: line.word(2).len() as u64,
        uploaded_at: Timestamp(0),
        declared_version: None,
        description: Description {
            world: World::Router,
            imports: vec![],
            description: String::new(),
            config_schema: JsonDocument(serde_json::json!({})),
            destinations: vec![],
            migrates: false,
        },
    }
}

/// Parses the end of a transaction: `commit q1 3 text:q2` or `rollback q1 3`.
fn conclude(line: &Line<'_>, revision: Revision, payloads: &mut Vec<Bytes>) -> EndTransaction {
    let events = line.words[2..].iter();
    let sequence = line.word(1).parse().unwrap();
    EndTransaction {
        queue: QueueId(line.id(0)),
        sequence,
        once: transaction(sequence, line.verb == "commit"),
        revision,
        since: Revision(0),
        elsewhere: line.elsewhere(),
        events: events.map(|word| concluded(word, payloads)).collect(),
    }
}

fn redrive(line: &Line<'_>, revision: Revision) -> Redrive {
    let to = line.option("to");
    let far = to.filter(|to| to.contains('@')).map(at_group);
    Redrive {
        queue: QueueId(line.id(0)),
        to: to.map(|to| QueueId(id(to.split('@').next().unwrap()))),
        group: far.map(|(_, group)| group),
        revision,
        max: line.number("max").unwrap_or(1_000) as u32,
    }
}

fn send(line: &Line<'_>, payloads: &mut Vec<Bytes>) -> Command {
    let words = line.words[1..].iter().map(|word| marked(word));
    let (words, marks): (Vec<_>, Vec<_>) = words.unzip();
    let (texts, mut events): (Vec<_>, Vec<_>) = words.into_iter().map(event).unzip();
    payloads.extend(texts);
    for options in &mut events {
        options.delay_ms = options.delay_ms.or(line.number("delay"));
    }

    Command::Send(Send {
        queue: QueueId(line.id(0)),
        deduplication: line.deduplication(),
        events,
        marks,
        partitions: None,
    })
}

/// Parses a data group's command. Its plans are made for `revision`.
pub(crate) fn data(line: &Line<'_>, revision: Revision) -> Option<Proposal> {
    let queue = || QueueId(line.id(0));
    let revision = line.number("revision").map_or(revision, Revision);
    let mut payloads = Vec::new();
    let command = match line.verb {
        "publish" => {
            let events = line.words[1..].iter();
            Command::Publish(Publish {
                topic: TopicId(line.id(0)),
                revision,
                since: Revision(line.number("since").unwrap_or(0)),
                elsewhere: line.elsewhere(),
                deduplication: line.deduplication(),
                events: events.map(|word| routed(word, &mut payloads)).collect(),
            })
        }
        "send" => send(line, &mut payloads),
        "commit" | "rollback" => Command::EndTransaction(conclude(line, revision, &mut payloads)),
        "receive" => leases::receive(line),
        "ack" | "nack" | "extend" | "reject" | "settle" => Command::Settle(leases::settle(line)),
        "rewind" => Command::Rewind(Rewind {
            queue: queue(),
            since: Timestamp(line.number("since").unwrap_or(0)),
            from: line.number("from").unwrap_or(0),
            until: None,
            before: line.number("before").map(Timestamp),
        }),
        "retry" => Command::RetryNow(RetryNow {
            queue: queue(),
            from: line.number("from").unwrap_or(0),
            until: line.number("until"),
        }),
        "sync-time" => Command::SyncTime(SyncTime {
            real: Timestamp(line.number("real").unwrap()),
        }),
        "close" => Command::Close(Close {
            queue: queue(),
            condition: line.number("idle").map_or(CloseIf::Empty, CloseIf::IdleFor),
        }),
        "purge" => Command::Purge(Purge {
            queue: queue(),
            sequence: line.words.get(1).map(|word| word.parse().unwrap()),
        }),
        "redrive" => Command::Redrive(redrive(line, revision)),
        "redrive-step" => Command::RedriveStep(RedriveStep {
            redrive: redrive(line, revision),
            cursor: None,
        }),
        "redrive-only" => Command::RedriveSelected(RedriveSelected {
            redrive: redrive(line, revision),
            sequences: line.words[1..].iter().flat_map(|it| it.parse()).collect(),
        }),
        "start-redrive" => Command::StartRedrive(StartRedrive {
            queue: queue(),
            to: line.option("to").map(|to| (QueueId(id(to)), line.name(1))),
            per_second: line.number("rate").map(|rate| rate as u32),
            max: line.number("max"),
        }),
        "stop-redrive" => Command::StopRedrive(StopRedrive {
            queue: queue(),
            id: line.word(1).parse().unwrap(),
        }),
        "redrive-parked" => Command::RedriveParked(RedriveParked {
            subscription: SubscriptionId(line.id(0)),
            revision,
            since: Revision(line.number("since").unwrap_or(0)),
            elsewhere: line.elsewhere(),
            events: cursors::events(line, &mut payloads),
            step: line.number("step"),
        }),
        "discard" => Command::Discard(Discard {
            subscription: SubscriptionId(line.id(0)),
            sequence: line.words.get(1).map(|word| word.parse().unwrap()),
        }),
        "delivered" => Command::Delivered(Delivered {
            to: GroupId(line.word(0).parse().unwrap()),
            last_sequence: line.word(1).parse().unwrap(),
        }),
        "confirm" => links::confirm(line),
        "tick" => Command::Tick,
        "retract" => Command::Retract(Retract {
            queue: queue(),
            sequence: line.word(1).parse().unwrap(),
        }),
        "erase" => Command::EraseEvents(EraseEvents {
            topic: TopicId(line.id(0)),
            sequences: line.words[1..]
                .iter()
                .map(|word| word.parse().unwrap())
                .collect(),
        }),
        "drop-history" => Command::DropHistory,
        "give-way" => cursors::give_way(line),
        _ => cursors::command(line, revision, &mut payloads)
            .or_else(|| redos::command(line, revision, &mut payloads))?,
    };
    let command = links::wrap(line, keyed::wrap(line, split::wrap(line, command)));
    Some(Proposal { command, payloads })
}
