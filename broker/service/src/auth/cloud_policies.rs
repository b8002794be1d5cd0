//! Converts policies of AWS and Tencent Cloud: user policies of IAM and CAM, and the policies of
//! queues and topics (`resource`).
//!
//! A feature without an equivalent is refused with an error that names it, so that a converted
//! policy never allows more.

mod accounts;
mod actions;
mod resource;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::str::FromStr;

use ipnet::IpNet;
use millrace_model::auth::access::{Effect, PolicyConfig, Statement};

use serde::de::{DeserializeOwned, Error as _};
use serde::{Deserialize, Deserializer};
use serde_json::Value;

use actions::actions;

pub use accounts::Accounts;
pub use resource::{is_source_of, resource_statements};

/// A policy of either cloud. A field that is not here is refused by its name.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, bound = "S: DeserializeOwned")]
struct Document<S> {
    #[serde(rename = "version", alias = "Version")]
    _version: Option<String>,
    #[serde(rename = "id", alias = "Id")]
    _id: Option<String>,
    #[serde(alias = "Statement")]
    statement: List<S>,
}

/// A statement of a policy that users have.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct UserPolicyDocument {
    #[serde(rename = "sid", alias = "Sid")]
    _sid: Option<String>,
    #[serde(alias = "Effect")]
    effect: String,
    #[serde(alias = "Action")]
    action: List<String>,
    #[serde(alias = "Resource")]
    resource: List<String>,
    #[serde(alias = "Condition", default)]
    condition: Conditions,
}

/// Values by operator and key.
type Conditions = BTreeMap<String, BTreeMap<String, List<String>>>;

/// A list. Both clouds also take a single item in place of a list.
struct List<T>(Vec<T>);

impl<'de, T: DeserializeOwned> Deserialize<'de> for List<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let items = match Value::deserialize(deserializer)? {
            Value::Array(items) => items,
            single => vec![single],
        };
        let items = items.into_iter().map(T::deserialize);
        items
            .collect::<Result<_, _>>()
            .map(Self)
            .map_err(D::Error::custom)
    }
}

/// Converts a policy document of AWS or Tencent Cloud. Statements about other services are left
/// out.
///
/// # Errors
/// A message that names the feature for which the broker has no equivalent.
pub fn policy(document: &Value, accounts: &Accounts<'_>) -> Result<PolicyConfig, String> {
    let document = Document::<UserPolicyDocument>::deserialize(document);
    let document = document.map_err(|why| refused(&why.to_string()))?;

    let converted = document
        .statement
        .0
        .iter()
        .map(|statement| statement.convert(accounts));
    let converted = converted.collect::<Result<Vec<_>, _>>()?;
    check_one_account(&document.statement.0, accounts)?;

    let statements: Vec<_> = converted.into_iter().flatten().collect();
    if statements.is_empty() {
        Err("the policy has no SQS, SNS or CMQ statements".to_owned())
    } else {
        Ok(PolicyConfig { statements })
    }
}

/// Refuses a policy in which several accounts could be the user's own. Rights to the resources of a
/// partner would become rights to the user's own resources.
fn check_one_account(
    statements: &[UserPolicyDocument],
    accounts: &Accounts<'_>,
) -> Result<(), String> {
    let resources = statements
        .iter()
        .flat_map(|statement| &statement.resource.0);
    let supported =
        resources.filter(|text| resource_patterns(text).is_ok_and(|patterns| !patterns.is_empty()));
    let numbers = supported.map(|text| account_of(text));
    let candidates: BTreeSet<_> = numbers.filter(|number| accounts.is_own(number)).collect();

    match candidates.len() {
        0 | 1 => Ok(()),
        _ => Err(format!(
            "the policy names several accounts, {candidates:?}: specify yours with `own_account` \
             (`--own-account`)"
        )),
    }
}

/// The account in a resource of a cloud; empty if it has none.
fn account_of(resource: &str) -> &str {
    resource.split(':').nth(4).unwrap_or("")
}

/// Turns an error of the JSON parser into a message that names the unsupported field.
fn refused(why: &str) -> String {
    let unknown = why.strip_prefix("unknown field `");
    match unknown.and_then(|why| why.split('`').next()) {
        Some("Principal" | "principal") => {
            "a user policy cannot name principals: remove Principal, and attach the policy to \
             the users"
                .to_owned()
        }
        Some(field) => {
            format!("{field} is not supported: use Action and Resource instead")
        }
        None => format!("not a valid AWS or Tencent Cloud policy: {why}"),
    }
}

