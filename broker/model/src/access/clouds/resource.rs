//! Policies of queues and topics, as SQS and SNS have them.

use std::collections::BTreeSet;

use ipnet::IpNet;
use serde::Deserialize;
use serde_json::Value;

use super::actions::{actions, is_like, touched};
use super::{Conditions, Document, List, effect, is_address, networks, no_condition};
use super::{parsed, refused};
use crate::access::{Effect, PolicyOwner, ResourceStatement};
use crate::account::Account;
use crate::limit;

/// A statement of the policy of a queue or topic.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "PascalCase")]
struct OfResource {
    #[serde(rename = "Sid")]
    _sid: Option<String>,
    effect: String,
    principal: Value,
    action: List<String>,
    #[serde(default)]
    resource: Option<List<String>>,
    #[serde(default)]
    condition: Conditions,
}

/// Whom a statement names.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Whom {
    /// Everybody.
    All,
    /// The own account as a whole. Allowing it something has no effect: the policies of its users
    /// decide.
    Account,
    /// A user of the account.
    User(String),
    /// Everybody of another account.
    Others(String),
    /// SNS, which acts for topics.
    Topics,
}

/// What the conditions of a statement ask for.
#[derive(Default)]
struct Asked {
    /// Where a request comes from.
    from: Vec<IpNet>,
    /// The topics that `aws:SourceArn` and `aws:SourceAccount` leave. If set, the statement applies
    /// to them alone.
    topics: Option<BTreeSet<String>>,
    /// Whether a condition can never hold, so that the statement is dropped.
    never: bool,
}

/// What the conditions of a statement say about the topic that a request comes from.
#[derive(Default)]
struct Sources<'a> {
    /// The patterns of account and name in `aws:SourceArn`.
    topics: Option<Vec<(&'a str, &'a str)>>,
    /// The accounts in `aws:SourceAccount`.
    accounts: Option<&'a [String]>,
}

/// Converts the policy of one queue or topic, which belongs to `account`.
struct Reader<'a> {
    owner: &'a PolicyOwner,
    account: &'a str,
    /// Whether actions are mapped as in release 0.1.0, whose policies are still stored.
    is_legacy: bool,
}

/// The statements that say the same as the `Policy` of a queue of SQS or a topic of SNS, which
/// belongs to `account`. Service principals other than SNS are left out: they never call the
/// broker.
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
        reader.statements(document).is_ok_and(|it| it == stored)
    })
}

