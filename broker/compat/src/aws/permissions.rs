//! The policy of a queue or topic as clients of AWS have it: the attribute `Policy`, to which
//! `AddPermission` adds statements.
//!
//! The broker follows what the document says ([`cloud_policies`]), and keeps the text for its
//! clients to read again.

use millrace_model::auth::access::{PolicyOwner, ResourcePolicyConfig};
use millrace_model::catalog::ResourcePolicy;
use millrace_model::{document, limit};
use millrace_service::{Precondition, cloud_policies};
use serde::Deserialize;
use serde_json::{Value, json};

use super::call::Call;
use super::fault::Fault;
use super::list;
use crate::precondition::{absent, retry_conflicts, unchanged};

/// The attribute with the policy.
pub(crate) const POLICY: &str = "Policy";

/// What `AddPermission` and `RemovePermission` ask for.
#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(crate) struct Request {
    pub(crate) queue_url: Option<String>,
    pub(crate) topic_arn: Option<String>,
    pub(crate) label: String,
    #[serde(rename = "AWSAccountIds", deserialize_with = "list::read")]
    pub(crate) accounts: Vec<String>,
    #[serde(deserialize_with = "list::read")]
    pub(crate) actions: Vec<String>,
}

/// What differs between SQS and SNS.
pub(crate) struct Words {
    /// The prefix of action names: `SQS` or `SNS`.
    pub(crate) prefix: &'static str,
    /// The actions that may be given to others.
    pub(crate) shared: &'static [&'static str],
    /// The error for an action that is not in `shared`.
    pub(crate) unknown: fn(&str) -> Fault,
    /// The error for a label that is in use.
    pub(crate) exists: fn(&str) -> Fault,
    /// The error for a label that no statement has; `None` if the service accepts that.
    pub(crate) missing: Option<fn(&str) -> Fault>,
    /// The error for a document that is refused, given the reason.
    pub(crate) wrong: fn(&str) -> Fault,
    /// The document of a queue or topic that has none, by its ARN.
    pub(crate) empty: fn(&Call, &str) -> Value,
}

/// The policy of one queue or topic.
pub(crate) struct Guarded<'a> {
    pub(crate) call: &'a Call,
    pub(crate) words: &'static Words,
    pub(crate) owner: PolicyOwner,
    pub(crate) arn: String,
}

