//! The write-only fields of a project file. They are kept apart from the other settings, so no
//! difference, digest or error can contain a secret.
//!
//! Which secrets a resource has is not secret. That *outline* is compared as a field of its own,
//! such as `push.headers`, once the file has named the member. Until then, the stored secrets stay.

use std::collections::BTreeSet;
use std::path::PathBuf;

use millrace_trust::text;
use serde_json::Value;

use super::references::{Directory, ENV, FILE, argument};
use crate::config::fields::Fields;
use crate::config::project::record::Record;
use crate::config::project::yaml::{Content, Invalid, Node, Position};

/// Valid for every signature scheme, as a header and as a credential. It is never stored.
const STAND_IN: &str = "whsec_U3RhbmRzSW5Gb3JBU2VjcmV0SW5BUGxhbg==";
const STAND_IN_URL: &str = "https://stand-in.invalid/";

#[derive(Clone, Copy, Debug, PartialEq)]
enum Shape {
    Url,
    List,
    Map,
}

/// The outline of a list of secrets, of which the broker shows nothing.
const HIDDEN: &str = "(secret)";

/// A write-only member of a field.
#[derive(Clone, Copy, Debug, PartialEq)]
struct Place {
    kind: &'static str,
    field: &'static str,
    member: &'static str,
    shape: Shape,
    /// A member that the field cannot do without has no outline.
    is_optional: bool,
}

