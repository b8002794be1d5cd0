//! The write-only fields of a project file. They are kept apart from the other settings, so no
//! difference, digest or error can contain a secret.

use std::path::PathBuf;

use millrace_trust::text;
use serde_json::Value;

use super::references::{Directory, ENV, FILE, argument};
use crate::config::project::yaml::{Content, Invalid, Node, Position};

/// Valid for every signature scheme, as a header and as a credential. It is never stored.
const STAND_IN: &str = "whsec_U3RhbmRzSW5Gb3JBU2VjcmV0SW5BUGxhbg==";
const STAND_IN_URL: &str = "https://stand-in.invalid/";

#[derive(Clone, Copy, Debug)]
enum Shape {
    Url,
    List,
    Map,
}

/// The kind, the field, and its write-only member.
const PLACES: [(&str, &str, &str, Shape); 6] = [
    ("queues", "push", "secrets", Shape::List),
    ("queues", "push", "headers", Shape::Map),
    ("topics", "webhook", "secrets", Shape::List),
    ("notifiers", "webhook", "secrets", Shape::List),
    ("notifiers", "slack", "url", Shape::Url),
    ("links", "remote", "credentials", Shape::Map),
];

#[derive(Clone, Debug)]
enum Source {
    Variable(String),
    File(PathBuf),
}

#[derive(Clone, Debug)]
struct Reference {
    /// The key in a mapping.
    name: String,
    at: Position,
    source: Source,
    /// The secret, once it has been read.
    value: Option<Hidden>,
}

#[derive(Clone)]
struct Hidden(String);

impl std::fmt::Debug for Hidden {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Hidden")
    }
}

/// A write-only member of a resource.
#[derive(Clone, Debug)]
pub(in crate::config::project) struct Secret {
    /// The field of the resource that has the member, such as `push`.
    pub(in crate::config::project) field: &'static str,
    member: &'static str,
    shape: Shape,
    references: Vec<Reference>,
}

/// Removes the write-only members from a resource.
pub(super) fn take(
    kind: &str,
    resource: &mut Node,
    within: &Directory,
) -> Result<Vec<Secret>, Invalid> {
    let mut secrets = Vec::new();
    for (_, field, member, shape) in PLACES.into_iter().filter(|it| it.0 == kind) {
        let Some(node) = resource.get_mut(field).and_then(|it| it.remove(member)) else {
            continue;
        };
        let one = |name: &str, node: &Node| reference(name, node, within);
        let is_single = argument(&node, ENV).or(argument(&node, FILE)).is_some();
        let references = match (shape, &node.content) {
            (Shape::List, Content::List(items)) => items.iter().map(|it| one("", it)).collect(),
            (Shape::Map, Content::Map(all)) if !is_single => {
                all.iter().map(|it| one(&it.key, &it.value)).collect()
            }
            (Shape::Map, _) => Err(node
                .at
                .error(format!("`{member}` must map names to secrets"))),
            _ => one("", &node).map(|it| vec![it]),
        };
        secrets.push(Secret {
            field,
            member,
            shape,
            references: references?,
        });
    }
    Ok(secrets)
}

fn reference(name: &str, node: &Node, within: &Directory) -> Result<Reference, Invalid> {
    let source = match (argument(node, ENV), argument(node, FILE)) {
        (Some(name), _) => Source::Variable(name.text("the name of a variable")?.to_owned()),
        (_, Some(path)) => Source::File(within.0.join(path.text("a path")?)),
        _ => {
            let message = "a secret must not be in the file: write {$env: NAME} or {$file: PATH}";
            return Err(node.at.error(message));
        }
    };
    Ok(Reference {
        name: name.to_owned(),
        at: node.at,
        source,
        value: None,
    })
}

impl Secret {
    /// Reads the values from the environment and from files.
    pub(super) fn read(&mut self) -> Result<(), Invalid> {
        for reference in &mut self.references {
            let value = reference
                .source
                .read()
                .map_err(|why| reference.at.error(why))?;
            reference.value = Some(Hidden(value));
        }
        Ok(())
    }

    /// Adds the member to a resource, with stand-ins for the values that have not been read.
    pub(in crate::config::project) fn add_to(&self, body: &mut Value) {
        let value = |it: &Reference, stand_in: &str| {
            Value::from(it.value.as_ref().map_or(stand_in, |it| it.0.as_str()))
        };
        let mut all = self.references.iter();
        let member = match self.shape {
            Shape::Url => all
                .next()
                .map(|it| value(it, STAND_IN_URL))
                .unwrap_or_default(),
            Shape::List => all.map(|it| value(it, STAND_IN)).collect(),
            Shape::Map => all.map(|it| (&it.name, value(it, STAND_IN))).collect(),
        };
        if let Some(Value::Object(field)) = body.get_mut(self.field) {
            field.insert(self.member.to_owned(), member);
        }
    }
}

impl Source {
    fn read(&self) -> Result<String, String> {
        let (name, text) = match self {
            Self::Variable(name) => {
                let name_in_errors = format!("the environment variable {name}");
                let unset = |_| format!("{name_in_errors} is not set, or is not UTF-8");
                let text = std::env::var(name).map_err(unset)?;
                (name_in_errors, text)
            }
            Self::File(path) => (path.display().to_string(), text::read(path)?),
        };
        match text.trim() {
            "" => Err(format!("{name} is empty")),
            secret if secret.contains(['\n', '\r']) => Err(format!("{name} has several lines")),
            secret => Ok(secret.to_owned()),
        }
    }
}
