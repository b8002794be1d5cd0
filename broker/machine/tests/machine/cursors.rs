//! Asynchronous subscriptions: their script lines, and a property test.

use bytes::Bytes;
use millrace_model::jobs::cursor::{BlockReason, Cursor};
use millrace_model::log::command::{Advance, Migrate, Replanned, Replay, SetState, StageState};
use millrace_model::messaging::state::{ImportPart, Size, StateSelection, Value, Write};
use millrace_model::messaging::timer::TimerId;
use millrace_model::{
    Command, Outcome, Query, QueryResponse, Revision, SubscriptionId, Timestamp, TopicId,
};
use proptest::collection::vec;
use proptest::prelude::*;

use crate::plans::replanned;
use crate::words::{self, Line};
use crate::world::World;

/// Parses `give-way [TOPIC] BYTES`, which drops the events that no cursor needs.
pub(crate) fn give_way(line: &Line<'_>) -> Command {
    if let Ok(bytes) = line.word(0).parse() {
        return Command::GiveWay { bytes };
    }
    Command::TopicGivesWay {
        topic: TopicId(line.id(0)),
        bytes: line.word(1).parse().unwrap(),
    }
}

/// Parses a write to a plugin's state: `total=5`, or `seen=x!9000` with an expiry time. `total`
/// alone deletes the key.
fn write(word: &str) -> Write {
    let (key, value) = match word.split_once('=') {
        Some((key, value)) => (key, Some(value)),
        None => (word, None),
    };
    let value = value.map(|value| {
        let (value, expires_at) = match value.split_once('!') {
            Some((value, at)) => (value, Some(Timestamp(at.parse().unwrap()))),
            None => (value, None),
        };
        Value {
            bytes: value.to_owned().into(),
            expires_at,
        }
    });
    let key = key.to_owned();
    Write { key, value }
}

/// Parses the events of a line, with their state writes: `state=4:total=5,4:seen`.
pub(crate) fn events(line: &Line<'_>, payloads: &mut Vec<Bytes>) -> Vec<Replanned> {
    let subscription = SubscriptionId(line.id(0));
    let events = line.words[1..].iter();
    let mut events: Vec<_> = events
        .map(|word| replanned(subscription, word, payloads))
        .collect();
    let writes = line
        .option("state")
        .into_iter()
        .flat_map(|it| it.split(','));
    for (sequence, word) in writes.map(|it| it.split_once(':').unwrap()) {
        let sequence: u64 = sequence.parse().unwrap();
        let event = events.iter_mut().find(|it| it.sequence == sequence);
        event.unwrap().writes.push(write(word));
    }
    // `timers=0:a=x!9000` and `fires=1:a!9000` refer to plans by their index.
    let indexed = |name| {
        let words = line.option(name).into_iter().flat_map(|it| it.split(','));
        let words = words.map(|it| it.split_once(':').unwrap());
        words.map(|(index, word)| (index.parse::<usize>().unwrap(), word))
    };
    for (index, word) in indexed("timers") {
        let timers = events[index].timers.get_or_insert_default();
        timers.writes.push(write(word));
    }
    for (index, word) in indexed("fires") {
        let (key, due) = word.split_once('!').unwrap();
        let (key, due) = (key.to_owned(), Timestamp(due.parse().unwrap()));
        let plan = &mut events[index];
        plan.timers.get_or_insert_default().fired = Some(TimerId { due, key });
        plan.deliveries.iter_mut().for_each(|it| it.payload -= 1);
        plan.parked.iter_mut().for_each(|it| it.payload -= 1);
    }
    events
}

/// Builds the obstacle for `stuck=code`.
pub(crate) fn obstacle(code: &str) -> BlockReason {
    BlockReason {
        code: code.to_owned(),
        detail: "as the script says".to_owned(),
        plugin: None,
    }
}

