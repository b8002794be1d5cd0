//! Redos: their script lines, and a property test.

use std::collections::BTreeMap;

use bytes::Bytes;
use millrace_model::config::subscription::PluginBinding;
use millrace_model::document::JsonDocument;
use millrace_model::log::command::{
    MessageLocation, Redo, RedoDetails, StartRedo, StopRedo, Withhold,
};
use millrace_model::log::delivered::RecordedDelivery;
use millrace_model::log::query::{PeekedEntry, States};
use millrace_model::messaging::decision::RecordedStatus;
use millrace_model::rollout::redo::{Corrected, RedoMode, RedoOptions, RedoTask};
use millrace_model::{
    Command, Name, Outcome, Query, QueryResponse, QueueId, Revision, SubscriptionId, TopicId, limit,
};
use proptest::collection::vec;
use proptest::prelude::*;

use crate::cursors;
use crate::words::{self, Line};
use crate::world::World;

/// Parses a redo command: `start-redo s0 t1 from=1 to=9`, with `dry` or `waiting` after the topic,
/// `redo s0 id=1 step=4 upto=6 4:q2 5:q2=changed`, or `stop-redo s0`.
pub(crate) fn command(
    line: &Line<'_>,
    revision: Revision,
    payloads: &mut Vec<Bytes>,
) -> Option<Command> {
    let subscription = || SubscriptionId(line.id(0));
    match line.verb {
        "start-redo" => Some(Command::StartRedo(StartRedo {
            subscription: subscription(),
            topic: TopicId(line.id(1)),
            pipeline: PluginBinding {
                lookups: Default::default(),
                name: Name::new("router").unwrap(),
                version: "2".to_owned(),
                config: JsonDocument(serde_json::json!({})),
            }
            .into(),
            mode: if line.words.contains(&"waiting") {
                RedoMode::Selective(RedoOptions {
                    is_waiting_only: true,
                    ..RedoOptions::default()
                })
            } else {
                RedoMode::new(line.words.contains(&"dry"), false)
            },
            from: line.number("from").unwrap(),
            to: line.number("to").unwrap(),
        })),
        "withhold" => Some(Command::Withhold(Withhold {
            queue: QueueId(line.id(0)),
            ms: line.number("delay").unwrap(),
        })),
        "stop-redo" => Some(Command::StopRedo(StopRedo {
            subscription: subscription(),
            id: line.number("id"),
            failure: line.option("stuck").map(cursors::obstacle),
        })),
        "redo" => Some(Command::Redo(Redo {
            subscription: subscription(),
            id: line.number("id").unwrap(),
            next: line.number("step").unwrap(),
            upto: line.number("upto").unwrap(),
            revision,
            since: Revision(0),
            elsewhere: line.elsewhere(),
            events: cursors::events(line, payloads),
            settled: settled(line),
            away: vec![],
            obstacle: line.option("stuck").map(cursors::obstacle),
            details: line.option("found").map(|all| RedoDetails {
                config_digest: None,
                located: all.split(',').map(located).collect(),
            }),
        })),
        _ => None,
    }
}

/// Parses the events whose remote messages were retracted: `away=q2@2 settled=1,2`.
fn settled(line: &Line<'_>) -> Vec<u64> {
    let events = line.option("settled").into_iter();
    let events = events.flat_map(|events| events.split(','));
    events.map(|event| event.parse().unwrap()).collect()
}

/// An unchanged message of event 4 that was recorded at one place and waits at another:
/// `4:q1/2:q3/1`.
fn located(word: &str) -> MessageLocation {
    let place = |place: &str| {
        let (queue, sequence) = place.split_once('/').unwrap();
        (QueueId(words::id(queue)), sequence.parse::<u64>().unwrap())
    };
    let parts: Vec<_> = word.split(':').collect();
    let (recorded, (queue, sequence)) = (place(parts[1]), place(parts[2]));
    MessageLocation {
        event: parts[0].parse().unwrap(),
        recorded: (recorded.0, recorded.1, 0),
        queue,
        sequence,
    }
}

/// Formats a message of a delivery record.
pub(crate) fn describe_message(message: &RecordedDelivery) -> String {
    let place = format!("q{} {}", message.queue, message.sequence);
    match message.detail.status {
        RecordedStatus::Current => place,
        status => format!("{place} {status:?}"),
    }
}

