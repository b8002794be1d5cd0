//! `millrace user`: manages users, and checks their permissions.

use std::net::IpAddr;

use anyhow::Result;
use clap::{Args, Subcommand};
use serde::Deserialize;
use serde_json::Value;

use super::limits::RequestLimits;
use crate::client::response::{Me, decode};
use crate::client::{Client, Endpoint};
use crate::failure::{Usage, Verdict};
use crate::output::Output;
use crate::resource::{ArgHelp, Collection, Fields, Kind, Resource, Verbs};

const EXAMPLES: &str = "\
Examples:
  millrace user create ann --policy developer
  millrace key create ann

The built-in policies are administrator, developer, operator, publisher, consumer
and viewer. To add others, see `millrace policy create --help`.";

const UPDATE: &str = "\
Update a user's policies or limits, or disable the user.

In a cluster, the command waits a few seconds until every node enforces the update.";

const UNSET: &str =
    "Reset a setting to its default: policies, teams, disabled or limits; repeatable";

#[derive(Debug, Subcommand)]
pub(crate) enum UserVerb {
    /// Show a user, by default the current one
    Show {
        /// Name of the user
        name: Option<String>,
    },
    /// Check whether a user has a permission, such as `user can ann queue:receive queue/orders`
    ///
    /// The exit code is 3 if the action is denied.
    Can {
        /// Name of the user
        name: String,
        /// Action, such as queue:receive
        action: String,
        /// Resource, such as queue/orders
        resource: String,
        /// Source address of the request, for policies that restrict networks
        #[arg(long, value_name = "ADDRESS")]
        from: Option<IpAddr>,
    },
}

#[derive(Debug, Args)]
pub(crate) struct UserConfig {
    /// Policy to attach, replacing the current ones; repeatable
    #[arg(long = "policy", value_name = "NAME")]
    policies: Option<Vec<String>>,
    /// Team to join, replacing the current ones; repeatable
    #[arg(long = "team", value_name = "NAME")]
    teams: Option<Vec<String>>,
    /// Reject requests with the user's keys
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    disabled: Option<bool>,
    #[command(flatten)]
    limits: RequestLimits,
}

impl Resource for UserConfig {
    const KIND: Kind = Kind {
        fields: &["policies", "teams", "disabled", "limits"],
        columns: &["name", "policies", "teams", "disabled"],
        examples: Some(EXAMPLES),
        help: &[
            ("create", "Create a user for a person or a program"),
            ("update", UPDATE),
            ("delete", "Delete a user and their keys"),
        ],
        unset: Some(ArgHelp::new("SETTING", UNSET)),
        ..Kind::new("user", "users")
    };

    fn fields(&self, current: &Value) -> Result<Fields, Usage> {
        Ok(Fields::default()
            .with("policies", self.policies.as_ref())
            .with("teams", self.teams.as_ref())
            .with("disabled", self.disabled)
            .with("limits", self.limits.merge(Fields::default(), current)))
    }
}

#[derive(Deserialize)]
struct Access {
    allowed: bool,
}

impl Verbs for UserVerb {
    async fn run(self, users: &mut Collection) -> Result<()> {
        match self {
            Self::Show { name: Some(name) } => users.show(&name).await,
            Self::Show { name: None } => show_current_user(&mut users.client, users.out).await,
            Self::Can {
                name,
                action,
                resource,
                from,
            } => {
                let endpoint = users
                    .item(&name)
                    .then("access")
                    .query("action", Some(&action))
                    .query("resource", Some(&resource))
                    .query("from", from);
                let json = users.client.get(endpoint).await?;
                let out = users.out;
                if decode::<Access>(&json)?.allowed {
                    return out.done(&format!("{name} may {action} on {resource}"), &json);
                }
                if out.is_json() {
                    out.object(&json)?;
                }
                Err(Verdict::new(3, format!("{name} may not {action} on {resource}")).into())
            }
        }
    }
}

/// Shows the user that the command is authenticated as.
async fn show_current_user(client: &mut Client, out: Output) -> Result<()> {
    let me = client.get(Endpoint::of(["v1", "me"])).await?;
    let Me::<Value> { user, subject } = decode(&me)?;
    match user.or(subject) {
        Some(identity) => out.object(&identity),
        None => out.done("you have full access and are not signed in as a user", &me),
    }
}