/// Parses a cursor command: `advance s1 step=2 upto=5 4:q1 5:q2=changed`, `replay s1 2 to=4
/// ids=new`, `put-state s1 total=5`, or `migrate s1 step=3 upto=a b=5`.
pub(crate) fn command(
    line: &Line<'_>,
    revision: Revision,
    payloads: &mut Vec<Bytes>,
) -> Option<Command> {
    let subscription = || SubscriptionId(line.id(0));
    match line.verb {
        "advance" => Some(Command::Advance(Advance {
            subscription: subscription(),
            step: line.number("step").unwrap(),
            upto: line.number("upto").unwrap(),
            revision,
            since: Revision(0),
            elsewhere: line.elsewhere(),
            events: events(line, payloads),
            obstacle: line.option("stuck").map(obstacle),
        })),
        "replay" => Some(Command::Replay(Replay {
            subscription: subscription(),
            from: line.word(1).parse().unwrap(),
            to: line.number("to"),
            has_new_ids: line.option("ids") == Some("new"),
        })),
        "put-state" | "reset-state" => Some(Command::SetState(SetState {
            subscription: subscription(),
            clears: line.verb == "reset-state",
            writes: line.words[1..].iter().map(|word| write(word)).collect(),
            timers: line.option("timers").into_iter().map(write).collect(),
        })),
        "stage-state" | "import-state" => Some(Command::StageState(StageState {
            subscription: subscription(),
            part: ImportPart {
                id: line.number("id").unwrap(),
                part: line.option("part").unwrap().parse().unwrap(),
                last: line.verb == "import-state",
            },
            clears: line.option("state") == Some("reset"),
            writes: line.words[1..].iter().map(|word| write(word)).collect(),
            timers: line.option("timers").into_iter().map(write).collect(),
        })),
        "migrate" => Some(Command::Migrate(Migrate {
            subscription: subscription(),
            step: line.number("step").unwrap(),
            upto: line.option("upto").map(str::to_owned),
            writes: line.words[1..].iter().map(|word| write(word)).collect(),
        })),
        _ => None,
    }
}

/// Formats a cursor for a script.
pub(crate) fn describe(cursor: &Cursor) -> String {
    let mut text = format!("next {} step {}", cursor.next, cursor.step);
    if cursor.missed > 0 {
        text += &format!(" missed {}", cursor.missed);
    }
    if let Some(replay) = &cursor.replay {
        let ids = if replay.has_new_ids { " new ids" } else { "" };
        text += &format!(" replays{ids} up to {} then {}", replay.to, replay.then);
    }
    if cursor.state.keys > 0 {
        let Size { keys, bytes, .. } = cursor.state;
        text += &format!(" remembers {keys} keys, {bytes} bytes");
    }
    if let Some(migration) = &cursor.migration {
        let is_done = if migration.is_done { ", done" } else { "" };
        text += &format!(" migrates {} keys{is_done}", migration.size.keys);
    }
    let waits = cursor
        .obstacle
        .as_ref()
        .map(|it| format!(" waits: {}", it.code));
    text + &waits.unwrap_or_default()
}

#[derive(Clone, Debug)]
enum Op {
    Publish(u64),
    /// Advances by this many events. The flag repeats the command, as after a lost response.
    Advance(u64, bool),
    /// Receives and acks this many messages.
    Take(u64),
    Wait(u64),
    Reopen,
    /// Migrates the state to the other plugin version. The flag says whether it completes.
    Migrate(bool),
}

/// A topic with one asynchronous subscription, which delivers to a small queue.
struct Run {
    world: World,
    published: u64,
    taken: Vec<u64>,
    /// The version of the subscription's plugin.
    version: u64,
}

impl Run {
    fn new(retention_bytes: u64) -> Self {
        let mut world = World::new();
        for line in [
            format!("put-topic t {{\"retention_bytes\": {retention_bytes}}}").as_str(),
            r#"put-queue q {"max_entries": 5, "retention_seconds": null}"#,
            "put-plugin p 1 a",
            "put-plugin p 2 b",
        ] {
            let proposal = words::catalog(&Line::parse(line)).unwrap();
            world.meta.apply(world.at, &[proposal]);
        }
        let mut run = Self {
            world,
            published: 0,
            taken: vec![],
            version: 1,
        };
        run.subscribe("keep", "");
        run
    }

