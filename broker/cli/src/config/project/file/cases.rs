//! Parses the member `tests` of a project file.

use std::collections::BTreeMap;

use serde_json::{Map, Value};

use super::lookups::{self, Definitions};
use super::references::{Directory, argument};
use super::responses::{self, Responses};
use crate::catalog::queue::feed;
use crate::config::key::Key;
use crate::config::project::yaml::{Invalid, Node, Position};

/// The key of an item of `publish` that lets time pass.
const WAIT: &str = "wait_seconds";

/// The most that the waits of a test may add up to: ten years.
const WAIT_SECONDS_MAX: u32 = 3_650 * 86_400;

/// The data and attributes of an event, as a test writes them.
pub(in crate::config::project) type Message = Map<String, Value>;

/// One test.
#[derive(Clone, Debug)]
pub(in crate::config::project) struct Case {
    pub(in crate::config::project) name: String,
    pub(in crate::config::project) at: Position,
    pub(in crate::config::project) events: Vec<Input>,
    /// The rows and dummy secrets that replace those of the file or the broker.
    pub(in crate::config::project) lookups: Definitions,
    /// What the endpoints of queues with a reply respond.
    pub(in crate::config::project) responses: BTreeMap<Key, Responses>,
    /// The time that passes after the last event.
    pub(in crate::config::project) final_wait_seconds: u32,
    /// The expected messages by queue. All other queues must stay empty.
    pub(in crate::config::project) expected: BTreeMap<String, Vec<Message>>,
}

impl Case {
    /// Returns whether the push of a queue with this configuration runs in the test.
    pub(in crate::config::project) fn runs_push(&self, queue: &Key, config: &Value) -> bool {
        let push = &config["push"];
        let is_paused = config["paused"] == true || push["paused"] == true;
        (feed::is_relay(push) && !is_paused) || self.responses.contains_key(queue)
    }
}

/// An event that a test publishes or sends.
#[derive(Clone, Debug)]
pub(in crate::config::project) struct Input {
    /// The time that passes before the event.
    pub(in crate::config::project) wait_seconds: u32,
    /// `topics` or `queues`.
    pub(in crate::config::project) kind: &'static str,
    pub(in crate::config::project) target: String,
    pub(in crate::config::project) event: Message,
    /// The error code with which the broker must refuse the event, if any.
    pub(in crate::config::project) refused: Option<String>,
}

/// Reads the tests. `is_declared` says whether the file has or uses a resource, and `push_of`
/// returns the setting `push` of a queue.
pub(super) fn read(
    tests: &Node,
    directory: &Directory,
    lookups: &Definitions,
    is_declared: &dyn Fn(&str, &str) -> bool,
    push_of: &dyn Fn(&Key) -> Value,
) -> Result<Vec<Case>, Invalid> {
    let reader = Reader {
        directory,
        lookups,
        is_declared,
        push_of,
    };
    let tests = (1..).zip(tests.items("`tests`")?);
    tests
        .map(|(number, test)| reader.case(number, test))
        .collect()
}

struct Reader<'r> {
    directory: &'r Directory,
    /// The lookups that the file defines.
    lookups: &'r Definitions,
    is_declared: &'r dyn Fn(&str, &str) -> bool,
    push_of: &'r dyn Fn(&Key) -> Value,
}

impl Reader<'_> {
    fn case(&self, number: usize, test: &Node) -> Result<Case, Invalid> {
        const KEYS: [&str; 6] = [
            "name",
            "lookups",
            "responses",
            "publish",
            "expect",
            "refused",
        ];
        let mut entries = test.entries("a test")?.iter();
        if let Some(unknown) = entries.find(|entry| !KEYS.contains(&entry.key.as_str())) {
            let message = format!(
                "unknown key {:?}; a test has {}",
                unknown.key,
                KEYS.join(", ")
            );
            return Err(unknown.at.error(message));
        }

        let text = |key| match test.get(key) {
            Some(node) => node.text(key).map(|text| Some(text.to_owned())),
            None => Ok(None),
        };
        let refused = text("refused")?;
        let publish = test
            .get("publish")
            .ok_or_else(|| test.at.error("a test needs `publish`"))?;

        let mut events = Vec::new();
        let mut wait_seconds = 0;
        let mut seconds_left = WAIT_SECONDS_MAX;
        for item in publish.items("`publish`")? {
            if let Some(wait) = argument(item, WAIT) {
                let seconds = read_wait(wait, seconds_left)?;
                seconds_left -= seconds;
                wait_seconds += seconds;
            } else {
                events.push(self.input(item.clone(), refused.clone(), wait_seconds)?);
                wait_seconds = 0;
            }
        }

        let mut expected = BTreeMap::new();
        for entry in test.entries_of("expect", "`expect`")? {
            self.check_declared("queues", &entry.key, entry.at)?;
            let messages = entry.value.items("the messages of a queue")?.iter();
            let messages: Result<_, _> = messages.map(|node| self.message(node)).collect();
            expected.insert(entry.key.clone(), messages?);
        }

        Ok(Case {
            name: text("name")?.unwrap_or_else(|| format!("test {number}")),
            at: test.at,
            events,
            lookups: lookups::read_for_test(test, self.lookups, self.directory)?,
            responses: self.responses(test)?,
            final_wait_seconds: wait_seconds,
            expected,
        })
    }

    fn responses(&self, test: &Node) -> Result<BTreeMap<Key, Responses>, Invalid> {
        let mut by_queue = BTreeMap::new();
        for entry in test.entries_of("responses", "`responses`")? {
            let queue = Key::parse(None, "queues", &entry.key);
            let responses = responses::read(entry, &(self.push_of)(&queue), self.directory)?;
            by_queue.insert(queue, responses);
        }
        Ok(by_queue)
    }

    /// Reads an event. `refused` is the test's error code, which the event's own overrides.
    fn input(
        &self,
        mut node: Node,
        mut refused: Option<String>,
        wait_seconds: u32,
    ) -> Result<Input, Invalid> {
        let (kind, target) = match (node.remove("topic"), node.remove("queue")) {
            (Some(topic), None) => ("topics", topic),
            (None, Some(queue)) => ("queues", queue),
            _ => {
                let message =
                    "an event needs either `topic` or `queue`; a wait has only `wait_seconds`";
                return Err(node.error(message));
            }
        };
        let name = target.text("a name")?;
        self.check_declared(kind, name, target.at)?;
        if let Some(code) = node.remove("refused") {
            refused = Some(code.text("`refused`")?.to_owned());
        }
        Ok(Input {
            wait_seconds,
            kind,
            target: name.to_owned(),
            refused,
            event: self.message(&node)?,
        })
    }

    fn message(&self, node: &Node) -> Result<Message, Invalid> {
        match self.directory.value("", node)? {
            Value::Object(members) => Ok(members),
            _ => Err(node.error("a message must be a mapping, such as {data: 1}")),
        }
    }

    fn check_declared(&self, kind: &str, name: &str, at: Position) -> Result<(), Invalid> {
        if (self.is_declared)(kind, name) {
            Ok(())
        } else {
            Err(at.error(format!(
                "{name:?} is not among the {kind} that the file has or uses"
            )))
        }
    }
}

fn read_wait(node: &Node, seconds_left: u32) -> Result<u32, Invalid> {
    match node.value().as_u64().map(u32::try_from) {
        Some(Ok(seconds)) if seconds <= seconds_left => Ok(seconds),
        _ => Err(node.error(format!(
            "`{WAIT}` must be a whole number, and add up to at most {WAIT_SECONDS_MAX} in a test"
        ))),
    }
}
