//! Rules that map the claims in an identity provider's tokens to policies.

use millrace_model::Name;
use millrace_model::auth::access::TextPattern;
use millrace_model::document::JsonDocument;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer};
use serde_json::{Map, Value};

/// The claims whose value is a space-separated list (RFC 9068).
const SCOPE_CLAIMS: [&str; 4] = ["scope", "scp", "/scope", "/scp"];

/// Grants policies to tokens in which a claim has one of the listed values.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ClaimRule {
    /// The name of the claim, such as `groups`, or a JSON Pointer, such as `/realm_access/roles`.
    pub(super) claim: String,
    /// The accepted values, in which `*` matches any text. If the claim is a list, one matching
    /// item is enough. Booleans and numbers are compared by their JSON text.
    #[serde(deserialize_with = "patterns")]
    pub(super) values: Vec<TextPattern>,
    pub(super) policies: Vec<Name>,
}

impl ClaimRule {
    /// Returns the value of the rule's claim.
    fn find<'a>(&self, claims: &'a Map<String, Value>) -> Option<&'a Value> {
        let Some(path) = self.claim.strip_prefix('/') else {
            return claims.get(&self.claim);
        };
        // A map has no `pointer` method, so the first segment is unescaped here (RFC 6901).
        let (first, rest) = path.split_once('/').unwrap_or((path, ""));
        let value = claims.get(&first.replace("~1", "/").replace("~0", "~"))?;
        match rest {
            "" => Some(value),
            _ => value.pointer(&format!("/{rest}")),
        }
    }

    fn matches(&self, claims: &Map<String, Value>) -> bool {
        let matches = |text: &str| self.values.iter().any(|value| value.matches(text));
        let value_matches = |value: &Value| match value {
            Value::String(text) => matches(text),
            // The wildcard must not match a claim that is explicitly false.
            Value::Bool(false) => self
                .values
                .iter()
                .any(|pattern| pattern.to_string() == "false"),
            Value::Bool(true) | Value::Number(_) => matches(&value.to_string()),
            _ => false,
        };

        match self.find(claims) {
            // Rules written for release 0.3.0 match the whole list, and remain valid.
            Some(Value::String(text)) if SCOPE_CLAIMS.contains(&self.claim.as_str()) => {
                matches(text) || text.split_ascii_whitespace().any(matches)
            }
            Some(Value::Array(values)) => values.iter().any(value_matches),
            Some(value) => value_matches(value),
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

/// Returns the policies of all rules that match `claims`, sorted and without duplicates.
pub(super) fn matching_policies(rules: &[ClaimRule], claims: &Map<String, Value>) -> Vec<Name> {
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
        let granted = |claims: Value| {
            let policies = matching_policies(&rules, claims.as_object().unwrap());
            let names: Vec<_> = policies.iter().map(ToString::to_string).collect();
            names.join(" ")
        };
        assert_eq!(granted(json!({"repository": "acme/shop"})), "publisher");
        assert_eq!(granted(json!({"groups": ["x", "ops"]})), "publisher viewer");
        for scope in ["events:write", "events:read events:write", "a b"] {
            assert_eq!(granted(json!({ "scope": scope })), "publisher");
        }
        let nested = json!({"realm_access": {"roles": ["admin"]}, "https://x/role": "a"});
        assert_eq!(granted(nested), "administrator consumer");
        for unmatched in [
            json!({}),
            json!({"repository": "acme"}),
            json!({"scope": "events:read events:write-test", "groups": "x dev"}),
            json!({"repository": {"acme/x": true}, "groups": [["dev"], 1, null]}),
            json!({"realm_access": "admin", "roles": ["admin"]}),
        ] {
            assert_eq!(granted(unmatched), "");
        }
    }
}