impl Reader<'_> {
    fn statements(&self, document: &Value) -> Result<Vec<ResourceStatement>, String> {
        let document = Document::<OfResource>::deserialize(document);
        let document = document.map_err(|why| refused(&why.to_string()))?;
        let all = document.statement.0.iter().map(|it| self.convert(it));
        all.filter_map(Result::transpose).collect()
    }

    /// None for a statement that means nobody.
    fn convert(&self, statement: &OfResource) -> Result<Option<ResourceStatement>, String> {
        self.check_resource(statement)?;
        let effect = effect(&statement.effect)?;
        let actions = self.actions(&statement.action, effect)?;
        let asked = self.asked(&statement.condition, effect)?;
        let whom = self.whom(&statement.principal)?;
        let principals = whom.iter().flat_map(|it| it.principals(effect, &asked));
        let principals: BTreeSet<_> = principals.filter(|_| !asked.never).collect();
        if principals.is_empty() || actions.is_empty() {
            return Ok(None);
        }
        let most = limit::POLICY_ITEMS_MAX;
        if principals.len() > most {
            return Err(format!(
                "a statement names at most {most} principals and source topics"
            ));
        }
        Ok(Some(ResourceStatement {
            effect,
            principals: parsed(&principals)?,
            actions: parsed(&actions)?,
            from: asked.from,
        }))
    }

    /// The service that has the queue or topic, as ARNs name it.
    fn service(&self) -> &'static str {
        match self.owner {
            PolicyOwner::Queue(_) => "sqs",
            PolicyOwner::Topic(_) => "sns",
        }
    }

    /// Refuses a statement about something else.
    fn check_resource(&self, statement: &OfResource) -> Result<(), String> {
        let Some(List(resources)) = &statement.resource else {
            return Ok(());
        };
        let name = self.owner.name().as_str();
        let is_own = |text: &String| match text.splitn(6, ':').collect::<Vec<_>>()[..] {
            ["*"] => true,
            ["arn", _, service, _, account, own] => {
                is_like(service, self.service())
                    && is_like(account, self.account)
                    && is_like(own, name)
            }
            _ => false,
        };
        match resources.iter().any(is_own) {
            true => Ok(()),
            false => Err(format!("the Resource {resources:?} is not {name:?}")),
        }
    }

    fn actions(&self, given: &List<String>, effect: Effect) -> Result<BTreeSet<String>, String> {
        let kinds = self.owner.kinds();
        let is_own = |word: &String| {
            let kind = word.split(':').next();
            kinds.iter().any(|own| Some(own.word()) == kind)
        };
        let mut all = BTreeSet::new();
        for text in &given.0 {
            let own: Vec<_> = touched(text).into_iter().filter(is_own).collect();
            if own.is_empty() {
                let service = self.service();
                return Err(format!(
                    "{text:?} is no action of {service} that others can do"
                ));
            }
            all.extend(own);
        }
        if !self.is_legacy {
            all = actions(&given.0, effect)?;
            all.retain(is_own);
        }
        Ok(all)
    }

    fn asked(&self, conditions: &Conditions, effect: Effect) -> Result<Asked, String> {
        let (mut asked, mut sources) = (Asked::default(), Sources::default());
        let all = conditions.iter();
        let all = all.flat_map(|(operator, keys)| keys.iter().map(move |it| (operator, it)));
        for (operator, (key, values)) in all {
            let most = limit::POLICY_CONDITION_VALUES_MAX;
            if values.0.len() > most {
                return Err(format!("the condition {key} has more than {most} values"));
            }
            let is_first = asked.from.is_empty();
            if is_address(operator, key) && is_first {
                asked.from = networks(values)?;
                continue;
            }
            // Conditions on topics work only with `Allow`: deliveries are not checked for denials.
            let is_allowed = effect == Effect::Allow;
            let is_new = is_allowed && sources.topics.is_none();
            match (&*operator.to_lowercase(), &*key.to_lowercase()) {
                ("arnequals" | "arnlike" | "stringlike", "aws:sourcearn") if is_new => {
                    sources.topics = Some(topics_among(values)?);
                }
                ("stringequals", "aws:sourcearn") if is_new => {
                    let mut topics = topics_among(values)?;
                    topics.retain(|(account, name)| !account.contains('*') && !name.contains('*'));
                    sources.topics = Some(topics);
                }
                ("stringequals", "aws:sourceaccount")
                    if is_allowed && sources.accounts.is_none() =>
                {
                    sources.accounts = Some(values.0.as_slice());
                }
                // The account itself, which needs no right: SNS puts this into each policy.
                ("stringequals", "aws:sourceowner") if is_allowed => asked.never = true,
                _ => return Err(no_condition(operator, key)),
            }
        }
        asked.topics = self.topics(sources);
        Ok(asked)
    }

    /// The topics for which both conditions hold; `None` without conditions. A topic of another
    /// account gets the account as a prefix. The search ends when a statement cannot hold more.
    fn topics(&self, sources: Sources<'_>) -> Option<BTreeSet<String>> {
        let all = sources.accounts.map(|_| vec![("*", "*")]);
        let mut topics = BTreeSet::new();
        for (pattern, name) in sources.topics.or(all)? {
            let accounts: Vec<&str> = match sources.accounts {
                Some(listed) => listed.iter().map(String::as_str).collect(),
                None => vec![self.account, pattern],
            };
            for account in accounts {
                let is_own = account == self.account;
                if !(is_own || is_account(account)) || !is_like(pattern, account) {
                    continue;
                }
                topics.insert(if is_own {
                    name.to_owned()
                } else {
                    format!("{account}:{name}")
                });
                if topics.len() > limit::POLICY_ITEMS_MAX {
                    return Some(topics);
                }
            }
        }
        Some(topics)
    }

    fn whom(&self, principal: &Value) -> Result<BTreeSet<Whom>, String> {
        let Value::Object(kinds) = principal else {
            return match principal.as_str() {
                Some("*") => Ok([Whom::All].into()),
                _ => Err(no_equal(&principal.to_string())),
            };
        };
        let mut whom = BTreeSet::new();
        for (kind, names) in kinds {
            let names = List::<String>::deserialize(names).map_err(|_| no_equal(kind))?;
            for name in &names.0 {
                whom.extend(match (kind.as_str(), name.as_str()) {
                    ("AWS", "*") => Some(Whom::All),
                    ("AWS", name) => self.of_account(name)?,
                    ("Service", "sns.amazonaws.com") => Some(Whom::Topics),
                    // Other services never call the broker.
                    ("Service", _) => None,
                    _ => return Err(no_equal(kind)),
                });
            }
        }
        Ok(whom)
    }

    /// Whom an ARN or the number of an account names.
    fn of_account(&self, principal: &str) -> Result<Option<Whom>, String> {
        let (account, name) = match principal.splitn(6, ':').collect::<Vec<_>>()[..] {
            [account] => (account, "root"),
            ["arn", _, "iam" | "sts", _, account, name] => (account, name),
            _ => return Err(no_equal(principal)),
        };
        let is_own = account == self.account;
        match name.split_once('/') {
            _ if !is_account(account) => Err(no_equal(principal)),
            None if name == "root" && is_own => Ok(Some(Whom::Account)),
            None if name == "root" => Ok(Some(Whom::Others(account.to_owned()))),
            // Users of AWS can have a path before the name.
            Some(("user", path)) if !path.contains(['*', '?']) => {
                let name = path.rsplit('/').next().unwrap_or(path);
                let full = || format!("{account}:{name}");
                let name = if is_own { name.to_owned() } else { full() };
                Ok(Some(Whom::User(name)))
            }
            _ => Err(no_equal(principal)),
        }
    }
}

