//! The write-only fields of a project file. They are kept apart from the other settings, so no
//! difference, digest or error can contain a secret.
//!
//! The names of a resource's secrets, called their *outline*, are not secret. Once the file has
//! named a member such as `push.headers`, its outline is compared as a field. Until then, the
//! stored secrets are left alone.

use std::collections::BTreeSet;
use std::path::PathBuf;

use millrace_trust::text;
use serde_json::{Map, Value};

use super::references::{Directory, ENV, FILE, argument};
use crate::config::fields::Fields;
use crate::config::project::record::Record;
use crate::config::project::yaml::{Content, Invalid, Node, Position};

/// A placeholder that is valid for every signature scheme, as a header and as a credential. It is
/// used only in dry runs.
const PLACEHOLDER: &str = "whsec_U3RhbmRzSW5Gb3JBU2VjcmV0SW5BUGxhbg==";
const PLACEHOLDER_URL: &str = "https://stand-in.invalid/";

/// The form of a write-only member: one secret or secret URL, a list of secrets, or secrets by name.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Shape {
    Text,
    Url,
    List,
    Map,
}

/// The outline of a list of secrets, which have no names that could be compared.
const HIDDEN: &str = "(secret)";

/// A write-only member of a field.
#[derive(Clone, Copy, Debug, PartialEq)]
struct SecretMember {
    kind: &'static str,
    field: &'static str,
    /// Its name in the field, or its path with dots.
    member: &'static str,
    shape: Shape,
    /// A required member is always present, so it has no outline.
    optional: bool,
}

impl SecretMember {
    /// Returns the name of the member's outline among the [`Fields`].
    fn outline_field(&self) -> String {
        format!("{}.{}", self.field, self.member)
    }

    /// Returns the keys that lead from the resource to the member's parent, and the member's own.
    fn path(&self) -> (Vec<&'static str>, &'static str) {
        let mut keys = Vec::from_iter([self.field].into_iter().chain(self.member.split('.')));
        let last = keys.pop().unwrap_or_default();
        (keys, last)
    }
}

#[rustfmt::skip]
const SECRET_MEMBERS: [SecretMember; 7] = [
    SecretMember { kind: "queues", field: "push", member: "oauth.client_secret", shape: Shape::Text,
        optional: false },
    SecretMember { kind: "queues", field: "push", member: "secrets", shape: Shape::List,
        optional: true },
    SecretMember { kind: "queues", field: "push", member: "headers", shape: Shape::Map,
        optional: true },
    SecretMember { kind: "topics", field: "webhook", member: "secrets", shape: Shape::List,
        optional: false },
    SecretMember { kind: "notifiers", field: "webhook", member: "secrets", shape: Shape::List,
        optional: true },
    SecretMember { kind: "notifiers", field: "slack", member: "url", shape: Shape::Url,
        optional: false },
    SecretMember { kind: "links", field: "remote", member: "credentials", shape: Shape::Map,
        optional: true },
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

/// A secret value, which `Debug` does not print.
#[derive(Clone)]
struct Hidden(String);

impl std::fmt::Debug for Hidden {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Hidden")
    }
}

/// The secrets of a resource in the file.
#[derive(Clone, Debug, Default)]
pub(in crate::config::project) struct Secrets {
    /// The write-only members of the resource's kind. The references are `None` for a member that
    /// the file does not name.
    members: Vec<(SecretMember, Option<Vec<Reference>>)>,
}

/// The `secrets` of a lookup.
#[derive(Clone, Debug, Default)]
pub(super) struct NamedSecrets(Vec<Reference>);

impl NamedSecrets {
    pub(super) fn parse(node: &Node, directory: &Directory) -> Result<Self, Invalid> {
        let is_single = argument(node, ENV).or(argument(node, FILE)).is_some();
        let entries = node.entries("`secrets`")?;
        if is_single || entries.is_empty() {
            return Err(node.error("`secrets` must map names to secrets"));
        }

        let references = entries
            .iter()
            .map(|entry| reference(&entry.key, &entry.value, directory));
        references.collect::<Result<_, _>>().map(Self)
    }

    pub(super) fn names(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(|reference| reference.name.as_str())
    }

    /// Reads the values from the environment and from files.
    pub(super) fn read(&self) -> Result<Map<String, Value>, Invalid> {
        let mut values = Map::new();
        for reference in &self.0 {
            let value = reference
                .source
                .read()
                .map_err(|why| reference.at.error(why))?;
            values.insert(reference.name.clone(), value.into());
        }
        Ok(values)
    }
}

/// Removes the write-only members from a resource.
pub(super) fn take(
    kind: &str,
    resource: &mut Node,
    directory: &Directory,
) -> Result<Secrets, Invalid> {
    let mut members = Vec::new();
    for secret in SECRET_MEMBERS.into_iter().filter(|it| it.kind == kind) {
        let (keys, last) = secret.path();
        let parent = keys.into_iter().try_fold(&mut *resource, Node::get_mut);
        let node = parent.and_then(|it| it.remove(last));
        let references = node.map(|it| references(&secret, &it, directory));
        members.push((secret, references.transpose()?));
    }
    Ok(Secrets { members })
}

fn references(
    secret: &SecretMember,
    node: &Node,
    directory: &Directory,
) -> Result<Vec<Reference>, Invalid> {
    let parse = |name: &str, node: &Node| reference(name, node, directory);
    let is_single = argument(node, ENV).or(argument(node, FILE)).is_some();
    match (secret.shape, &node.content) {
        (Shape::List, Content::List(items)) => items.iter().map(|it| parse("", it)).collect(),
        (Shape::Map, Content::Map(entries)) if !is_single => {
            entries.iter().map(|it| parse(&it.key, &it.value)).collect()
        }
        (Shape::Map, _) => {
            let message = format!("`{}` must map names to secrets", secret.member);
            Err(node.at.error(message))
        }
        _ => parse("", node).map(|it| vec![it]),
    }
}

