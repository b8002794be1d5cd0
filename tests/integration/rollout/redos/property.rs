//! A backtest predicts exactly what a redo does, in random histories with consumers, dead letters,
//! deployments and earlier redos. `REDO_CASES` sets the number of histories per thread, and
//! `REDO_SEED` the seed of the first.

use std::collections::BTreeMap;

use fastrand::Rng;
use millrace_tests::eventually;
use serde_json::{Value, json};

use super::scripted::{Scene, TIMEOUT, broker};
use crate::scene::settle;

const QUEUES: [&str; 4] = ["a", "b", "c", "dead"];

/// Parts of a script, and so kinds of events.
const KINDS: usize = 3;

/// How many messages there are of each event, queue and data.
type Messages = BTreeMap<(usize, char, char), usize>;

/// The outputs of a script for an event; `None` if it fails. All spellings of its data are `S`.
fn outputs(script: &str, (id, kind): (usize, usize)) -> Option<Messages> {
    let part: Vec<char> = script.split(',').nth(kind).unwrap().chars().collect();
    let mut messages = Messages::new();
    for output in part.as_chunks::<2>().0 {
        let data = Some(output[1]).filter(char::is_ascii_digit);
        *messages
            .entry((id, output[0], data.unwrap_or('S')))
            .or_default() += 1;
    }
    (part != ['!']).then_some(messages)
}

fn script(rng: &mut Rng) -> String {
    let mut part = || match rng.usize(..10) {
        0 => "!".to_owned(),
        1 => String::new(),
        draw => {
            let output = |_| [rng.choice("aabc".as_bytes()), rng.choice("SCR1".as_bytes())];
            let outputs = (0..[1, 1, 2, 3][draw % 4]).flat_map(output);
            outputs.flatten().map(|byte| char::from(*byte)).collect()
        }
    };
    [(); KINDS].map(|()| part()).join(",")
}

struct History {
    scene: Scene,
    rng: Rng,
    /// The deployed script, and all that were used.
    deployed: String,
    scripts: Vec<String>,
    events: Vec<(usize, usize)>,
    acked: Messages,
    leased: Vec<(&'static str, Vec<Value>)>,
    /// The messages that were sent and not retracted, as the broker has reported them.
    total: u64,
    /// The steps so far, for the message of a failure.
    log: Vec<String>,
}

impl History {
    fn run(scene: Scene, seed: u64) {
        let mut rng = Rng::with_seed(seed);
        let deployed = script(&mut rng);
        scene.subscribe(&deployed, json!({}));
        let mut history = Self {
            scene,
            rng,
            log: vec![format!("seed {seed}"), format!("deploy {deployed}")],
            scripts: vec![deployed.clone()],
            deployed,
            events: Vec::new(),
            acked: Messages::new(),
            leased: Vec::new(),
            total: 0,
        };
        history.publish();
        for _ in 0..4 {
            (0..5).for_each(|_| history.step());
            history.redo();
        }
    }

    fn step(&mut self) {
        let queue = ["a", "a", "b", "c"][self.rng.usize(..4)];
        match self.rng.usize(..10) {
            0 => self.publish(),
            1 => {
                self.deployed = self.choose_script();
                self.log.push(format!("deploy {}", self.deployed));
                self.scene.subscribe(&self.deployed, json!({}));
            }
            2 | 3 => self.consume(queue, "ack"),
            4..=6 if queue != "c" => self.consume(queue, "reject"),
            4..=7 => self.consume(queue, "hold"),
            8 => {
                self.log.push("redrive".to_owned());
                self.scene.call("dead", "redrive", &json!({"max": 2}));
            }
            _ => {
                self.log.push("nack".to_owned());
                for (queue, messages) in std::mem::take(&mut self.leased) {
                    self.settle(queue, "nack", &messages);
                }
            }
        }
    }

    /// A new script, or as often one that was used before.
    fn choose_script(&mut self) -> String {
        if self.rng.bool() {
            return self.scripts[self.rng.usize(..self.scripts.len())].clone();
        }
        let script = script(&mut self.rng);
        self.scripts.push(script.clone());
        script
    }

    fn publish(&mut self) {
        let first = self.events.len();
        let events = Vec::from_iter((first..first + 4).map(|id| (id, self.rng.usize(..KINDS))));
        self.log.push(format!("publish {events:?}"));
        self.scene.publish(&events);
        let outputs = events.iter().filter_map(|it| outputs(&self.deployed, *it));
        self.total += outputs.flat_map(Messages::into_values).sum::<usize>() as u64;
        self.events.extend(events);
        self.wait_for_messages();
    }

