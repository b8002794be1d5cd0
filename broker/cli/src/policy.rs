//! `millrace policy …`

use std::net::IpAddr;

use anyhow::Result;
use clap::{Args, Subcommand};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::ClientArgs;
use crate::choice::JsonArg;
use crate::failure::Usage;
use crate::output;
use crate::resource::{Collection, Fields, Kind, ListArgs};
use crate::response::decode;

const POLICIES: Kind = Kind {
    noun: "policy",
    path: "policies",
    fields: &["statements"],
    columns: &["name", "statements"],
    empty: "",
    delete_advice: Some(("in_use", USERS)),
};

#[derive(Debug, Args)]
pub struct PolicyArgs {
    #[command(flatten)]
    client: ClientArgs,
    #[command(subcommand)]
    verb: PolicyVerb,
}

#[derive(Debug, Subcommand)]
enum PolicyVerb {
    /// Create a policy
    #[command(after_help = EXAMPLES)]
    Create {
        /// Name of the policy
        name: String,
        #[command(flatten)]
        config: PolicyConfig,
    },
    /// List policies, including the built-in ones
    List(ListArgs),
    /// Show a policy
    Show {
        /// Name of the policy
        name: String,
    },
    /// Replace the statements of a policy
    ///
    /// In a cluster this takes a few seconds, and returns once every node enforces the change.
    #[command(after_help = EXAMPLES)]
    Update {
        /// Name of the policy
        name: String,
        #[command(flatten)]
        config: PolicyConfig,
    },
    /// Delete a policy that is not in use
    Delete {
        /// Name of the policy
        name: String,
    },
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
        /// By default, this is the only number in the policy that is not another account of this
        /// broker.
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
struct PolicyConfig {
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
    /// The statement, if one was given.
    ///
    /// # Errors
    /// [`Usage`] when the actions are missing.
    pub(crate) fn given(&self) -> Result<Option<Value>, Usage> {
        let (effect, actions) = match (&*self.allow, &*self.deny) {
            ([], []) if self.on.is_empty() => return Ok(None),
            ([], []) => {
                return Err(Usage::new(
                    "--on requires actions, such as --allow queue:receive",
                ));
            }
            (allow, []) => ("allow", allow),
            (_, deny) => ("deny", deny),
        };
        Ok(Some(json!({
            "effect": effect,
            "actions": trimmed(actions),
            "resources": trimmed(&self.on),
            "from": self.from.iter().map(|it| network(it)).collect::<Vec<_>>(),
        })))
    }
}

pub(crate) fn trimmed(items: &[String]) -> Vec<&str> {
    items.iter().map(|it| it.trim()).collect()
}

/// A network; a single address is one of its own.
pub(crate) fn network(text: &str) -> String {
    match text.trim().parse::<IpAddr>() {
        Ok(address @ IpAddr::V4(_)) => format!("{address}/32"),
        Ok(address @ IpAddr::V6(_)) => format!("{address}/128"),
        Err(_) => text.trim().to_owned(),
    }
}

impl PolicyConfig {
    /// The fields of the policy.
    ///
    /// # Errors
    /// [`Usage`] when there is no statement.
    fn fields(&self) -> Result<Fields, Usage> {
        let one = self.statement.given()?.map(|it| json!([it]));
        let statements = self.statements.as_ref().map(|it| it.0.clone()).or(one);
        if statements.is_none() {
            let what = "a statement is required, such as --allow queue:receive --on queue/orders";
            return Err(Usage::new(what));
        }
        Ok(Fields::default().with("statements", statements))
    }
}

#[derive(Deserialize)]
struct Converted {
    statements: Value,
}

/// Runs a `policy` command.
pub(crate) async fn run(args: PolicyArgs) -> Result<()> {
    let mut policies = Collection::open(&args.client, &POLICIES)?;
    match args.verb {
        PolicyVerb::Create { name, config } => policies.create(&name, config.fields()?).await,
        PolicyVerb::List(list) => policies.list(&list).await,
        PolicyVerb::Show { name } => policies.show(&name).await,
        PolicyVerb::Update { name, config } => {
            let changes = |_: &_| config.fields();
            policies.update(&name, changes, &[]).await
        }
        PolicyVerb::Delete { name } => policies.delete(&name, None).await,
        PolicyVerb::Convert {
            document,
            own_account,
        } => {
            let Fields(body) = Fields::default()
                .with("document", Some(document))
                .with("own_account", own_account);
            let (endpoint, body) = (policies.item("convert"), body.into());
            let policy: Converted = decode(&policies.client.post(endpoint, &body).await?)?;
            output::write_json(&policy.statements)
        }
    }
}

/// What can be done about the users of a policy.
const USERS: &str = "`millrace user update NAME --policy OTHER` assigns a different policy.";

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Debug, Parser)]
    struct Line {
        #[command(flatten)]
        statement: Statement,
    }

    #[test]
    fn a_statement_has_all_that_was_said() {
        let line = "x --allow queue:get,queue:ack --on queue/a* --from 10.0.0.0/8,::1";
        let line = Line::try_parse_from(line.split(' ')).expect("a right command line");
        let expected = json!({
            "effect": "allow",
            "actions": ["queue:get", "queue:ack"],
            "resources": ["queue/a*"],
            "from": ["10.0.0.0/8", "::1/128"],
        });
        assert_eq!(line.statement.given().expect("whole"), Some(expected));
    }
}
