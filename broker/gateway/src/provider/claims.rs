//! Rules that map the claims in an identity provider's tokens to policies.

use millrace_model::Name;
use millrace_model::auth::access::TextPattern;
use millrace_model::document::JsonDocument;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer};
use serde_json::{Map, Value};

/// The claims whose text is a list with spaces between its items (RFC 9068).
const SCOPE_CLAIMS: [&str; 4] = ["scope", "scp", "/scope", "/scp"];

/// Gives policies to whoever has a claim with one of some values.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ClaimRule {
    /// The name of the claim, as in `groups`; with a `/` in front a JSON Pointer, as in
    /// `/realm_access/roles`.
    pub(super) claim: String,
    /// Its values; `*` stands for any text. Of a list, one value is enough. Booleans and numbers
    /// are compared by their JSON text.
    #[serde(deserialize_with = "patterns")]
    pub(super) values: Vec<TextPattern>,
    /// The names of the policies.
    pub(super) policies: Vec<Name>,
}

impl ClaimRule {
    /// Whether the rule is for whoever has these claims.
    fn matches(&self, claims: &Map<String, Value>) -> bool {
        let found = match self.claim.strip_prefix('/') {
            None => claims.get(&self.claim),
            Some(path) => {
                let (first, rest) = path.split_once('/').unwrap_or((path, ""));
                let first = first.replace("~1", "/").replace("~0", "~");
                let rest = if rest.is_empty() {
                    String::new()
                } else {
                    format!("/{rest}")
                };
                claims.get(&first).and_then(|value| value.pointer(&rest))
            }
        };
        let matches = |text: &str| self.values.iter().any(|value| value.matches(text));
        let is_wanted = |value: &Value| match value {
            Value::String(text) => matches(text),
            // A rule for "any value" must not grant anything to whom the claim is denied.
            Value::Bool(false) => self.values.iter().any(|it| it.to_string() == "false"),
            Value::Bool(true) | Value::Number(_) => matches(&value.to_string()),
            _ => false,
        };
        match found {
            // A rule may also name the whole text, as it had to in 0.3.0.
            Some(Value::String(text)) if SCOPE_CLAIMS.contains(&self.claim.as_str()) => {
                matches(text) || text.split_ascii_whitespace().any(matches)
            }
            Some(Value::Array(values)) => values.iter().any(is_wanted),
            Some(value) => is_wanted(value),
            None => false,
        }
    }
}

/// Reads the values of a rule, in which `true` and `42` may be written without quotes.
fn patterns<'de, D: Deserializer<'de>>(reader: D) -> Result<Vec<TextPattern>, D::Error> {
    let pattern = |JsonDocument(value)| match value {
        Value::String(text) => text.parse::<TextPattern>(),
        Value::Bool(_) | Value::Number(_) => value.to_string().parse(),
        _ => Err("the value of a rule must be a string, a boolean or a number".to_owned()),
    };
    let values = Vec::<JsonDocument>::deserialize(reader)?;
    let patterns: Result<Vec<_>, String> = values.into_iter().map(pattern).collect();
    patterns.map_err(D::Error::custom)
}

/// The policies that the rules give to whoever has these claims.
pub(super) fn policies_of(rules: &[ClaimRule], claims: &Map<String, Value>) -> Vec<Name> {
    let rules = rules.iter().filter(|rule| rule.matches(claims));
    let mut policies: Vec<_> = rules.flat_map(|rule| rule.policies.clone()).collect();
    policies.sort();
    policies.dedup();
    policies
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use serde_json::json;

    use super::*;

    #[test]
    fn claims_give_the_policies_of_all_rules_that_fit() {
        let rules: Vec<ClaimRule> = serde_json::from_value(json!([
            {"claim": "repository", "values": ["acme/*"], "policies": ["publisher"]},
            {"claim": "groups", "values": ["dev", "ops"], "policies": ["viewer", "publisher"]},
            {"claim": "/realm_access/roles", "values": ["admin"], "policies": ["administrator"]},
            {"claim": "https://x/role", "values": ["a"], "policies": ["consumer"]},
            {"claim": "scope", "values": ["events:write", "a b"], "policies": ["publisher"]}
        ]))
        .unwrap();
        let given = |claims: Value| {
            let policies = policies_of(&rules, claims.as_object().unwrap());
            let names: Vec<_> = policies.iter().map(ToString::to_string).collect();
            names.join(" ")
        };
        assert_eq!(given(json!({"repository": "acme/shop"})), "publisher");
        assert_eq!(given(json!({"groups": ["x", "ops"]})), "publisher viewer");
        for scope in ["events:write", "events:read events:write", "a b"] {
            assert_eq!(given(json!({ "scope": scope })), "publisher");
        }
        let nested = json!({"realm_access": {"roles": ["admin"]}, "https://x/role": "a"});
        assert_eq!(given(nested), "administrator consumer");
        for nothing in [
            json!({}),
            json!({"repository": "acme"}),
            json!({"scope": "events:read events:write-test", "groups": "x dev"}),
            json!({"repository": {"acme/x": true}, "groups": [["dev"], 1, null]}),
            json!({"realm_access": "admin", "roles": ["admin"]}),
        ] {
            assert_eq!(given(nothing), "");
        }
    }
}
