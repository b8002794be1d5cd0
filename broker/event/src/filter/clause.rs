//! Explains why a filter does not match an event.

use std::cell::{OnceCell, RefCell};

use serde_json::{Value, json};

use super::{Absence, Budget, Exhausted, Filter, FilterConfig, PropertyPaths, Scope, Values};
use crate::event::Event;
use crate::problem;

/// The maximum length of a quoted value, in bytes.
const SHOWN_BYTES_MAX: usize = 120;

/// Most filter steps for one explanation, which runs on a serving thread.
const STEPS_MAX: u64 = 500_000;

impl FilterConfig {
    /// Describes the first clause that does not match, and the event's value there. Returns `None`
    /// if the filter matches.
    #[must_use]
    pub fn refusal(&self, event: &Event, absence: Absence) -> Option<String> {
        let filter = Filter::compile(self).ok()?.with_absence(absence);
        self.find_refusal(&filter, event)
            .unwrap_or_else(|Exhausted| {
                Some(
                    "the filter exceeded its step limit on this event, so no reason is available"
                        .to_owned(),
                )
            })
    }

    fn find_refusal(&self, filter: &Filter, event: &Event) -> Result<Option<String>, Exhausted> {
        let places = PropertyPaths::of([filter]);
        let view = View {
            scope: self.scope,
            absence: filter.absence(),
            event,
            places: &places,
            values: OnceCell::new(),
            budget: RefCell::new(Budget::new(STEPS_MAX)),
        };
        if view.is_matched_by(filter)? {
            return Ok(None);
        }
        if filter.needs_data()
            && let Some(unread) = view.values().read_error()
        {
            return Ok(Some(unread.to_owned()));
        }
        let attribute = |name: &str| event.attribute(name).map(|value| json!(value));
        Ok(Some(match (&self.tags, &self.keys, &self.policy) {
            (Some(tags), ..) => sentence("/filter/tags", &json!(tags), attribute("tags")),
            (_, Some(keys), _) => sentence("/filter/keys", &json!(keys), attribute("routingkey")),
            (.., policy) => {
                let policy = policy.as_ref().unwrap_or(&Value::Null);
                view.refused_by(policy, "/filter/match", &mut Vec::new())?
            }
        }))
    }
}

/// An event as one policy sees it. Its data is read once, however many properties the policy has.
struct View<'e> {
    scope: Option<Scope>,
    absence: Absence,
    event: &'e Event,
    places: &'e PropertyPaths,
    values: OnceCell<Values<'e>>,
    budget: RefCell<Budget>,
}

impl<'e> View<'e> {
    fn values(&self) -> &Values<'e> {
        self.values.get_or_init(|| self.places.read(self.event))
    }

    fn is_matched_by(&self, filter: &Filter) -> Result<bool, Exhausted> {
        filter.matches_with(self.event, || self.values(), &mut self.budget.borrow_mut())
    }

    /// Finds the member of `part` that does not match. `part` is the object at `pointer`, below the
    /// properties of `path`.
    fn refused_by<'c>(
        &self,
        part: &'c Value,
        pointer: &str,
        path: &mut Vec<&'c str>,
    ) -> Result<String, Exhausted> {
        let members = part.as_object().into_iter().flatten();
        for (name, value) in members {
            if self.matches_alone(path, name, value)? {
                continue;
            }
            let pointer = problem::child(pointer, name);
            path.push(name);
            return Ok(match value {
                Value::Object(_) => self.refused_by(value, &pointer, path)?,
                _ if name == "$or" => format!("no alternative of {pointer} takes the event"),
                _ => sentence(&pointer, value, self.found(path)) + self.hint(path),
            });
        }
        Ok(format!("{pointer} does not take the event"))
    }

    /// Whether one member of a policy matches the event on its own.
    fn matches_alone(&self, path: &[&str], name: &str, value: &Value) -> Result<bool, Exhausted> {
        let path_bytes = path.iter().map(|name| name.len()).sum::<usize>();
        self.budget.borrow_mut().spend(path_bytes)?;
        let outwards = path.iter().rev();
        let policy = outwards.fold(json!({ name: value }), |part, name| json!({ *name: part }));
        let alone = FilterConfig {
            policy: Some(policy),
            scope: self.scope,
            ..FilterConfig::default()
        };
        Filter::compile(&alone).map_or(Ok(false), |filter| {
            self.is_matched_by(&filter.with_absence(self.absence))
        })
    }

    /// The event's value at `path`.
    fn found(&self, path: &[&str]) -> Option<Value> {
        let name = *path.first()?;
        match self.scope.unwrap_or_default() {
            Scope::Attributes => self.event.attribute(name).map(|value| json!(value)),
            Scope::Message => {
                let mut attributes = self.event.message_attributes().into_iter();
                attributes
                    .find(|attribute| attribute.name == name)
                    .map(|attribute| json!(attribute.value))
            }
            Scope::Data => self.in_data(path),
        }
    }

    /// A hint for a common mistake: the filter looks at attributes, but the value is in the data.
    fn hint(&self, path: &[&str]) -> &'static str {
        if self.scope == Some(Scope::Message)
            && self.absence == Absence::Strict
            && self.event.message_attributes().is_empty()
            && self.in_data(path).is_none()
        {
            return "; without any message attribute, `exists: false` does not match either";
        }
        let is_elsewhere = self.scope.unwrap_or_default() != Scope::Data
            && self.found(path).is_none()
            && self.in_data(path).is_some();
        if is_elsewhere {
            ". The data has this property: set the filter's scope to `data`"
        } else {
            ""
        }
    }

    fn in_data(&self, path: &[&str]) -> Option<Value> {
        let data = self.event.json_data()?;
        // A dot in a name goes one level down. An array is shown whole, since any item may match.
        let mut names = path.iter().flat_map(|name| name.split('.'));
        let at_path = names.try_fold(&data, |value, name| match value {
            Value::Array(_) => Some(value),
            _ => value.get(name),
        });
        at_path.cloned()
    }
}

