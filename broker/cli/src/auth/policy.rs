//! `millrace policy`: manages access policies, and converts those of other clouds.

use std::net::IpAddr;

use anyhow::Result;
use clap::{Args, Subcommand};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::client::response::decode;
use crate::failure::Usage;
use crate::input::values::JsonArg;
use crate::output;
use crate::resource::{Collection, Fields, Kind, Resource, Verbs};

const UPDATE: &str = "\
Replace the statements of a policy.

In a cluster, the command waits a few seconds until every node enforces the update.";

#[derive(Debug, Subcommand)]
pub(crate) enum PolicyVerb {
    /// Convert an AWS IAM or Tencent Cloud CAM policy to statements for `policy create`
    ///
    /// Elements without an equivalent in Millrace are rejected, and named in the error.
    #[command(after_help = CONVERT)]
    Convert {
        /// Policy document, as JSON or a JSON file
        #[arg(value_name = "JSON|FILE")]
        document: JsonArg,
        /// Your account number in the policy; resources of other accounts keep their number
        ///
        /// If omitted, it is taken to be the one number in the policy that does not belong to
        /// another account of this broker.
        #[arg(long, value_name = "NUMBER")]
        own_account: Option<String>,
    },
}

const CONVERT: &str = "\
Example:
  millrace policy convert iam.json >statements.json
  millrace policy create shop --statements statements.json";

const EXAMPLES: &str = "\
Examples:
  millrace policy create billing --allow queue:receive,queue:ack --on 'queue/billing-*'
  millrace policy create careful --statements careful.json

Actions have the form KIND:ACTION, such as topic:publish. `queue:*` matches all queue
actions, and `*:get` matches get on every kind. Anything not allowed is denied.";

#[derive(Debug, Args)]
pub(crate) struct PolicyConfig {
    #[command(flatten)]
    statement: Statement,
    /// All statements, as a JSON array or a JSON file
    #[arg(long, value_name = "JSON|FILE", conflicts_with_all = ["allow", "deny", "on", "from"])]
    statements: Option<JsonArg>,
}

/// One statement of a policy.
#[derive(Debug, Args)]
pub(crate) struct Statement {
    /// Actions to allow, comma-separated, such as queue:receive,queue:ack
    #[arg(long, value_name = "ACTIONS", value_delimiter = ',', requires = "on")]
    allow: Vec<String>,
    /// Actions to deny, overriding any allow
    #[arg(
        long,
        value_name = "ACTIONS",
        value_delimiter = ',',
        requires = "on",
        conflicts_with = "allow"
    )]
    deny: Vec<String>,
    /// Resources that the actions apply to, comma-separated, such as queue/orders-*
    #[arg(long, value_name = "THINGS", value_delimiter = ',')]
    on: Vec<String>,
    /// Apply only to requests from these networks, comma-separated, such as 10.0.0.0/8
    #[arg(long, value_name = "NETWORKS", value_delimiter = ',', requires = "on")]
    from: Vec<String>,
}

impl Statement {
    /// Returns the statement, if one was given.
    ///
    /// # Errors
    /// [`Usage`] when the actions are missing.
    pub(crate) fn given(&self) -> Result<Option<Value>, Usage> {
        let Some(mut statement) = statement(&self.allow, &self.deny, &self.from) else {
            if self.on.is_empty() {
                return Ok(None);
            }
            let why = "--on requires actions, such as --allow queue:receive";
            return Err(Usage::new(why));
        };
        statement["resources"] = json!(trimmed(&self.on));
        Ok(Some(statement))
    }
}

/// Builds the part of a statement that user and resource policies share. Returns `None` without
/// actions.
pub(crate) fn statement(allow: &[String], deny: &[String], from: &[String]) -> Option<Value> {
    let (effect, actions) = match (allow, deny) {
        ([], []) => return None,
        (allow, []) => ("allow", allow),
        (_, deny) => ("deny", deny),
    };
    let from = Vec::from_iter(from.iter().map(|address| network(address)));
    Some(json!({ "effect": effect, "actions": trimmed(actions), "from": from }))
}

pub(crate) fn trimmed(items: &[String]) -> Vec<&str> {
    items.iter().map(|item| item.trim()).collect()
}

/// Converts a single address to CIDR notation, and leaves a network unchanged.
fn network(text: &str) -> String {
    match text.trim().parse::<IpAddr>() {
        Ok(address @ IpAddr::V4(_)) => format!("{address}/32"),
        Ok(address @ IpAddr::V6(_)) => format!("{address}/128"),
        Err(_) => text.trim().to_owned(),
    }
}

impl Resource for PolicyConfig {
    const KIND: Kind = Kind {
        fields: &["statements"],
        columns: &["name", "statements"],
        help: &[
            ("list", "List policies, including the built-in ones"),
            ("update", UPDATE),
            ("delete", "Delete a policy that is not in use"),
        ],
        examples: Some(EXAMPLES),
        update_examples: Some(EXAMPLES),
        delete_advice: Some(("in_use", IN_USE_ADVICE)),
        ..Kind::new("policy", "policies")
    };

    fn fields(&self, _: &Value) -> Result<Fields, Usage> {
        let from_options = self.statement.given()?.map(|statement| json!([statement]));
        let from_json = self
            .statements
            .as_ref()
            .map(|statements| statements.0.clone());
        let statements = from_json.or(from_options);
        if statements.is_none() {
            let why = "a statement is required, such as --allow queue:receive --on queue/orders";
            return Err(Usage::new(why));
        }
        Ok(Fields::default().with("statements", statements))
    }
}

#[derive(Deserialize)]
struct Converted {
    statements: Value,
}

impl Verbs for PolicyVerb {
    async fn run(self, policies: &mut Collection) -> Result<()> {
        let Self::Convert {
            document,
            own_account,
        } = self;
        let body = Fields::default()
            .with("document", Some(document))
            .with("own_account", own_account);
        let endpoint = policies.item("convert");
        let policy: Converted = decode(&policies.client.post(endpoint, &body).await?)?;
        output::write_json(&policy.statements)
    }
}

const IN_USE_ADVICE: &str =
    "`millrace user update NAME --policy OTHER` assigns a different policy.";

#[cfg(test)]
mod tests {

    use super::*;
    use crate::testing::parse;

    #[test]
    fn options_become_a_statement() {
        let line = "--allow queue:get,queue:ack --on queue/a* --from 10.0.0.0/8,::1";
        let statement: Statement = parse(&Vec::from_iter(line.split(' ')));
        let expected = json!({
            "effect": "allow",
            "actions": ["queue:get", "queue:ack"],
            "resources": ["queue/a*"],
            "from": ["10.0.0.0/8", "::1/128"],
        });
        assert_eq!(statement.given().expect("whole"), Some(expected));
    }
}