    /// Puts the subscription. `more` is appended to its JSON.
    fn subscribe(&mut self, state: &str, more: &str) {
        let plugin = format!(r#"{{"name": "p", "version": "{}"}}"#, self.version);
        let config = r#""to": {"queue": "q"}, "run": "from_events""#;
        let line =
            format!(r#"put-subscription t s state={state} {{{config}, "plugin": {plugin}{more}}}"#);
        let proposal = words::catalog(&Line::parse(&line)).unwrap();
        let World { meta, at, .. } = &mut self.world;
        let outcome = meta.apply(*at, &[proposal]).outcomes.remove(0);
        assert!(
            matches!(outcome, Outcome::Subscription { .. }),
            "{outcome:?}"
        );
        self.world.adopt();
    }

    fn migrate(&mut self, completes: bool) {
        let next = 3 - self.version;
        let plugin = format!(r#"{{"name": "p", "version": "{next}"}}"#);
        let share = r#""share_percent": 0, "migrates": true"#;
        let canary = format!(r#", "canary": {{"plugin": {plugin}, {share}}}"#);
        self.subscribe("migrate", &canary);
        let (before, _) = self.cursor();
        self.step(&Op::Advance(3, false));
        assert_eq!(self.cursor().0, before, "the subscription rests");
        let last = self.last_in_state().map(|last| format!(" last={last}"));
        let (step, last) = (before.step, last.unwrap_or_default());
        self.line(&format!("migrate s1 step={step} upto=last{last}"));
        if completes {
            self.line(&format!("migrate s1 step={}", step + 1));
            self.version = next;
        }
        self.subscribe(if completes { "migrate" } else { "keep" }, "");
    }

    fn line(&mut self, line: &str) -> Outcome {
        let World { data, at, .. } = &mut self.world;
        let proposal = words::data(&Line::parse(line), data.machine.revision()).unwrap();
        data.apply(*at, &[proposal]).outcomes.remove(0)
    }

    fn cursor(&self) -> (Cursor, u64) {
        let query = Query::Cursor(SubscriptionId(1));
        match self.world.data.machine.query(&query).unwrap() {
            QueryResponse::Cursor(cursor, last) => (cursor, last),
            other => panic!("{other:?}"),
        }
    }

    fn step(&mut self, step: &Op) {
        match step {
            Op::Publish(count) => {
                let events = self.published + 1..=self.published + count;
                let events: String = events.map(|event| format!(" {event}:")).collect();
                self.line(&format!("publish t1{events}"));
                self.published += count;
            }
            Op::Advance(count, again) => {
                let (Cursor { next, step, .. }, last) = self.cursor();
                let upto = last.min(next + count - 1);
                let events: String = (next..=upto).map(|event| format!(" {event}:q1")).collect();
                let last = (next..=upto).map(|event| format!("{event}:last={event}"));
                let state = last.collect::<Vec<_>>().join(",");
                let state = if state.is_empty() {
                    state
                } else {
                    format!(" state={state}")
                };
                let line = format!("advance s1 step={step} upto={upto}{events}{state}");
                self.line(&line);
                if *again {
                    self.line(&line);
                }
            }
            Op::Take(count) => {
                let nonce = self.world.data.log.len();
                let received = self.line(&format!("receive q1 max={count} nonce={nonce}"));
                let Outcome::Received(leases) = received else {
                    panic!("{received:?}")
                };
                for lease in leases {
                    let text = self.world.data.text(lease.payload);
                    self.taken.push(text.parse().unwrap());
                    self.line(&format!("ack q1 {}#1/{nonce}", lease.receipt.sequence));
                }
            }
            Op::Wait(ms) => {
                self.world.at = self.world.at.plus_ms(*ms);
                self.line("tick");
            }
            Op::Reopen => self.world.data.reopen(),
            Op::Migrate(completes) => self.migrate(*completes),
        }
    }

    /// Returns the last event according to the plugin's state.
    fn last_in_state(&self) -> Option<u64> {
        let query = Query::State {
            subscription: SubscriptionId(1),
            step: None,
            of_next: false,
            wanted: StateSelection::Keys(vec!["last".to_owned()]),
        };
        match self.world.data.machine.query(&query).unwrap() {
            QueryResponse::State(entries) => {
                let (_, value) = entries.first()?;
                std::str::from_utf8(&value.bytes).unwrap().parse().ok()
            }
            other => panic!("{other:?}"),
        }
    }

    /// Delivers and consumes all remaining events.
    fn finish(&mut self) -> Cursor {
        loop {
            self.step(&Op::Advance(100, true));
            self.step(&Op::Take(100));
            let (cursor, last) = self.cursor();
            if cursor.lag(last) == 0 {
                return cursor;
            }
        }
    }
}

fn step() -> impl Strategy<Value = Op> {
    prop_oneof![
        4 => (1..6_u64).prop_map(Op::Publish),
        4 => (1..8_u64, any::<bool>()).prop_map(|(count, again)| Op::Advance(count, again)),
        2 => (1..6_u64).prop_map(Op::Take),
        1 => (0..90_000_000_u64).prop_map(Op::Wait),
        1 => Just(Op::Reopen),
        1 => any::<bool>().prop_map(Op::Migrate),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(ProptestConfig::default().cases / 8))]

    #[test]
    fn each_event_comes_once_and_in_order(
        bytes in prop_oneof![Just(1_u64 << 20), 10..40_u64],
        steps in vec(step(), 1..40),
    ) {
        let mut run = Run::new(bytes);
        steps.iter().for_each(|step| run.step(step));
        let missed = run.finish().missed;
        prop_assert!(run.taken.is_sorted_by(|one, next| one < next), "{:?}", run.taken);
        prop_assert_eq!(run.taken.len() as u64 + missed, run.published);
        prop_assert_eq!(run.last_in_state(), run.taken.last().copied());
    }
}