/// Formats a redo for a script.
pub(crate) fn describe(task: &RedoTask) -> String {
    let RedoTask {
        id,
        state,
        next,
        to,
        found,
        ..
    } = task;
    let examples = &found.examples;
    let mut text = format!("redo {id}: {state:?}, next {next} of {to}, changed {examples:?}");
    for (name, count) in [
        ("unparked", found.unparked),
        ("failed", found.failed),
        ("passed over", found.passed_over),
        ("gone", found.gone),
    ] {
        if count > 0 {
            text += &format!(", {name} {count}");
        }
    }
    for (queue, corrected) in &found.queues {
        let Corrected {
            recalled,
            consumed,
            sent,
        } = corrected;
        text += &format!("; q{queue} recalled {recalled} consumed {consumed} sent {sent}");
    }
    let waits = task.obstacle.as_ref().map(|it| format!("; {}", it.code));
    text + &waits.unwrap_or_default()
}

#[derive(Clone, Debug)]
enum Op {
    Publish(u64),
    /// Redoes all events with a version, this many per step. Each step is sent twice, as after a
    /// lost response.
    Redo(u64, u64),
    /// Receives this many messages from a queue, and acks them or keeps the leases.
    Take(u32, u64, bool),
    Wait(u64),
    Reopen,
}

/// Returns a version's plan for an event: one of two queues, sometimes with a changed payload.
fn plan_of(version: u64, event: u64) -> String {
    let queue = 1 + (event * (version + 1) / 2) % 2;
    match event % 3 {
        0 => format!("{event}:q{queue}=v{}", version % 2),
        _ => format!("{event}:q{queue}"),
    }
}

/// Returns the queue and the text that [`plan_of`] gives an event.
fn wanted(version: u64, event: u64) -> (u32, String) {
    let place = plan_of(version, event);
    let (_, place) = place.split_once(':').unwrap();
    let (queue, text) = place.split_once('=').unwrap_or((place, ""));
    let text = match text {
        "" => event.to_string(),
        changed => changed.to_owned(),
    };
    (words::id(queue), text)
}

/// A topic with one subscription that leads to two queues.
struct Run {
    world: World,
    published: u64,
    /// The version that decided last.
    version: u64,
    /// The queue and text of each acked message.
    acked: Vec<(u32, String)>,
}

impl Run {
    fn new(format: Option<u32>) -> Self {
        let mut world = World::new();
        let start = format.map(|format| format!("start-at-version {format}"));
        for line in
            start
                .as_deref()
                .into_iter()
                .chain(["put-topic t", "put-queue a", "put-queue b"])
        {
            let proposal = words::catalog(&Line::parse(line)).unwrap();
            world.meta.apply(world.at, &[proposal]);
        }
        world.adopt();
        Self {
            world,
            published: 0,
            version: 0,
            acked: vec![],
        }
    }

    fn line(&mut self, line: &str) -> Outcome {
        let World { data, at, .. } = &mut self.world;
        let proposal = words::data(&Line::parse(line), data.machine.revision()).unwrap();
        data.apply(*at, &[proposal]).outcomes.remove(0)
    }

    fn step(&mut self, step: &Op) {
        match step {
            Op::Publish(count) => {
                let events = self.published + 1..=self.published + count;
                let events = events.map(|event| format!(" {}", plan_of(self.version, event)));
                let line = format!("publish t1{}", events.collect::<String>());
                self.line(&line);
                self.published += count;
            }
            Op::Redo(version, max) => {
                self.redo(*version, *max);
            }
            Op::Take(queue, count, acks) => self.take(*queue, *count, *acks),
            Op::Wait(ms) => {
                self.world.at = self.world.at.plus_ms(*ms);
                self.line("tick");
            }
            Op::Reopen => self.world.data.reopen(),
        }
    }

    /// Redoes all events with a version, `max` per step, and returns the finished task.
    fn redo(&mut self, version: u64, max: u64) -> Option<RedoTask> {
        if self.published == 0 {
            return None;
        }
        self.version = version;
        let last = self.published;
        let mut outcome = self.line(&format!("start-redo s0 t1 from=1 to={last}"));
        loop {
            let Outcome::Redo(task) = outcome else {
                panic!("{outcome:?}")
            };
            if !task.is_running() {
                return Some(*task);
            }
            let upto = last.min(task.next + max - 1);
            let events = (task.next..=upto).map(|event| format!(" {}", plan_of(version, event)));
            let events = events.collect::<String>();
            let (id, next) = (task.id, task.next);
            let line = format!("redo s0 id={id} step={next} upto={upto}{events}");
            outcome = self.line(&line);
            assert!(matches!(self.line(&line), Outcome::Refused(_)), "only once");
        }
    }

