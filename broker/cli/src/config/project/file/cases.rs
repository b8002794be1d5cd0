//! Parses the member `tests` of a project file.

use std::collections::BTreeMap;

use serde_json::{Map, Value};

use super::references::Directory;
use crate::config::project::yaml::{Invalid, Node, Position};

/// The data and attributes of an event, as a test writes them.
pub(in crate::config::project) type Message = Map<String, Value>;

/// One test.
#[derive(Clone, Debug)]
pub(in crate::config::project) struct Case {
    pub(in crate::config::project) name: String,
    pub(in crate::config::project) at: Position,
    pub(in crate::config::project) events: Vec<Input>,
    /// The expected messages by queue. All other queues must stay empty.
    pub(in crate::config::project) expected: BTreeMap<String, Vec<Message>>,
}

/// An event that a test publishes or sends.
#[derive(Clone, Debug)]
pub(in crate::config::project) struct Input {
    /// `topics` or `queues`.
    pub(in crate::config::project) kind: &'static str,
    pub(in crate::config::project) target: String,
    pub(in crate::config::project) event: Message,
    /// The error code with which the broker must refuse the event, if any.
    pub(in crate::config::project) refused: Option<String>,
}

/// Reads the tests. `is_declared` says whether the file has a resource of this kind and name.
pub(super) fn read(
    tests: &Node,
    directory: &Directory,
    is_declared: &dyn Fn(&str, &str) -> bool,
) -> Result<Vec<Case>, Invalid> {
    let reader = Reader {
        directory,
        is_declared,
    };
    let tests = (1..).zip(tests.items("`tests`")?);
    tests
        .map(|(number, test)| reader.case(number, test))
        .collect()
}

struct Reader<'r> {
    directory: &'r Directory,
    is_declared: &'r dyn Fn(&str, &str) -> bool,
}

impl Reader<'_> {
    fn case(&self, number: usize, test: &Node) -> Result<Case, Invalid> {
        const KEYS: [&str; 4] = ["name", "publish", "expect", "refused"];
        let mut entries = test.entries("a test")?.iter();
        if let Some(other) = entries.find(|it| !KEYS.contains(&it.key.as_str())) {
            let (key, known_keys) = (&other.key, KEYS.join(", "));
            let message = format!("unknown key {key:?}; a test has {known_keys}");
            return Err(other.at.error(message));
        }
        let text = |key| match test.get(key) {
            Some(node) => node.text(key).map(|it| Some(it.to_owned())),
            None => Ok(None),
        };
        let refused = text("refused")?;
        let publish = test
            .get("publish")
            .ok_or_else(|| test.at.error("a test needs `publish`"))?;
        let events = publish.items("`publish`")?.iter();
        let events = events.map(|it| self.input(it.clone(), refused.clone()));
        let mut expected = BTreeMap::new();
        for entry in test.entries_of("expect", "`expect`")? {
            self.check_declared("queues", &entry.key, entry.at)?;
            let messages = entry.value.items("the messages of a queue")?.iter();
            let messages: Result<_, _> = messages.map(|it| self.message(it)).collect();
            expected.insert(entry.key.clone(), messages?);
        }
        Ok(Case {
            name: text("name")?.unwrap_or_else(|| format!("test {number}")),
            at: test.at,
            events: events.collect::<Result<_, _>>()?,
            expected,
        })
    }

    /// Reads an event. `refused` is the test's error code, which the event's own overrides.
    fn input(&self, mut node: Node, mut refused: Option<String>) -> Result<Input, Invalid> {
        let (kind, target) = match (node.remove("topic"), node.remove("queue")) {
            (Some(topic), None) => ("topics", topic),
            (None, Some(queue)) => ("queues", queue),
            _ => return Err(node.at.error("an event needs either `topic` or `queue`")),
        };
        let name = target.text("a name")?;
        self.check_declared(kind, name, target.at)?;
        if let Some(code) = node.remove("refused") {
            refused = Some(code.text("`refused`")?.to_owned());
        }
        Ok(Input {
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
            Err(at.error(format!("{name:?} is not among the file's {kind}")))
        }
    }
}
