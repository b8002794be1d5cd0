//! Filters: select the events of a subscription by their attributes and data.

mod budget;
mod clause;
mod condition;
mod data;
mod fold;
mod index;
mod keys;
mod number;
mod policy;
mod tags;
#[cfg(test)]
mod tests;
mod wildcard;

pub use budget::{Budget, Exhausted};
pub use data::{PropertyPaths, Values};
pub use index::Index;
pub use wildcard::Wildcard;

use std::borrow::Borrow;

use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::ToSchema;

use crate::event::Event;
use crate::filter::keys::Keys;
use crate::filter::policy::{Policy, Purpose};
use crate::filter::tags::Tags;
use crate::limit;
use crate::problem::{self, Problem};

/// A subscription's filter: exactly one of `tags`, `keys` and `match`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct FilterConfig {
    /// Matches events whose `tags` include any of these.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(min_items = 1, max_items = 256)]
    pub tags: Option<Vec<String>>,
    /// AMQP topic patterns for the event's `routingkey`: `*` is one word, `#` none or more.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(min_items = 1, max_items = 256)]
    pub keys: Option<Vec<String>>,
    /// An SNS filter policy.
    #[serde(default, rename = "match", skip_serializing_if = "Option::is_none")]
    #[serde(deserialize_with = "crate::json::document::optional")]
    pub policy: Option<Value>,
    /// The part of the event that `match` applies to. Default: `attributes`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scope: Option<Scope>,
    /// With the scope `message`: when `exists: false` matches. Default: the stored value if the
    /// filter is otherwise unchanged, or `strict`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub absence: Option<Absence>,
}

/// The part of the event that a `match` filter applies to.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum Scope {
    /// The event's attributes.
    #[default]
    Attributes,
    /// The event's data, when it is JSON.
    Data,
    /// The event's SQS and SNS message attributes. They can have any name, and are typed: a number
    /// in the filter does not match a string.
    Message,
}

/// When `exists: false` matches in a filter on message attributes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum Absence {
    /// Only if the event has another message attribute, as in SNS.
    #[default]
    Strict,
    /// Also if the event has no message attribute at all.
    Lenient,
}

impl FilterConfig {
    /// The filter to store for `new`, in place of `before`. A program that predates `absence` must
    /// not reset it by repeating its filter.
    #[must_use]
    pub fn following(new: Option<&Self>, before: Option<&Self>) -> Option<Self> {
        let new = new?;
        let inherited = Self {
            absence: new.absence.or(before.and_then(|before| before.absence)),
            ..new.clone()
        };
        Some(if before == Some(&inherited) {
            inherited
        } else {
            new.clone()
        })
    }

    /// Whether an event without message attributes matches under [`Absence::Lenient`] only.
    #[must_use]
    pub fn depends_on_absence(&self) -> bool {
        if self.scope != Some(Scope::Message) {
            return false;
        }
        let Ok(filter) = Filter::compile(self) else {
            return false;
        };
        filter
            .policy(Scope::Message)
            .is_some_and(Policy::matches_no_values)
    }

    /// Validates the filter. Pointers refer to the subscription (`/filter/...`).
    #[must_use]
    pub fn problems(&self) -> Vec<Problem> {
        let checked = Filter::compile_for(self, Purpose::Check);
        checked.err().unwrap_or_default()
    }

    /// The first property path that is too long. Only new filters are held to this limit, so it is
    /// not part of [`FilterConfig::problems`].
    #[must_use]
    pub fn path_problem(&self) -> Option<Problem> {
        policy::long_path(self.policy.as_ref()?, "/filter/match", 0)
    }
}

/// A compiled filter. The work for one event grows with the product of the sizes of the filter and
/// the event, so it is charged to a [`Budget`].
#[derive(Clone, Debug, PartialEq)]
pub struct Filter {
    rule: Rule,
    absence: Absence,
}

#[derive(Clone, Debug, PartialEq)]
enum Rule {
    Tags(Tags),
    Keys(Keys),
    Attributes(Policy),
    /// A policy on values that have to be read from the event first.
    Values(Scope, Policy),
}

impl Filter {
    /// Compiles a configuration.
    ///
    /// # Errors
    /// The problems, with pointers into the subscription (`/filter/...`). Codes: `invalid_filter`,
    /// and `out_of_range` where a limit is exceeded.
    pub fn compile(config: &FilterConfig) -> Result<Self, Vec<Problem>> {
        Self::compile_for(config, Purpose::Run)
    }

    fn compile_for(config: &FilterConfig, purpose: Purpose) -> Result<Self, Vec<Problem>> {
        let mut problems = Vec::new();
        if config.scope.is_some() && config.policy.is_none() {
            let detail = "scope requires match; remove it";
            problems.push(invalid("/filter/scope", detail));
        }
        if config.absence.is_some() && config.scope != Some(Scope::Message) {
            let detail = "absence requires the scope message; remove it";
            problems.push(invalid("/filter/absence", detail));
        }
        let rule = compile_rule(config, purpose, &mut problems);
        match rule {
            Some(rule) if problems.is_empty() => Ok(Self {
                rule,
                absence: config.absence.unwrap_or_default(),
            }),
            _ => Err(problems),
        }
    }

