//! Policies of queues and topics, as SQS and SNS have them.

mod audience;
mod condition;
mod scope;

use std::collections::{BTreeMap, BTreeSet};

use millrace_model::auth::access::{Effect, PolicyOwner, ResourceStatement};
use serde::Deserialize;
use serde_json::Value;

use super::actions::{actions, is_inert, is_like, touched, whole_actions};
use super::{Document, List, effect, parsed, refused};
use audience::Audience;
use condition::Condition;
use scope::StatementScope;

/// A statement of the policy of a queue or topic.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "PascalCase")]
struct ResourcePolicyDocument {
    #[serde(rename = "Sid")]
    _sid: Option<String>,
    effect: String,
    #[serde(default)]
    principal: Value,
    action: List<String>,
    #[serde(default)]
    resource: Option<List<String>>,
    /// Values by operator and key.
    #[serde(default)]
    condition: BTreeMap<String, BTreeMap<String, List<Value>>>,
}

/// Converts the policy of one queue or topic, which belongs to `account`.
struct Reader<'a> {
    owner: &'a PolicyOwner,
    account: &'a str,
    /// Whether actions are mapped as in release 0.1.0, whose policies are still stored.
    is_legacy: bool,
}

/// The statements that say the same as the `Policy` of a queue of SQS or a topic of SNS, which
/// belongs to `account`. Statements that apply to no request here are left out, such as those for
/// other resources or other services.
///
/// # Errors
/// A message that names the feature for which the broker has no equivalent.
pub fn resource_statements(
    document: &Value,
    owner: &PolicyOwner,
    account: &str,
) -> Result<Vec<ResourceStatement>, String> {
    let reader = Reader {
        owner,
        account,
        is_legacy: false,
    };
    reader.statements(document)
}

/// Whether stored statements were converted from this document.
#[must_use]
pub fn is_source_of(
    document: &Value,
    owner: &PolicyOwner,
    account: &str,
    stored: &[ResourceStatement],
) -> bool {
    [false, true].into_iter().any(|is_legacy| {
        let reader = Reader {
            owner,
            account,
            is_legacy,
        };
        reader
            .statements(document)
            .is_ok_and(|converted| converted == stored)
    })
}

impl Reader<'_> {
    fn statements(&self, document: &Value) -> Result<Vec<ResourceStatement>, String> {
        let document = Document::<ResourcePolicyDocument>::deserialize(document);
        let document = document.map_err(|why| refused(&why.to_string()))?;
        let converted = document
            .statement
            .0
            .iter()
            .map(|statement| self.convert(statement));
        converted.filter_map(Result::transpose).collect()
    }

    /// `None` for a statement that applies to no request.
    fn convert(
        &self,
        statement: &ResourcePolicyDocument,
    ) -> Result<Option<ResourceStatement>, String> {
        let effect = effect(&statement.effect)?;
        if !self.is_about_owner(statement, effect)? {
            return Ok(None);
        }

        let mut scope =
            StatementScope::new(Audience::new(&statement.principal, effect, self.account)?);
        for (operator, keys) in &statement.condition {
            for (key, values) in keys {
                scope.narrow(&Condition::new(operator, key, &values.0)?)?;
            }
        }

        let principals = scope.audience.principals()?;
        if principals.is_empty() {
            return Ok(None);
        }
        let actions = self.actions(&statement.action, effect)?;
        if actions.is_empty() {
            return Ok(None);
        }

        Ok(Some(ResourceStatement {
            effect,
            principals: parsed(&principals)?,
            except: parsed(&scope.audience.exceptions()?)?,
            actions: parsed(&actions)?,
            from: scope.from,
            not_from: scope.not_from,
            tls: scope.tls,
        }))
    }

    /// The service that has the queue or topic, as ARNs name it.
    fn service(&self) -> &'static str {
        match self.owner {
            PolicyOwner::Queue(_) => "sqs",
            PolicyOwner::Topic(_) => "sns",
        }
    }

    /// Whether the `Resource` of a statement covers the queue or topic. A deny whose resource is
    /// no ARN is refused: ignoring it would drop a protection because of a typing error.
    fn is_about_owner(
        &self,
        statement: &ResourcePolicyDocument,
        effect: Effect,
    ) -> Result<bool, String> {
        let Some(List(resources)) = &statement.resource else {
            return Ok(true);
        };

        let name = self.owner.name().as_str();
        let mut unclear = None;
        for text in resources {
            let mut parts: Vec<_> = text.splitn(6, ':').collect();
            // A wildcard at the end of a short ARN covers the missing parts.
            if text.ends_with('*') {
                parts.resize(6, "*");
            }
            match parts[..] {
                ["arn" | "*", _, service, _, account, resource]
                    if is_like(service, self.service())
                        && is_like(account, self.account)
                        && is_like(resource, name) =>
                {
                    return Ok(true);
                }
                ["arn", _, _, _, _, _] if !text.contains("${") => {}
                _ => unclear = Some(text),
            }
        }

        if effect == Effect::Deny
            && let Some(text) = unclear
        {
            return Err(format!("the Resource {text:?} of a Deny is not an ARN"));
        }
        Ok(false)
    }

    fn actions(&self, given: &List<String>, effect: Effect) -> Result<BTreeSet<String>, String> {
        let kinds = self.owner.kinds();
        let service = self.service();
        let is_applicable = |action: &String| {
            let action_kind = action.split(':').next();
            kinds.iter().any(|kind| Some(kind.word()) == action_kind)
        };

        let mut converted = BTreeSet::new();
        for text in &given.0 {
            let applicable: Vec<_> = touched(text).into_iter().filter(is_applicable).collect();
            if applicable.is_empty() && !is_inert(text, service) {
                return Err(format!(
                    "{text:?} is not an action of {service} that can be granted to others"
                ));
            }
            converted.extend(applicable);
        }

        if !self.is_legacy {
            converted = match effect {
                Effect::Allow => whole_actions(&given.0),
                Effect::Deny => actions(&given.0, effect)?,
            };
            converted.retain(is_applicable);
        }
        Ok(converted)
    }
}

#[cfg(test)]
mod tests;