impl Place {
    const fn new(
        kind: &'static str,
        [field, member]: [&'static str; 2],
        shape: Shape,
        is_optional: bool,
    ) -> Self {
        Self {
            kind,
            field,
            member,
            shape,
            is_optional,
        }
    }

    /// The name of its outline among the [`Fields`].
    fn outline(&self) -> String {
        format!("{}.{}", self.field, self.member)
    }
}

const PLACES: [Place; 6] = [
    Place::new("queues", ["push", "secrets"], Shape::List, true),
    Place::new("queues", ["push", "headers"], Shape::Map, true),
    Place::new("topics", ["webhook", "secrets"], Shape::List, false),
    Place::new("notifiers", ["webhook", "secrets"], Shape::List, true),
    Place::new("notifiers", ["slack", "url"], Shape::Url, false),
    Place::new("links", ["remote", "credentials"], Shape::Map, true),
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

/// The secrets of a resource in the file.
#[derive(Clone, Debug)]
pub(in crate::config::project) struct Secrets {
    /// The places of its kind, each with its references if the file names the member.
    places: Vec<(Place, Option<Vec<Reference>>)>,
}

/// Removes the write-only members from a resource.
pub(super) fn take(
    kind: &str,
    resource: &mut Node,
    within: &Directory,
) -> Result<Secrets, Invalid> {
    let mut places = Vec::new();
    for place in PLACES.into_iter().filter(|it| it.kind == kind) {
        let node = resource.get_mut(place.field);
        let node = node.and_then(|it| it.remove(place.member));
        let found = node.map(|it| references(&place, &it, within));
        places.push((place, found.transpose()?));
    }
    Ok(Secrets { places })
}

fn references(place: &Place, node: &Node, within: &Directory) -> Result<Vec<Reference>, Invalid> {
    let one = |name: &str, node: &Node| reference(name, node, within);
    let is_single = argument(node, ENV).or(argument(node, FILE)).is_some();
    match (place.shape, &node.content) {
        (Shape::List, Content::List(items)) => items.iter().map(|it| one("", it)).collect(),
        (Shape::Map, Content::Map(all)) if !is_single => {
            all.iter().map(|it| one(&it.key, &it.value)).collect()
        }
        (Shape::Map, _) => {
            let message = format!("`{}` must map names to secrets", place.member);
            Err(node.at.error(message))
        }
        _ => one("", node).map(|it| vec![it]),
    }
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

impl Secrets {
    pub(in crate::config::project) fn is_empty(&self) -> bool {
        self.places.iter().all(|(_, own)| own.is_none())
    }

    /// Whether the file has secrets in this field.
    pub(in crate::config::project) fn are_in(&self, field: &str) -> bool {
        let mut places = self.places.iter();
        places.any(|(place, own)| place.field == field && own.is_some())
    }

    /// Reads the values from the environment and from files.
    pub(super) fn read(&mut self) -> Result<(), Invalid> {
        for reference in self.places.iter_mut().flat_map(|it| &mut it.1).flatten() {
            let value = reference.source.read();
            reference.value = Some(Hidden(value.map_err(|why| reference.at.error(why))?));
        }
        Ok(())
    }

    /// The fields with the file's outlines.
    pub(in crate::config::project) fn outlined(&self, mut fields: Fields) -> Fields {
        for (place, own) in self.places.iter().filter(|it| it.0.is_optional) {
            let names = own.iter().flatten().map(|it| &it.name);
            fields.set(&place.outline(), outline(place, names).as_ref());
        }
        fields
    }

    /// Adds the outlines of a resource that the broker has `shown` to its fields.
    pub(in crate::config::project) fn outline_stored(&self, shown: &Value, fields: &mut Fields) {
        let recorded = Record::of(shown).unwrap_or_default().fields;
        let places = self.places.iter().filter(|it| it.0.is_optional);
        for (place, own) in places.filter(|it| shown[it.0.field].is_object()) {
            let is_recorded = recorded.contains_key(&place.outline());
            let value = match place.shape {
                Shape::Map if is_recorded || own.is_some() => {
                    let stored = shown[place.field][place.member].as_object();
                    outline(place, stored.into_iter().flat_map(|it| it.keys()))
                }
                _ => is_recorded.then(|| HIDDEN.into()),
            };
            fields.set(&place.outline(), value.as_ref());
        }
    }

    /// Adds the secrets to the `body` of a change from the outlines in `before` to those in
    /// `after`. Values that have not been read get stand-ins. The `drifted` fields get no values,
    /// since a secret must not follow an endpoint that somebody has set by hand.
    pub(in crate::config::project) fn add_to(
        &self,
        body: &mut Value,
        [before, after]: [&Fields; 2],
        drifted: &[String],
    ) {
        for (place, own) in &self.places {
            let name = place.outline();
            body.as_object_mut().and_then(|it| it.remove(&name));
            let is_named = own.is_some() || !before.get(&name).is_null();
            let is_drifted = drifted.iter().any(|it| it == place.field);
            let own = own.as_deref().filter(|_| !is_drifted);
            let member = match (place.shape, own) {
                // `null` keeps the stored value.
                (Shape::Map, _) if is_named => {
                    let names = after.get(&name).as_array().into_iter().flatten();
                    let entry = |name: &str| {
                        let own = own.into_iter().flatten().find(|it| it.name == name);
                        (
                            name.to_owned(),
                            own.map_or(Value::Null, |it| it.or(STAND_IN)),
                        )
                    };
                    names.filter_map(Value::as_str).map(entry).collect()
                }
                (Shape::Url, Some([url])) => url.or(STAND_IN_URL),
                (Shape::List, Some(all)) => all.iter().map(|it| it.or(STAND_IN)).collect(),
                (Shape::List, None)
                    if !before.get(&name).is_null() && after.get(&name).is_null() =>
                {
                    Value::Array(Vec::new())
                }
                _ => continue,
            };
            if let Some(Value::Object(field)) = body.get_mut(place.field) {
                field.insert(place.member.to_owned(), member);
            }
        }
    }
}

/// The outline of the secrets with these names, unless there are none.
fn outline<'n>(place: &Place, names: impl Iterator<Item = &'n String>) -> Option<Value> {
    let names = Some(BTreeSet::from_iter(names)).filter(|it| !it.is_empty())?;
    Some(match place.shape {
        Shape::Map => names.into_iter().map(String::as_str).collect(),
        _ => HIDDEN.into(),
    })
}

impl Reference {
    fn or(&self, stand_in: &str) -> Value {
        self.value.as_ref().map_or(stand_in, |it| &it.0).into()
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