/// Account and name of the topics among the sources of requests.
fn topics_among(arns: &List<String>) -> Result<Vec<(&str, &str)>, String> {
    let mut topics = Vec::new();
    for text in &arns.0 {
        if text.contains('?') {
            return Err(format!(
                "? in {text:?} has no equal here: `*` stands for any text"
            ));
        }
        if let ["arn", _, "sns", _, account, name] = text.splitn(6, ':').collect::<Vec<_>>()[..] {
            topics.push((account, name));
        }
    }
    Ok(topics)
}

fn is_account(text: &str) -> bool {
    text.parse::<Account>().is_ok()
}

fn no_equal(principal: &str) -> String {
    format!("the Principal {principal} has no equal here")
}

impl Whom {
    /// The principals that are meant.
    fn principals(&self, effect: Effect, asked: &Asked) -> Vec<String> {
        match (self, &asked.topics) {
            (Self::All | Self::Topics, Some(topics)) => {
                topics.iter().map(|name| format!("topic/{name}")).collect()
            }
            (Self::Topics, None) => vec!["topic/*".to_owned()],
            (Self::All, None) => vec!["*".to_owned()],
            (Self::User(name), None) => vec![format!("user/{name}")],
            (Self::Others(account), None) => vec![format!("account/{account}")],
            (Self::Account, None) if effect == Effect::Deny => vec!["*".to_owned()],
            (Self::Account, None) | (_, Some(_)) => Vec::new(),
        }
    }
}

#[cfg(test)]
mod tests;
