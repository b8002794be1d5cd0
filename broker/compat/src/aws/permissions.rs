//! The `Policy` attribute of queues and topics, and the actions `AddPermission` and
//! `RemovePermission` that edit it.
//!
//! The broker enforces a translation of the document ([`cloud_policies`]), and stores the original
//! text so that clients can read it back.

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

pub(crate) const POLICY: &str = "Policy";

/// The parameters of `AddPermission` and `RemovePermission`.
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

/// The action names, errors and defaults in which the policies of SQS and SNS differ.
pub(crate) struct PolicyDialect {
    /// The prefix of action names: `SQS` or `SNS`.
    pub(crate) prefix: &'static str,
    /// The actions that `AddPermission` can grant.
    pub(crate) grantable: &'static [&'static str],
    /// The error for an action that is not `grantable`.
    pub(crate) unknown_action: fn(&str) -> Fault,
    /// The error for a label that is in use.
    pub(crate) duplicate_label: fn(&str) -> Fault,
    /// The error for a label that no statement has; `None` if the service accepts that.
    pub(crate) unknown_label: Option<fn(&str) -> Fault>,
    /// The error for a document that is refused, given the reason.
    pub(crate) invalid_document: fn(&str) -> Fault,
    /// Builds the document for a resource without a policy, given its ARN.
    pub(crate) default_document: fn(&Call, &str) -> Value,
}

/// Reads and changes the policy of one queue or topic.
pub(crate) struct PolicyEditor<'a> {
    pub(crate) call: &'a Call,
    pub(crate) dialect: &'static PolicyDialect,
    pub(crate) owner: PolicyOwner,
    pub(crate) arn: String,
}