    fn consume(&mut self, queue: &'static str, verb: &str) {
        let request = json!({"max": self.rng.usize(1..5), "visibility_seconds": 3600});
        let received = self.scene.call(queue, "receive", &request);
        let messages = received["messages"].as_array().unwrap().clone();
        let ids = Vec::from_iter(messages.iter().map(|it| it["event"]["id"].to_string()));
        self.log.push(format!("{verb} {queue} {ids:?}"));
        match verb {
            _ if messages.is_empty() => {}
            "hold" => self.leased.push((queue, messages)),
            _ => {
                self.settle(queue, verb, &messages);
                if verb == "ack" {
                    add(&mut self.acked, queue, &messages);
                }
            }
        }
    }

    fn settle(&self, queue: &str, verb: &str, messages: &[Value]) {
        let (client, queue) = (&self.scene.client, self.scene.queue(queue));
        settle(client, &queue, verb, messages, json!({})).expect(200);
    }

    /// The messages in these states. Dead letters count for the queue that they came from.
    fn messages(&self, states: &str) -> Messages {
        let mut messages = Messages::new();
        for queue in QUEUES {
            add(&mut messages, queue, &self.scene.peek(queue, states));
        }
        messages
    }

    /// All messages that exist or were acked, once those for other groups have arrived. Their
    /// number must agree with what the redos have reported.
    fn wait_for_messages(&self) -> Messages {
        let mut all = Messages::new();
        let what = format!("{} messages after {:#?}", self.total, self.log);
        eventually(&what, TIMEOUT, || {
            all = self.messages("ready,delayed,leased");
            for (key, count) in &self.acked {
                *all.entry(*key).or_default() += count;
            }
            all.values().sum::<usize>() as u64 == self.total
        });
        all
    }

    fn redo(&mut self) {
        let script = self.choose_script();
        self.log.push(format!("redo {script}"));
        let (scene, log) = (&self.scene, &self.log);
        let report = scene.backtest(&script);
        let differs =
            |it: &&(usize, usize)| outputs(&script, **it) != outputs(&self.deployed, **it);
        assert_eq!(
            report["changed"],
            self.events.iter().filter(differs).count(),
            "{log:#?}"
        );
        assert_eq!(scene.redo(&script, true), report["redo"], "dry: {log:#?}");
        let done = scene.redo(&script, false);
        assert_eq!(done, report["redo"], "{log:#?}");
        for queue in QUEUES {
            let [recalled, _, sent] = scene.counts(&done, queue);
            self.total = self.total + sent - recalled;
        }
        let (all, waiting) = (self.wait_for_messages(), self.messages("ready,delayed"));
        for event in &self.events {
            let Some(wanted) = outputs(&script, *event) else {
                continue;
            };
            let mut waiting = waiting.keys().filter(|key| key.0 == event.0);
            let wrong = waiting.find(|key| !wanted.contains_key(*key));
            assert_eq!(wrong, None, "a wrong message waits: {log:#?}");
            for (key, count) in &wanted {
                let ever = self.scripts.iter().filter_map(|it| outputs(it, *event));
                let most = ever.filter_map(|it| it.get(key).copied()).max().unwrap();
                let found = all.get(key).copied().unwrap_or(0);
                assert!(
                    (*count..=most).contains(&found),
                    "{found} of {key:?}: {log:#?}"
                );
            }
        }
        assert_eq!(
            scene.backtest(&script)["redo"]["changed"],
            0,
            "again: {log:#?}"
        );
    }
}

fn add(all: &mut Messages, queue: &str, messages: &[Value]) {
    for message in messages {
        let queue = message["dead_letter"]["queue"].as_str().unwrap_or(queue);
        let event = &message["event"];
        let id = event["id"].as_str().unwrap().split('#').next().unwrap();
        let data = event["data"].to_string().chars().next();
        let data = data.filter(char::is_ascii_digit).unwrap_or('S');
        let key = (id.parse().unwrap(), queue.chars().last().unwrap(), data);
        *all.entry(key).or_default() += 1;
    }
}

#[test]
fn a_backtest_predicts_exactly_what_a_redo_does() {
    /// A node runs no more backtests at once.
    const THREADS: u64 = 4;
    let cases = std::env::var("REDO_CASES").map_or(1, |cases| cases.parse().unwrap());
    let first: u64 = std::env::var("REDO_SEED").map_or(0, |seed| seed.parse().unwrap());
    let broker = broker("2");
    std::thread::scope(|scope| {
        for thread in first..first + THREADS {
            let clients = Vec::from_iter((0..cases).map(|_| broker.client()));
            scope.spawn(move || {
                for (seed, client) in (thread..).step_by(THREADS as usize).zip(clients) {
                    let scene = Scene::new(client, &format!("t{seed}"), 1 + seed / 2 % 2);
                    History::run(scene, seed);
                }
            });
        }
    });
}