impl UserPolicyDocument {
    /// Converts the statement; `None` if it is about other services.
    fn convert(&self, accounts: &Accounts<'_>) -> Result<Option<Statement>, String> {
        let effect = effect(&self.effect)?;
        let actions = actions(&self.action.0, effect)?;

        let mut resources = BTreeSet::new();
        for resource in &self.resource.0 {
            for pattern in resource_patterns(resource)? {
                resources.insert(match accounts.other(account_of(resource))? {
                    Some(account) => pattern.replacen('/', &format!("/{account}:"), 1),
                    None => pattern,
                });
            }
        }
        resources.retain(|resource| actions.iter().any(|action| is_about(action, resource)));

        let statement = Statement {
            effect,
            from: self.networks()?,
            actions: parsed(&actions)?,
            resources: parsed(&resources)?,
        };
        let is_ours = !statement.actions.is_empty() && !statement.resources.is_empty();
        Ok(is_ours.then_some(statement))
    }

    /// The networks of the source address condition, which is the only supported condition.
    fn networks(&self) -> Result<Vec<IpNet>, String> {
        let mut networks = Vec::new();
        for (operator, keys) in &self.condition {
            for (key, values) in keys {
                if !is_address(operator, key) || !networks.is_empty() {
                    return Err(no_condition(operator, key));
                }
                networks = self::networks(values)?;
            }
        }
        Ok(networks)
    }
}

fn effect(text: &str) -> Result<Effect, String> {
    match &*text.to_lowercase() {
        "allow" => Ok(Effect::Allow),
        "deny" => Ok(Effect::Deny),
        _ => Err(format!("the effect {text:?} is neither allow nor deny")),
    }
}

/// Whether a condition is about the address that a request comes from.
fn is_address(operator: &str, key: &str) -> bool {
    matches!(
        (&*operator.to_lowercase(), &*key.to_lowercase()),
        ("ipaddress", "aws:sourceip") | ("ip_equal", "qcs:ip")
    )
}

fn no_condition(operator: &str, key: &str) -> String {
    format!("the condition {operator} {key} is not supported")
}

/// Parses networks; a single address is a network of one host.
fn networks(values: &List<String>) -> Result<Vec<IpNet>, String> {
    let network = |text: &String| {
        let address = || text.parse::<IpAddr>().map(IpNet::from);
        let network = text.parse().or_else(|_| address());
        network.map_err(|_| format!("{text:?} is neither an address nor a network"))
    };
    if values.0.is_empty() {
        Err("a condition has no address".to_owned())
    } else {
        values.0.iter().map(network).collect()
    }
}

/// Parses patterns in the syntax of the broker's policies.
fn parsed<'a, T: FromStr<Err = String>>(
    words: impl IntoIterator<Item = &'a String>,
) -> Result<Vec<T>, String> {
    words.into_iter().map(|word| word.parse()).collect()
}

/// The resource patterns for a resource of a cloud; empty for a resource of another service.
fn resource_patterns(text: &str) -> Result<Vec<String>, String> {
    if text == "*" {
        return Ok(vec![
            "queue/*".into(),
            "topic/*".into(),
            "subscription/*".into(),
        ]);
    }
    if let Some(sign) = ["?", "${"].into_iter().find(|sign| text.contains(sign)) {
        return Err(format!(
            "{sign} in {text:?} is not supported: use `*` to match any text"
        ));
    }

    let parts: Vec<_> = text.splitn(6, ':').collect();
    if parts.get(2).is_none_or(|service| service.contains('*')) {
        return Err(format!(
            "{text:?} names no service: use `*` for all resources"
        ));
    }

    let name = parts.get(5).or(parts.last()).copied().unwrap_or_default();
    // A resource of Tencent Cloud ends with `queueName/CREATOR/NAME`.
    let last = name.rsplit('/').next().unwrap_or(name);
    Ok(match parts.get(2).copied() {
        Some("sqs" | "cmqqueue") => vec![format!("queue/{last}")],
        Some("cmqtopic") => vec![format!("topic/{last}"), format!("subscription/{last}/*")],
        Some("sns") => match name.split_once(':') {
            Some((topic, subscription)) => vec![format!("subscription/{topic}/{subscription}")],
            None => vec![format!("topic/{name}"), format!("subscription/{name}/*")],
        },
        _ => Vec::new(),
    })
}