    /// The same filter with another rule for missing message attributes.
    #[must_use]
    pub fn with_absence(self, absence: Absence) -> Self {
        Self { absence, ..self }
    }

    /// The filter's rule for missing message attributes.
    #[must_use]
    pub fn absence(&self) -> Absence {
        self.absence
    }

    /// Whether the filter looks at the event's data.
    #[must_use]
    pub fn needs_data(&self) -> bool {
        matches!(self.rule, Rule::Values(Scope::Data, _))
    }

    /// The properties on which the filter depends, each with its scope. Those that it allows to be
    /// absent are left out.
    #[must_use]
    pub fn needed_properties(&self) -> Vec<(Scope, &str)> {
        let (scope, policy) = match &self.rule {
            Rule::Tags(_) => return vec![(Scope::Attributes, "tags")],
            Rule::Keys(_) => return vec![(Scope::Attributes, "routingkey")],
            Rule::Attributes(policy) => (Scope::Attributes, policy),
            Rule::Values(scope, policy) => (*scope, policy),
        };

        let mut properties = Vec::new();
        policy.each_test(&mut |test| {
            if !test.matches_absence() {
                properties.push((scope, &*test.place));
            }
        });
        properties
    }

    /// The policy, if the filter has one and it looks at `scope`.
    fn policy(&self, scope: Scope) -> Option<&Policy> {
        match &self.rule {
            Rule::Attributes(policy) if scope == Scope::Attributes => Some(policy),
            Rule::Values(own, policy) if *own == scope => Some(policy),
            _ => None,
        }
    }

    /// Whether the filter matches the event, with an unlimited budget. A filter on data never
    /// matches data that is not a JSON object.
    #[must_use]
    pub fn matches(&self, event: &Event) -> bool {
        let places = PropertyPaths::of([self]);
        self.matches_with(event, || places.read(event), &mut Budget::unlimited()) == Ok(true)
    }

    /// As [`Filter::matches`], with the values that were read once for all filters. `values` is
    /// called only if this filter needs them.
    ///
    /// # Errors
    /// When the budget runs out.
    ///
    /// # Panics
    /// When `values` was read for other filters.
    pub fn matches_with<'e, V: Borrow<Values<'e>>>(
        &self,
        event: &Event,
        values: impl FnOnce() -> V,
        budget: &mut Budget,
    ) -> Result<bool, Exhausted> {
        match &self.rule {
            Rule::Tags(tags) => tags.matches(event, budget),
            Rule::Keys(keys) => keys.matches(event, budget),
            Rule::Attributes(policy) => policy.matches_attributes(event, budget),
            Rule::Values(scope, policy) => {
                policy.matches_values(*scope, self.absence, values().borrow(), budget)
            }
        }
    }
}

/// Compiles the configuration's only rule. Returns `None` if it has a problem.
fn compile_rule(
    config: &FilterConfig,
    purpose: Purpose,
    problems: &mut Vec<Problem>,
) -> Option<Rule> {
    match (&config.tags, &config.keys, &config.policy) {
        (Some(tags), None, None) => Some(Rule::Tags(Tags::compile(tags, problems))),
        (None, Some(keys), None) => Some(Rule::Keys(Keys::compile(keys, problems))),
        (None, None, Some(policy)) => {
            let scope = config.scope.unwrap_or_default();
            let policy = Policy::compile(policy, scope, purpose, problems);
            Some(match scope {
                Scope::Attributes => Rule::Attributes(policy),
                Scope::Data | Scope::Message => Rule::Values(scope, policy),
            })
        }
        _ => {
            let detail = "must have exactly one of tags, keys and match; omit the filter to \
                 match every event";
            problems.push(invalid("/filter", detail));
            None
        }
    }
}

/// Validates each of `terms`, the list at `pointer`.
fn check_terms(
    terms: &[String],
    pointer: &str,
    check: fn(&str) -> Result<(), String>,
    problems: &mut Vec<Problem>,
) {
    let count_max = limit::FILTER_TERMS_MAX;
    if !(1..=count_max).contains(&terms.len()) {
        let detail = format!("must have 1 to {count_max} items, got {}", terms.len());
        problems.push(Problem::new(pointer, "out_of_range", detail));
        return;
    }

    for (index, term) in terms.iter().enumerate() {
        if let Err(detail) = check_length(term).and_then(|()| check(term)) {
            report(
                problems,
                invalid(problem::child(pointer, &index.to_string()), detail),
            );
        }
    }
}

fn check_length(term: &str) -> Result<(), String> {
    let bytes_max = limit::FILTER_TERM_BYTES_MAX;
    if (1..=bytes_max).contains(&term.len()) {
        return Ok(());
    }
    Err(format!(
        "must be 1 to {bytes_max} bytes, got {}",
        term.len()
    ))
}

fn invalid(pointer: impl Into<String>, detail: impl Into<String>) -> Problem {
    Problem::new(pointer, "invalid_filter", detail)
}

fn report(problems: &mut Vec<Problem>, problem: Problem) {
    if problems.len() < limit::PROBLEMS_MAX {
        problems.push(problem);
    }
}
