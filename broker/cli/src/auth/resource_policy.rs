//! `millrace queue policy` and `millrace topic policy`: manage the policy of one resource.

use anyhow::Result;
use clap::{Args, Subcommand};
use serde_json::{Value, json};

use super::policy::{statement, trimmed};
use crate::client::{Client, Endpoint};
use crate::failure::Usage;
use crate::input::values::JsonArg;
use crate::output::Output;
use crate::resource;

/// The commands for the policy of a queue or topic, which applies in addition to user policies.
#[derive(Debug, Subcommand)]
pub(crate) enum ResourcePolicyVerb {
    /// Show the policy
    Show {
        /// Name of the queue or topic
        name: String,
    },
    /// Set the policy, replacing the previous one
    ///
    /// In a cluster, the command waits a few seconds until every node enforces the update.
    #[command(after_help = EXAMPLES)]
    Set {
        /// Name of the queue or topic
        name: String,
        #[command(flatten)]
        config: ResourcePolicyConfig,
    },
    /// Delete the policy, so that only user policies apply
    Delete {
        /// Name of the queue or topic
        name: String,
    },
}

const EXAMPLES: &str = "\
Examples:
  millrace queue policy set orders --allow queue:send --to user/shop,team/sales
  millrace queue policy set orders --deny queue:purge --to '*'
  millrace queue policy set archive --allow queue:send --to topic/orders
  millrace topic policy set orders --statements statements.json

A deny in this policy overrides user policies. If a topic is allowed to send to a queue,
anyone who can change that topic's subscriptions can subscribe the queue to it.";

#[derive(Debug, Args)]
pub(crate) struct ResourcePolicyConfig {
    /// Actions to allow, comma-separated, such as queue:receive,queue:ack
    #[arg(long, value_name = "ACTIONS", value_delimiter = ',', requires = "to")]
    allow: Vec<String>,
    /// Actions to deny, overriding any allow
    #[arg(
        long,
        value_name = "ACTIONS",
        value_delimiter = ',',
        requires = "to",
        conflicts_with = "allow"
    )]
    deny: Vec<String>,
    /// Principals, comma-separated: user/NAME, team/NAME, topic/NAME, or * for all
    #[arg(long, value_name = "PRINCIPALS", value_delimiter = ',')]
    to: Vec<String>,
    /// Apply only to requests from these networks, comma-separated, such as 10.0.0.0/8
    #[arg(long, value_name = "NETWORKS", value_delimiter = ',', requires = "to")]
    from: Vec<String>,
    /// All statements, as a JSON array or a JSON file
    #[arg(long, value_name = "JSON|FILE", conflicts_with_all = ["allow", "deny", "to", "from"])]
    statements: Option<JsonArg>,
}

impl ResourcePolicyConfig {
    fn statements(&self) -> Result<Value, Usage> {
        if let Some(JsonArg(statements)) = &self.statements {
            return Ok(statements.clone());
        }
        let missing = "a statement is required, such as --allow queue:send --to user/ann";
        let statement = statement(&self.allow, &self.deny, &self.from);
        let mut statement = statement.ok_or_else(|| Usage::new(missing))?;
        statement["principals"] = json!(trimmed(&self.to));
        Ok(json!([statement]))
    }
}

impl ResourcePolicyVerb {
    /// Runs the command. `kind` is `queues` or `topics`.
    pub(crate) async fn run(self, client: &mut Client, out: Output, kind: &str) -> Result<()> {
        let endpoint = |name: &str| Endpoint::of(["v1", kind, name, "policy"]);
        match self {
            Self::Show { name } => out.object(&client.get(endpoint(&name)).await?),
            Self::Set { name, config } => {
                let policy = json!({ "statements": config.statements()? });
                let put = client.put(endpoint(&name), &policy, None).await?;
                out.object(&put.json()?)
            }
            Self::Delete { name } => {
                let description = format!("the policy of {name}");
                resource::delete(client, out, endpoint(&name), &description).await
            }
        }
    }
}