    fn take(&mut self, queue: u32, count: u64, acks: bool) {
        let nonce = self.world.data.log.len();
        let received = self.line(&format!("receive q{queue} max={count} nonce={nonce}"));
        let Outcome::Received(leases) = received else {
            panic!("{received:?}")
        };
        for lease in leases.iter().filter(|_| acks) {
            let text = self.world.data.text(lease.payload);
            self.acked.push((queue, text));
            let (sequence, count) = (lease.receipt.sequence, lease.receipt.receive_count);
            self.line(&format!("ack q{queue} {sequence}#{count}/{nonce}"));
        }
    }

    /// Counts the messages in the queues, by queue and text.
    fn waiting(&self) -> BTreeMap<(u32, String), usize> {
        let mut waiting = BTreeMap::new();
        for queue in [1, 2] {
            let query = Query::Peek {
                queue: QueueId(queue),
                states: States::ALL,
                after: None,
                limit: 1_000,
            };
            let answer = self.world.data.machine.query(&query).unwrap();
            let QueryResponse::Peeked(entries) = answer else {
                panic!("{answer:?}")
            };
            let text = |entry: &PeekedEntry| self.world.data.text(entry.payload);
            for entry in &entries {
                *waiting.entry((queue, text(entry))).or_default() += 1;
            }
        }
        waiting
    }
}

/// Returns how many of four events a redo passes over. The records of the second and the third are
/// at their limit, and only the third lists the subscription.
fn passed_over(format: u32, mode: &str) -> u64 {
    let mut run = Run::new(Some(format));
    let parks = |count| String::from_iter((1..=count).map(|list| format!(",s{list}")));
    let almost_all = parks(limit::DECISIONS_KEPT_MAX - 1);
    let all = parks(limit::DECISIONS_KEPT_MAX);
    run.line(&format!(
        "publish t1 1:{almost_all} 2:{all} 3:q1{almost_all} 4:{all}"
    ));

    // The fourth is cut too, but lies beyond the redo.
    run.line(&format!("start-redo s0 t1 {mode} from=1 to=3"));
    run.line("redo s0 id=1 step=1 upto=2");
    run.line("redo s0 id=1 step=1 upto=2");
    let Outcome::Redo(task) = run.line("redo s0 id=1 step=3 upto=4 3:q2") else {
        panic!("the redo runs");
    };
    assert!(!task.is_running() && task.found.changed == 1, "{task:?}");
    task.found.passed_over
}

#[test]
fn a_redo_counts_the_events_whose_record_is_cut_from_format_7() {
    assert_eq!(passed_over(6, ""), 0);
    assert_eq!(passed_over(7, ""), 1);
    assert_eq!(passed_over(7, "dry"), 1);
}

fn step() -> impl Strategy<Value = Op> {
    prop_oneof![
        3 => (1..6_u64).prop_map(Op::Publish),
        3 => (0..4_u64, 1..6_u64).prop_map(|(version, max)| Op::Redo(version, max)),
        3 => (1..3_u32, 1..6_u64, any::<bool>())
            .prop_map(|(queue, count, acks)| Op::Take(queue, count, acks)),
        1 => (0..40_000_u64).prop_map(Op::Wait),
        1 => Just(Op::Reopen),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(ProptestConfig::default().cases / 8))]

    #[test]
    fn a_redo_leaves_what_its_version_would_have_made(
        steps in vec(step(), 1..30),
        version in 0..4_u64,
        keeps_record in any::<bool>(),
    ) {
        let mut run = Run::new(keeps_record.then_some(2));
        steps.iter().for_each(|step| run.step(step));
        // Let the open leases expire.
        run.step(&Op::Wait(40_000));
        run.redo(version, 4);
        let mut left = run.waiting();
        for event in 1..=run.published {
            let wanted = wanted(version, event);
            let waits = left.get_mut(&wanted).filter(|count| **count > 0);
            match waits {
                Some(count) => *count -= 1,
                None => prop_assert!(run.acked.contains(&wanted), "{event} is lost: {wanted:?}"),
            }
        }
        prop_assert!(left.values().all(|count| *count == 0), "too much: {left:?}");
        let before = run.waiting();
        // Only untouched events have a text of their own.
        let mut texts = run.acked.clone();
        texts.extend(before.keys().cloned());
        texts.retain(|(_, text)| keeps_record && !text.starts_with('v'));
        let count = texts.len();
        texts.sort();
        texts.dedup();
        prop_assert_eq!(texts.len(), count, "an event came twice");
        if let Some(again) = run.redo(version, 3) {
            prop_assert_eq!(again.found.changed, 0);
        }
        prop_assert_eq!(run.waiting(), before);
    }
}