fn sentence(pointer: &str, wanted: &Value, found: Option<Value>) -> String {
    let found = found.map_or_else(|| "nothing there".to_owned(), |found| shown(&found));
    format!(
        "{pointer} wants {}, and the event has {found}",
        shown(wanted)
    )
}

/// Formats the value as JSON, truncated if it is long.
fn shown(value: &Value) -> String {
    let text = value.to_string();
    let end = text.floor_char_boundary(SHOWN_BYTES_MAX);
    match &text[..end] {
        all if all.len() == text.len() => text,
        first => format!("{first}…"),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;
    use crate::event::{Attribute, Data};

    fn refusal(filter: Value) -> Option<String> {
        let extensions = [
            ("tags", "a,b"),
            ("color", "blue"),
            ("routingkey", "eu.orders"),
        ];
        let extensions = extensions.map(|(name, text)| (name.into(), Attribute::Text(text.into())));
        let event = Event {
            extensions: extensions.into(),
            data: Data::Json(r#"{"a": {"n": 3, "m": 1}}"#.into()),
            ..Event::default()
        };
        let config: FilterConfig = serde_json::from_value(filter).unwrap();
        assert!(config.problems().is_empty());
        config.refusal(&event, Absence::Strict)
    }

    #[test]
    fn a_matching_event_has_no_failing_clause() {
        assert_eq!(refusal(json!({"tags": ["b"]})), None);
        assert_eq!(refusal(json!({"match": {"color": ["blue"]}})), None);
    }

    #[test]
    fn the_first_part_that_refuses_is_named_with_the_value_of_the_event() {
        let said = |filter| refusal(filter).unwrap();
        assert_eq!(
            said(json!({"tags": ["c"]})),
            r#"/filter/tags wants ["c"], and the event has "a,b""#
        );
        assert_eq!(
            said(json!({"keys": ["us.#"]})),
            r#"/filter/keys wants ["us.#"], and the event has "eu.orders""#
        );
        assert_eq!(
            said(json!({"match": {"color": ["blue"], "size": [{"exists": true}]}})),
            r#"/filter/match/size wants [{"exists":true}], and the event has nothing there"#
        );
        assert_eq!(
            said(json!({"match": {"a": [3]}})),
            "/filter/match/a wants [3], and the event has nothing there. The data has this \
             property: set the filter's scope to `data`"
        );
        let data =
            json!({"scope": "data", "match": {"a": {"m": [1], "n": [{"numeric": [">", 3]}]}}});
        assert_eq!(
            said(data),
            r#"/filter/match/a/n wants [{"numeric":[">",3]}], and the event has 3"#
        );
        let either = json!({"match": {"$or": [{"color": ["red"]}, {"color": ["green"]}]}});
        assert_eq!(
            said(either),
            "no alternative of /filter/match/$or takes the event"
        );
    }

    #[test]
    fn a_long_list_is_cut() {
        let tags: Vec<_> = (0..256).map(|number| format!("tag{number}")).collect();
        assert!(refusal(json!({ "tags": tags })).unwrap().len() < 200);
    }
}