fn reference(name: &str, node: &Node, directory: &Directory) -> Result<Reference, Invalid> {
    let source = match (argument(node, ENV), argument(node, FILE)) {
        (Some(name), _) => Source::Variable(name.text("the name of a variable")?.to_owned()),
        (_, Some(path)) => Source::File(directory.0.join(path.text("a path")?)),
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

impl Secrets {
    pub(in crate::config::project) fn is_empty(&self) -> bool {
        self.members.iter().all(|(_, declared)| declared.is_none())
    }

    /// Returns whether the file has secrets in this field.
    pub(in crate::config::project) fn are_in(&self, field: &str) -> bool {
        let mut members = self.members.iter();
        members.any(|(secret, declared)| secret.field == field && declared.is_some())
    }

    /// Reads the values from the environment and from files.
    pub(super) fn read(&mut self) -> Result<(), Invalid> {
        let declared = self.members.iter_mut().filter_map(|(_, it)| it.as_mut());
        for reference in declared.flatten() {
            let value = reference.source.read();
            reference.value = Some(Hidden(value.map_err(|why| reference.at.error(why))?));
        }
        Ok(())
    }

    /// Adds the outlines of the file's secrets to `fields`.
    pub(in crate::config::project) fn outlined(&self, mut fields: Fields) -> Fields {
        for (secret, declared) in self.members.iter().filter(|(it, _)| it.optional) {
            let names = declared.iter().flatten().map(|it| &it.name);
            fields.set(&secret.outline_field(), outline(secret, names).as_ref());
        }
        fields
    }

    /// Adds to `fields` the outlines of the secrets that the broker stores, from its `response`.
    pub(in crate::config::project) fn add_stored_outlines(
        &self,
        response: &Value,
        fields: &mut Fields,
    ) {
        let recorded_fields = Record::from_response(response).unwrap_or_default().fields;
        for (secret, declared) in &self.members {
            if !secret.optional || !response[secret.field].is_object() {
                continue;
            }
            let is_recorded = recorded_fields.contains_key(&secret.outline_field());
            let value = match secret.shape {
                Shape::Map if is_recorded || declared.is_some() => {
                    let stored = response[secret.field][secret.member].as_object();
                    outline(secret, stored.into_iter().flat_map(|it| it.keys()))
                }
                _ => is_recorded.then(|| HIDDEN.into()),
            };
            fields.set(&secret.outline_field(), value.as_ref());
        }
    }

    /// Replaces the outlines in the `body` of a `PUT` with the secrets. `before` and `after` have
    /// the old and the new outlines. Values that have not been read get placeholders. The `drifted`
    /// fields get no values: a secret must not go to an endpoint that was set outside the project.
    pub(in crate::config::project) fn add_to(
        &self,
        body: &mut Value,
        before: &Fields,
        after: &Fields,
        drifted: &[String],
    ) {
        for (secret, declared) in &self.members {
            let outline_field = secret.outline_field();
            body.as_object_mut()
                .and_then(|it| it.remove(&outline_field));
            let had_secrets = !before.get(&outline_field).is_null();
            let new_outline = after.get(&outline_field);
            let is_drifted = drifted.iter().any(|it| it == secret.field);
            let references = if is_drifted {
                None
            } else {
                declared.as_deref()
            };
            let member = match (secret.shape, references) {
                (Shape::Map, _) if declared.is_some() || had_secrets => {
                    // `null` keeps the stored value.
                    let value_of = |name: &str| {
                        let reference = references.into_iter().flatten().find(|it| it.name == name);
                        reference.map_or(Value::Null, |it| it.value_or(PLACEHOLDER))
                    };
                    let names = new_outline.as_array().into_iter().flatten();
                    names
                        .filter_map(Value::as_str)
                        .map(|name| (name, value_of(name)))
                        .collect()
                }
                (Shape::Text, Some([text])) => text.value_or(PLACEHOLDER),
                (Shape::Url, Some([url])) => url.value_or(PLACEHOLDER_URL),
                (Shape::List, Some(list)) => {
                    list.iter().map(|it| it.value_or(PLACEHOLDER)).collect()
                }
                // An empty list removes the stored secrets.
                (Shape::List, None) if had_secrets && new_outline.is_null() => {
                    Value::Array(Vec::new())
                }
                _ => continue,
            };
            let (keys, last) = secret.path();
            let parent = keys
                .into_iter()
                .try_fold(&mut *body, |it, key| it.get_mut(key));
            if let Some(Value::Object(parent)) = parent {
                parent.insert(last.to_owned(), member);
            }
        }
    }
}

/// Returns the outline of the secrets with these names, unless there are none.
fn outline<'n>(secret: &SecretMember, names: impl Iterator<Item = &'n String>) -> Option<Value> {
    let names = BTreeSet::from_iter(names);
    if names.is_empty() {
        return None;
    }
    Some(match secret.shape {
        Shape::Map => names.into_iter().map(String::as_str).collect(),
        _ => HIDDEN.into(),
    })
}

impl Reference {
    fn value_or(&self, placeholder: &str) -> Value {
        self.value.as_ref().map_or(placeholder, |it| &it.0).into()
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
            secret if secret.contains(['\n', '\r']) => Err(format!(
                "{name} has several lines: each secret needs its own reference"
            )),
            secret => Ok(secret.to_owned()),
        }
    }
}