/// Whether an action and a resource are of the same kind, as `queue:send` and `queue/orders` are.
fn is_about(action: &str, resource: &str) -> bool {
    let kind = |text: &str, end| text.split(end).next().map(str::to_owned);
    kind(action, ':') == kind(resource, '/')
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn statements(document: &Value) -> Result<Value, String> {
        let accounts = Accounts {
            own: None,
            known: &|_| None,
        };
        let policy = policy(document, &accounts)?;
        assert!(policy.problems().is_empty(), "{policy:?}");
        Ok(json!(policy.statements))
    }

    #[test]
    fn an_aws_policy_keeps_its_meaning() {
        let document = json!({
            "Version": "2012-10-17",
            "Statement": [
                {
                    "Sid": "consume",
                    "Effect": "Allow",
                    "Action": ["sqs:ReceiveMessage", "sqs:DeleteMessage", "sqs:GetQueue*", "s3:*"],
                    "Resource": ["arn:aws:sqs:eu-west-1:123456789012:orders-*", "arn:aws:s3:::x"],
                    "Condition": { "IpAddress": { "aws:SourceIp": "10.0.0.0/8" } }
                },
                {
                    "Effect": "Deny",
                    "Action": "sns:*",
                    "Resource": "arn:aws:sns:eu-west-1:123456789012:news"
                },
                { "Effect": "Allow", "Action": "s3:*", "Resource": "*" }
            ]
        });
        let expected = json!([
            {
                "effect": "allow",
                "actions": ["queue:ack", "queue:get", "queue:receive"],
                "resources": ["queue/orders-*"],
                "from": ["10.0.0.0/8"]
            },
            {
                "effect": "deny",
                "actions": ["subscription:*", "topic:*"],
                "resources": ["subscription/news/*", "topic/news"]
            }
        ]);
        assert_eq!(statements(&document), Ok(expected));
    }

    #[test]
    fn a_tencent_cloud_policy_keeps_its_meaning() {
        let document = json!({
            "version": "2.0",
            "statement": {
                "effect": "allow",
                "action": ["name/cmqqueue:SendMessage", "cmqtopic:Publish*"],
                "resource": [
                    "qcs::cmqqueue:bj:uin/100:queueName/uin/100/orders",
                    "qcs::cmqtopic:bj:uin/100:topicName/uin/100/news"
                ],
                "condition": { "ip_equal": { "qcs:ip": ["10.1.2.3"] } }
            }
        });
        let expected = json!([{
            "effect": "allow",
            "actions": ["queue:send", "topic:publish"],
            "resources": ["queue/orders", "topic/news"],
            "from": ["10.1.2.3/32"]
        }]);
        assert_eq!(statements(&document), Ok(expected));
    }

    #[test]
    fn things_of_several_accounts_are_not_taken_for_own_things() {
        let beside = |other: &str| {
            let all = ["arn:aws:sqs:x:123456789012:orders", other]
                .map(|arn| json!({ "Effect": "Allow", "Action": "sqs:*", "Resource": arn }));
            statements(&json!({ "Statement": all }))
        };
        let why = beside("arn:aws:sqs:x:111111111111:*").expect_err("two accounts");
        assert!(why.contains("111111111111"), "{why}");
        for harmless in ["*", "arn:aws:sqs:x:*:a", "arn:aws:kms:x:111111111111:key/a"] {
            assert!(beside(harmless).is_ok(), "{harmless}");
        }
    }

    #[test]
    fn an_unsupported_policy_element_is_refused_by_name() {
        let whole = json!({ "Effect": "Allow", "Action": "sqs:*", "Resource": "*" });
        let with = |field: &str, value: Value| {
            let mut statement = whole.clone();
            statement[field] = value;
            statements(&json!({ "Statement": [statement] })).expect_err("no equal")
        };
        for (field, value, word) in [
            ("NotAction", json!("sqs:*"), "NotAction"),
            ("Principal", json!("*"), "Principal"),
            ("Effect", json!("Maybe"), "Maybe"),
            ("Resource", json!("arn:aws:sqs:x:1:order?"), "?"),
            ("Resource", json!("arn:aws:sqs:x:1:${aws:username}"), "${"),
            (
                "Resource",
                json!("arn:aws:*:x:1:orders"),
                "names no service",
            ),
            (
                "Condition",
                json!({ "Bool": { "aws:SecureTransport": "false" } }),
                "SecureTransport",
            ),
            (
                "Condition",
                json!({ "NotIpAddress": { "aws:SourceIp": "::1" } }),
                "NotIpAddress",
            ),
        ] {
            let why = with(field, value);
            assert!(why.contains(word), "{field}: {why}");
        }
        assert!(statements(&json!({ "Statement": [] })).is_err());
        assert!(statements(&json!([1])).is_err());
    }
}