impl Guarded<'_> {
    /// Checks that the caller may set the policy, and parses it. An empty text means no policy.
    ///
    /// # Errors
    /// When the caller lacks the right, or the document is invalid or has an unsupported element.
    pub(crate) async fn read(&self, text: &str) -> Result<ResourcePolicyConfig, Fault> {
        let (auth, principal) = (self.call.auth(), self.call.principal);
        auth.may_put_policy(principal, &self.owner).await?;
        if text.trim().is_empty() {
            return Ok(ResourcePolicyConfig::default());
        }
        self.convert(text.to_owned())
    }

    fn convert(&self, text: String) -> Result<ResourcePolicyConfig, Fault> {
        let wrong = self.words.wrong;
        let (most, bytes) = (limit::RESOURCE_POLICY_BYTES_MAX, text.len());
        if bytes > most {
            return Err(wrong(&format!(
                "a policy may have at most {most} bytes, got {bytes}"
            )));
        }
        let document =
            document::value(text.as_bytes()).map_err(|_| wrong("failed to parse JSON"))?;
        let account = &self.call.settings.account;
        let statements = cloud_policies::resource_statements(&document, &self.owner, account);
        let config = ResourcePolicyConfig {
            statements: statements.map_err(|why| wrong(&why))?,
            document: Some(text),
        };
        // Checked here, so that a refused policy leaves no new queue or topic without it.
        if let Some(problem) = config.problems(&self.owner).first() {
            return Err(wrong(&problem.detail));
        }
        self.call.auth().check_policy_format(&config)?;
        Ok(config)
    }

    /// Stores a policy that `read` returned. An empty one deletes the present policy.
    pub(crate) async fn set(&self, config: ResourcePolicyConfig) -> Result<(), Fault> {
        let (auth, principal) = (self.call.auth(), self.call.principal);
        let (owner, any) = (self.owner.clone(), Precondition::default());
        if config != ResourcePolicyConfig::default() {
            let put = auth.put_resource_policy(principal, owner, config, &any);
            put.await?;
            return Ok(());
        }
        let deleted = auth.delete_resource_policy(principal, owner, &any);
        match deleted.await {
            Err(denied) if denied.code() != "policy_not_found" => Err(denied.into()),
            _ => Ok(()),
        }
    }

    /// The AWS document that the policy was made from. A policy that was set through the broker's
    /// own API has none.
    pub(crate) fn shown(&self, policy: &ResourcePolicy) -> Option<String> {
        let config = &policy.settings.config;
        let text = config.document.clone()?;
        let document = document::value(text.as_bytes()).ok()?;
        let account = &self.call.settings.account;
        cloud_policies::is_source_of(&document, &self.owner, account, &config.statements)
            .then_some(text)
    }

    /// `AddPermission`.
    pub(crate) async fn add(&self, request: &Request) -> Result<(), Fault> {
        let words = self.words;
        let mut actions = request.actions.iter();
        if let Some(action) = actions.find(|it| !words.shared.contains(&it.as_str())) {
            return Err((words.unknown)(action));
        }
        self.edit(|statements| {
            let label = request.label.as_str();
            if statements.iter().any(|it| it["Sid"] == label) {
                return Err((words.exists)(label));
            }
            statements.push(self.statement(request));
            Ok(())
        })
        .await
    }

    /// `RemovePermission`.
    pub(crate) async fn remove(&self, request: &Request) -> Result<(), Fault> {
        self.edit(|statements| {
            let (label, count) = (request.label.as_str(), statements.len());
            statements.retain(|it| it["Sid"] != label);
            match self.words.missing {
                Some(missing) if statements.len() == count => Err(missing(label)),
                _ => Ok(()),
            }
        })
        .await
    }

    /// Changes the statements of the document, and retries after a concurrent change.
    async fn edit(
        &self,
        change: impl Fn(&mut Vec<Value>) -> Result<(), Fault>,
    ) -> Result<(), Fault> {
        let (auth, principal) = (self.call.auth(), self.call.principal);
        retry_conflicts(|| async {
            let present = match auth.resource_policy(principal, &self.owner).await {
                Ok(policy) => Some(policy),
                Err(denied) if denied.code() == "policy_not_found" => None,
                Err(denied) => return Err(denied.into()),
            };
            let mut document = self.document(present.as_deref())?;
            let mut statements = match document["Statement"].take() {
                Value::Array(statements) => statements,
                one => vec![one],
            };
            change(&mut statements)?;
            let unchanged =
                present.map_or_else(absent, |policy| unchanged(policy.settings.version));
            let owner = self.owner.clone();
            if statements.is_empty() {
                let deleted = auth.delete_resource_policy(principal, owner, &unchanged);
                return Ok(deleted.await?);
            }
            document["Statement"] = statements.into();
            let config = self.convert(document.to_string())?;
            let put = auth.put_resource_policy(principal, owner, config, &unchanged);
            Ok(put.await.map(drop)?)
        })
        .await
    }

    fn document(&self, present: Option<&ResourcePolicy>) -> Result<Value, Fault> {
        let Some(policy) = present else {
            return Ok((self.words.empty)(self.call, &self.arn));
        };
        let text = self.shown(policy);
        let document = text.and_then(|text| document::value(text.as_bytes()).ok());
        document.ok_or_else(|| {
            let why = "the policy was set through the native API: change it with `millrace queue \
                 policy` or `millrace topic policy`";
            (self.words.wrong)(why)
        })
    }

    fn statement(&self, request: &Request) -> Value {
        let accounts = request.accounts.iter();
        let accounts = accounts.map(|it| format!("arn:aws:iam::{it}:root"));
        let prefix = self.words.prefix;
        let actions = request.actions.iter().map(|it| format!("{prefix}:{it}"));
        json!({
            "Sid": request.label,
            "Effect": "Allow",
            "Principal": { "AWS": one_or_all(accounts.collect()) },
            "Action": one_or_all(actions.collect()),
            "Resource": self.arn,
        })
    }
}

/// AWS writes a list with one item as that item alone.
fn one_or_all(mut all: Vec<String>) -> Value {
    match all.len() {
        1 => all.remove(0).into(),
        _ => all.into(),
    }
}
