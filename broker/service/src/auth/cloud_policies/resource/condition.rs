//! One entry of the `Condition` of a statement: an operator, a key and its values.

use std::borrow::Cow;
use std::collections::BTreeSet;

use millrace_model::auth::access::Effect;
use millrace_model::limit;
use serde_json::Value;

use super::audience::Pattern;
use crate::auth::cloud_policies::actions::is_like;
use crate::auth::cloud_policies::no_condition;

/// How an operator compares, apart from its negation and its qualifiers.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Comparison {
    Exact,
    Wildcard,
    Boolean,
    Address,
    /// Tests whether the request has the key at all.
    Null,
}

/// What the values of a key are.
#[derive(Clone, Copy)]
pub(super) enum Identifier {
    Account,
    UserArn,
    TopicArn,
}

/// Whom one value matches.
enum Matched<'a> {
    Nobody,
    Exactly(Pattern<'a>),
    /// A set that the broker's patterns cannot express.
    Unclear,
}

pub(super) struct Condition<'a> {
    operator: &'a str,
    pub(super) key: &'a str,
    pub(super) comparison: Comparison,
    pub(super) is_negated: bool,
    /// Whether AWS lets the condition hold for a request without the key.
    holds_if_absent: bool,
    pub(super) values: Vec<&'a str>,
}

impl<'a> Condition<'a> {
    pub(super) fn new(
        operator: &'a str,
        key: &'a str,
        values: &'a [Value],
    ) -> Result<Self, String> {
        let max = limit::POLICY_CONDITION_VALUES_MAX;
        if values.len() > max {
            return Err(format!("the condition {key} has more than {max} values"));
        }

        let text = |value: &'a Value| match value {
            Value::String(text) => Ok(text.as_str()),
            Value::Bool(true) => Ok("true"),
            Value::Bool(false) => Ok("false"),
            _ => Err(format!("a value of the condition {key} is not a string")),
        };

        let lower = operator.to_lowercase();
        let (qualifier, name) = lower.split_once(':').unwrap_or(("", &lower));
        let base = name.strip_suffix("ifexists").unwrap_or(name);
        let comparison = match base {
            "stringequals" | "stringnotequals" => Comparison::Exact,
            "stringlike" | "stringnotlike" | "arnequals" | "arnnotequals" | "arnlike"
            | "arnnotlike" => Comparison::Wildcard,
            "bool" => Comparison::Boolean,
            "ipaddress" | "notipaddress" | "ip_equal" => Comparison::Address,
            "null" => Comparison::Null,
            _ => return Err(no_condition(operator, key)),
        };

        let is_negated = base.contains("not");
        let is_optional = base != name;
        let holds_if_absent = match qualifier {
            "" => is_negated || is_optional,
            "foranyvalue" => is_optional,
            "forallvalues" => true,
            _ => return Err(no_condition(operator, key)),
        };

        Ok(Self {
            operator,
            key,
            comparison,
            is_negated,
            holds_if_absent,
            values: values.iter().map(text).collect::<Result<_, _>>()?,
        })
    }

    pub(super) fn unsupported(&self) -> String {
        no_condition(self.operator, self.key)
    }

    /// Whether the condition holds for a request whose key has this value, or that has no such
    /// key. A missing key never satisfies an allow by default: `ForAllValues` and `IfExists` would
    /// open the resource to everybody.
    pub(super) fn holds(&self, value: Option<&str>, effect: Effect) -> Result<bool, String> {
        let is_boolean = matches!(value, Some("true" | "false"));
        let value = match (self.comparison, value) {
            (Comparison::Null, value) => return self.has_boolean(value.is_none()),
            (_, None) => return Ok(self.holds_if_absent && effect == Effect::Deny),
            (Comparison::Boolean, Some(value)) if is_boolean => {
                return self.has_boolean(value == "true");
            }
            (Comparison::Boolean | Comparison::Address, _) => return Err(self.unsupported()),
            (_, Some(value)) => value,
        };

        let matches = |listed: &&str| {
            let listed = if is_boolean {
                Cow::Owned(listed.to_lowercase())
            } else {
                Cow::Borrowed(*listed)
            };
            listed == value || (self.comparison == Comparison::Wildcard && is_like(&listed, value))
        };
        Ok(self.values.iter().any(matches) != self.is_negated)
    }

    fn has_boolean(&self, wanted: bool) -> Result<bool, String> {
        let mut has = false;
        for value in &self.values {
            let invalid = |_| format!("the condition {} must be true or false", self.key);
            has |= value.to_lowercase().parse::<bool>().map_err(invalid)? == wanted;
        }
        Ok(has)
    }

    /// Whom the values match. With `rounds_up`, a value that cannot be expressed is an error;
    /// otherwise it is left out.
    pub(super) fn patterns(
        &self,
        identifier: Identifier,
        rounds_up: bool,
    ) -> Result<BTreeSet<Pattern<'a>>, String> {
        if !matches!(self.comparison, Comparison::Exact | Comparison::Wildcard) {
            return Err(self.unsupported());
        }

        let mut patterns = BTreeSet::new();
        for &value in &self.values {
            if value.contains('?') {
                return Err(format!(
                    "? in {value:?} is not supported: use `*` to match any text"
                ));
            }

            let matched = match identifier {
                _ if rounds_up && value.contains("${") => Matched::Unclear,
                Identifier::Account => Matched::Exactly(Pattern::all_of(value)),
                Identifier::UserArn => users(value),
                Identifier::TopicArn => topics(value),
            };
            let has_wildcard = match (&matched, identifier) {
                (Matched::Exactly(pattern), Identifier::TopicArn) => {
                    pattern.account.contains('*') || pattern.name.contains('*')
                }
                _ => value.contains('*'),
            };

            match matched {
                // An exact comparison takes `*` literally, and no name has one.
                _ if has_wildcard && self.comparison == Comparison::Exact => {}
                Matched::Exactly(pattern) => patterns.extend([pattern]),
                Matched::Unclear if rounds_up => {
                    return Err(format!(
                        "{value:?} is not supported in a Deny: use an ARN with a service and an \
                         account"
                    ));
                }
                Matched::Nobody | Matched::Unclear => {}
            }
        }
        Ok(patterns)
    }
}

fn topics(arn: &str) -> Matched<'_> {
    match arn.splitn(6, ':').collect::<Vec<_>>()[..] {
        ["arn", _, "sns", _, account, name] => Matched::Exactly(Pattern { account, name }),
        _ => other(arn, "sns"),
    }
}

fn users(arn: &str) -> Matched<'_> {
    let ["arn", _, "iam", _, account, resource] = arn.splitn(6, ':').collect::<Vec<_>>()[..] else {
        return other(arn, "iam");
    };
    let name = match resource.split_once('/') {
        None if ["*", "root"].contains(&resource) => resource,
        // Users have no path here, so a wildcard under a path must not match them all.
        Some(("user", path)) if path.contains('/') && path.contains('*') => {
            return Matched::Unclear;
        }
        Some(("user", path)) => path.rsplit('/').next().unwrap_or(path),
        Some((kind, _)) if !kind.contains('*') => return Matched::Nobody,
        _ => return Matched::Unclear,
    };
    Matched::Exactly(Pattern { account, name })
}

/// A value that is no complete ARN of `service`. Its wildcards may still cover some.
fn other(arn: &str, service: &str) -> Matched<'static> {
    let named = arn.split(':').nth(2);
    if arn.contains('*') && named.is_none_or(|named| is_like(named, service)) {
        return Matched::Unclear;
    }
    Matched::Nobody
}