impl PolicyEditor<'_> {
    /// Checks that the caller may set the policy, and parses it. An empty text means no policy.
    /// Fails if the caller lacks the permission, or the document is invalid or unsupported.
    pub(crate) async fn parse(&self, text: &str) -> Result<ResourcePolicyConfig, Fault> {
        self.call
            .auth()
            .authorize_put_policy(self.call.principal, &self.owner)
            .await?;
        if text.trim().is_empty() {
            return Ok(ResourcePolicyConfig::default());
        }
        self.convert(text.to_owned())
    }

    /// Translates an AWS policy document to the broker's policy.
    fn convert(&self, text: String) -> Result<ResourcePolicyConfig, Fault> {
        let invalid_document = self.dialect.invalid_document;
        let max = limit::RESOURCE_POLICY_BYTES_MAX;
        let bytes = text.len();
        if bytes > max {
            return Err(invalid_document(&format!(
                "a policy may have at most {max} bytes, got {bytes}"
            )));
        }

        let document = document::value(text.as_bytes())
            .map_err(|_| invalid_document("failed to parse JSON"))?;
        let account = &self.call.settings.account;
        let statements = cloud_policies::resource_statements(&document, &self.owner, account);
        let config = ResourcePolicyConfig {
            statements: statements.map_err(|why| invalid_document(&why))?,
            document: Some(text),
        };

        // Validating now avoids creating a queue or topic whose policy is then refused.
        if let Some(problem) = config.problems(&self.owner).first() {
            return Err(invalid_document(&problem.detail));
        }
        self.call.auth().check_policy_format(&config)?;
        Ok(config)
    }

    /// Stores a policy that `parse` has returned. An empty one deletes the current policy.
    pub(crate) async fn set(&self, config: ResourcePolicyConfig) -> Result<(), Fault> {
        let auth = self.call.auth();
        let principal = self.call.principal;
        let owner = self.owner.clone();
        let unconditional = Precondition::default();

        if config != ResourcePolicyConfig::default() {
            let put = auth.put_resource_policy(principal, owner, config, &unconditional);
            put.await?;
            return Ok(());
        }

        let deleted = auth.delete_resource_policy(principal, owner, &unconditional);
        match deleted.await {
            Err(error) if error.code() != "policy_not_found" => Err(error.into()),
            _ => Ok(()),
        }
    }

    /// Returns the AWS document from which the policy was translated. A policy that was set through
    /// the native API has none.
    pub(crate) fn source_document(&self, policy: &ResourcePolicy) -> Option<String> {
        let config = &policy.settings.config;
        let text = config.document.clone()?;
        let document = document::value(text.as_bytes()).ok()?;
        let account = &self.call.settings.account;
        cloud_policies::is_source_of(&document, &self.owner, account, &config.statements)
            .then_some(text)
    }

    /// `AddPermission`.
    pub(crate) async fn add(&self, request: &Request) -> Result<(), Fault> {
        let dialect = self.dialect;
        let mut actions = request.actions.iter();
        if let Some(action) = actions.find(|action| !dialect.grantable.contains(&action.as_str())) {
            return Err((dialect.unknown_action)(action));
        }

        self.edit(|statements| {
            let label = request.label.as_str();
            if statements.iter().any(|statement| statement["Sid"] == label) {
                return Err((dialect.duplicate_label)(label));
            }
            statements.push(self.statement(request));
            Ok(())
        })
        .await
    }

    /// `RemovePermission`.
    pub(crate) async fn remove(&self, request: &Request) -> Result<(), Fault> {
        self.edit(|statements| {
            let label = request.label.as_str();
            let count_before = statements.len();
            statements.retain(|statement| statement["Sid"] != label);
            match self.dialect.unknown_label {
                Some(unknown_label) if statements.len() == count_before => {
                    Err(unknown_label(label))
                }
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
        let auth = self.call.auth();
        let principal = self.call.principal;
        retry_conflicts(|| async {
            let current = match auth.resource_policy(principal, &self.owner).await {
                Ok(policy) => Some(policy),
                Err(error) if error.code() == "policy_not_found" => None,
                Err(error) => return Err(error.into()),
            };

            let mut document = self.document(current.as_deref())?;
            let mut statements = match document["Statement"].take() {
                Value::Array(statements) => statements,
                single => vec![single],
            };
            change(&mut statements)?;

            let precondition =
                current.map_or_else(absent, |policy| unchanged(policy.settings.version));
            let owner = self.owner.clone();
            if statements.is_empty() {
                let deleted = auth.delete_resource_policy(principal, owner, &precondition);
                return Ok(deleted.await?);
            }

            document["Statement"] = statements.into();
            let config = self.convert(document.to_string())?;
            let put = auth.put_resource_policy(principal, owner, config, &precondition);
            Ok(put.await.map(drop)?)
        })
        .await
    }

    /// Returns the document to edit: that of the `current` policy, or else the default.
    fn document(&self, current: Option<&ResourcePolicy>) -> Result<Value, Fault> {
        let Some(policy) = current else {
            return Ok((self.dialect.default_document)(self.call, &self.arn));
        };
        let text = self.source_document(policy);
        let document = text.and_then(|text| document::value(text.as_bytes()).ok());
        document.ok_or_else(|| {
            let why = "the policy was set through the native API: change it with `millrace queue \
                 policy` or `millrace topic policy`";
            (self.dialect.invalid_document)(why)
        })
    }

    fn statement(&self, request: &Request) -> Value {
        let accounts = request.accounts.iter();
        let accounts = accounts.map(|account| format!("arn:aws:iam::{account}:root"));
        let prefix = self.dialect.prefix;
        let actions = request
            .actions
            .iter()
            .map(|action| format!("{prefix}:{action}"));
        json!({
            "Sid": request.label,
            "Effect": "Allow",
            "Principal": { "AWS": one_or_many(accounts.collect()) },
            "Action": one_or_many(actions.collect()),
            "Resource": self.arn,
        })
    }
}

/// AWS writes a list with one item as that item alone.
fn one_or_many(mut items: Vec<String>) -> Value {
    match items.len() {
        1 => items.remove(0).into(),
        _ => items.into(),
    }
}
