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
use crate::config::project::record::LastApplied;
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
    /// Its name in the field, or its path with dots.
    member: &'static str,
    shape: Shape,
    /// Whether the field is valid without it. A required member is always present, so it has no
    /// outline.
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

    /// Sets the member in the `body` of a resource, unless the body lacks the member's parent.
    fn insert_into(&self, body: &mut Value, value: Value) {
        let (parent_keys, own_key) = self.path();
        let parent = parent_keys
            .into_iter()
            .try_fold(body, |object, key| object.get_mut(key));
        if let Some(Value::Object(parent)) = parent {
            parent.insert(own_key.to_owned(), value);
        }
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

/// Where a secret is read from: `{$env: NAME}` or `{$file: PATH}`.
#[derive(Clone, Debug)]
enum Source {
    Variable(String),
    File(PathBuf),
}

/// One secret in the file.
#[derive(Clone, Debug)]
struct Reference {
    /// Its key in a mapping; empty for a single secret and in a list.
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
        let entries = node.entries("`secrets`")?;
        if is_reference(node) || entries.is_empty() {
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

/// Removes the write-only members from the YAML of a resource, and returns their references.
pub(super) fn take(
    kind: &str,
    resource: &mut Node,
    directory: &Directory,
) -> Result<Secrets, Invalid> {
    let mut members = Vec::new();
    for secret in SECRET_MEMBERS
        .into_iter()
        .filter(|secret| secret.kind == kind)
    {
        let (parent_keys, own_key) = secret.path();
        let parent = parent_keys
            .into_iter()
            .try_fold(&mut *resource, Node::get_mut);

        let declared = match parent.and_then(|parent| parent.remove(own_key)) {
            Some(node) => Some(references(&secret, &node, directory)?),
            None => None,
        };
        members.push((secret, declared));
    }
    Ok(Secrets { members })
}

/// Returns whether `node` is one reference. That is a mapping too, but not one of names to secrets.
fn is_reference(node: &Node) -> bool {
    argument(node, ENV).is_some() || argument(node, FILE).is_some()
}

/// Parses the references in the value of a member. A single one may stand for a list.
fn references(
    secret: &SecretMember,
    node: &Node,
    directory: &Directory,
) -> Result<Vec<Reference>, Invalid> {
    match (secret.shape, &node.content) {
        (Shape::List, Content::List(items)) => items
            .iter()
            .map(|item| reference("", item, directory))
            .collect(),
        (Shape::Map, Content::Map(entries)) if !is_reference(node) => entries
            .iter()
            .map(|entry| reference(&entry.key, &entry.value, directory))
            .collect(),
        (Shape::Map, _) => {
            let message = format!("`{}` must map names to secrets", secret.member);
            Err(node.at.error(message))
        }
        _ => Ok(vec![reference("", node, directory)?]),
    }
}

/// Parses one reference, without reading its secret. Refuses a secret that is written out.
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
    /// Returns whether the file names no write-only member of the resource.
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
        let declared = self
            .members
            .iter_mut()
            .filter_map(|(_, declared)| declared.as_mut());
        for reference in declared.flatten() {
            let value = reference
                .source
                .read()
                .map_err(|why| reference.at.error(why))?;
            reference.value = Some(Hidden(value));
        }
        Ok(())
    }

    /// Adds the outlines of the file's secrets to `fields`.
    pub(in crate::config::project) fn outlined(&self, mut fields: Fields) -> Fields {
        for (secret, declared) in self.members.iter().filter(|(secret, _)| secret.optional) {
            let names = declared.iter().flatten().map(|reference| &reference.name);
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
        let recorded_fields = LastApplied::from_response(response)
            .unwrap_or_default()
            .fields;
        for (secret, declared) in &self.members {
            if !secret.optional || !response[secret.field].is_object() {
                continue;
            }

            let is_recorded = recorded_fields.contains_key(&secret.outline_field());
            let stored_outline =
                if secret.shape == Shape::Map && (is_recorded || declared.is_some()) {
                    // A response shows the names in a mapping.
                    let stored = response[secret.field][secret.member].as_object();
                    outline(secret, stored.into_iter().flat_map(Map::keys))
                } else {
                    // It does not show a list, so only the project's record knows of one.
                    is_recorded.then(|| HIDDEN.into())
                };
            fields.set(&secret.outline_field(), stored_outline.as_ref());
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
            // The broker knows no outlines.
            let outline_field = secret.outline_field();
            if let Some(fields) = body.as_object_mut() {
                fields.remove(&outline_field);
            }

            let had_secrets = !before.get(&outline_field).is_null();
            let new_outline = after.get(&outline_field);
            let is_drifted = drifted.iter().any(|field| field == secret.field);
            let sendable = if is_drifted {
                None
            } else {
                declared.as_deref()
            };

            let value = match (secret.shape, sendable) {
                (Shape::Map, _) if declared.is_some() || had_secrets => {
                    named_values(new_outline, sendable.unwrap_or_default())
                }
                (Shape::Text, Some([text])) => text.value_or(PLACEHOLDER),
                (Shape::Url, Some([url])) => url.value_or(PLACEHOLDER_URL),
                (Shape::List, Some(list)) => {
                    list.iter().map(|item| item.value_or(PLACEHOLDER)).collect()
                }
                // An empty list removes the stored secrets.
                (Shape::List, None) if had_secrets && new_outline.is_null() => {
                    Value::Array(Vec::new())
                }
                // A `PUT` without the member keeps them.
                _ => continue,
            };
            secret.insert_into(body, value);
        }
    }
}

/// Maps each name of an outline to its secret. A name without a reference gets `null`, which keeps
/// the stored value.
fn named_values(outline: &Value, references: &[Reference]) -> Value {
    let names = outline.as_array().into_iter().flatten();

    let mut values = Map::new();
    for name in names.filter_map(Value::as_str) {
        let reference = references.iter().find(|reference| reference.name == name);
        let value = reference.map_or(Value::Null, |reference| reference.value_or(PLACEHOLDER));
        values.insert(name.to_owned(), value);
    }
    values.into()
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
    /// Returns the secret, or `placeholder` if it has not been read.
    fn value_or(&self, placeholder: &str) -> Value {
        self.value
            .as_ref()
            .map_or(placeholder, |hidden| &hidden.0)
            .into()
    }
}

impl Source {
    /// Reads the secret, which must be one line. Space around it is removed.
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
