//! The finding for jq rules that begin with a test which a filter does faster.

use millrace_model::catalog::Subscription;
use millrace_model::observe::finding::{Cause, Evidence, Severity};
use millrace_model::observe::metric::Object;
use serde_json::{Value, json};

use super::attention::{DiagnosisContext, EXAMINED_MAX, ExaminedFindings};
use super::findings::finding;
use crate::Observe;
use crate::auth::access::Resource;

/// Fewer such rules on a topic are not worth a finding.
const RULES_MIN: usize = 10;

impl Observe<'_> {
    pub(super) fn examine_selects(self, scope: DiagnosisContext<'_>) -> ExaminedFindings {
        let mut findings = scope.catalog.topics.iter().filter_map(|(topic, route)| {
            let mut rules = route
                .subscriptions
                .iter()
                .filter_map(|(name, subscription)| {
                    let policy = missing_filter(subscription)?;
                    let resource = Resource::Subscription(topic.as_str(), name.as_str());
                    self.auth()
                        .may_get(scope.principal, resource)
                        .then_some((name, policy))
                });
            let (example, policy) = rules.next()?;
            let count = 1 + rules.count();
            if count < RULES_MIN {
                return None;
            }

            let text = format!(
                "each event of topic {topic} runs {count} jq rules that begin with a `select`"
            );
            let filter = json!({"scope": "data", "match": policy});
            let fix = format!(
                "Keep the rules, and add filters, so that only the matching ones run. For \
                 {example}: `filter: {filter}`. Check each change with a plan or backtest: unlike \
                 jq, a filter skips binary data without a JSON content type. Events that no filter \
                 takes count as unmatched, even if a rule would have failed on them."
            );
            let evidence = Evidence {
                cause: Some(text.clone()),
                ..Evidence::default()
            };
            let found = finding(Cause::FiltersMissing, Severity::Info, text, evidence);
            Some(found.with(fix).about(Object::Topic, topic.as_str()))
        });
        (
            findings.by_ref().take(EXAMINED_MAX).collect(),
            findings.count(),
        )
    }
}

/// The filter policy that would spare a subscription's first stage most events.
fn missing_filter(subscription: &Subscription) -> Option<Value> {
    let config = &subscription.settings.config;
    let first = config.stages().first()?;
    if config.filter.is_some() || subscription.is_dormant() || first.name.as_str() != "jq" {
        return None;
    }
    policy_of(first.config.0.get("expression")?.as_str()?)
}

/// Converts a leading `select(.a.b == LITERAL)`.
fn policy_of(expression: &str) -> Option<Value> {
    let (path, rest) = expression
        .trim_start()
        .strip_prefix("select(")?
        .split_once("==")?;
    let (literal, rest) = rest.split_once(')')?;
    let path = path.trim().strip_prefix('.')?;
    let literal: Value = serde_json::from_str(literal).ok()?;

    let is_name = |name: &str| {
        name.starts_with(|first: char| !first.is_ascii_digit())
            && name
                .bytes()
                .all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
    };
    let is_scalar = literal.is_string() || literal.is_number() || literal.is_boolean();
    // After a `,`, `//` or `|=`, other events have outputs too.
    let rest = rest.trim_start();
    let guards_rest = rest.is_empty() || (rest.starts_with('|') && !rest.starts_with("|="));
    (path.split('.').all(is_name) && is_scalar && guards_rest).then(|| json!({path: [literal]}))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_select_that_drops_all_other_events_becomes_a_filter() {
        assert_eq!(
            policy_of(r#"select(.a.b == "x") | {c}"#),
            Some(json!({"a.b": ["x"]}))
        );
        assert_eq!(policy_of(" select( .n==7 )"), Some(json!({"n": [7]})));

        for expression in [
            "select(.a == 1), .",
            "select(.a == 1) // .",
            "select(.a == 1) |= 2",
            "select(.a == 1 or .b == 2)",
            "select(.a == null)",
            "select(.a[0] == 1)",
            "select(. == 1)",
            r#"select(.a == "\(.b)")"#,
        ] {
            assert_eq!(policy_of(expression), None, "{expression}");
        }
    }
}
