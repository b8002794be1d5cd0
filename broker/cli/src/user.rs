//! `millrace user …`

use std::net::IpAddr;

use anyhow::Result;
use clap::{Args, Subcommand};
use serde_json::Value;

use crate::ClientArgs;
use crate::client::{Client, Endpoint};
use crate::failure::Judged;
use crate::limits::RequestLimits;
use crate::output::Output;
use crate::resource::{self, Fields, ListArgs};

/// The fields of a user's configuration.
pub(crate) const FIELDS: [&str; 4] = ["policies", "teams", "disabled", "limits"];

#[derive(Debug, Args)]
pub struct UserArgs {
    #[command(flatten)]
    client: ClientArgs,
    #[command(subcommand)]
    verb: UserVerb,
}

#[derive(Debug, Subcommand)]
enum UserVerb {
    /// Create a user
    #[command(after_help = "\
Examples:
  millrace user create ann --policy developer
  millrace key create ann

The built-in policies are administrator, developer, operator, publisher, consumer
and viewer. To add others, see `millrace policy create --help`.")]
    Create {
        /// Name of the user: a person or a program
        name: String,
        #[command(flatten)]
        config: UserConfig,
    },
    /// List users
    List(ListArgs),
    /// Show a user, by default the current one
    Show {
        /// Name of the user
        name: Option<String>,
    },
    /// Update a user's policies or limits, or disable the user
    ///
    /// In a cluster this takes a few seconds, and returns once every node enforces the change.
    Update {
        /// Name of the user
        name: String,
        #[command(flatten)]
        config: UserConfig,
        /// Reset a setting to its default: policies, teams, disabled or limits; repeatable
        #[arg(long, value_name = "SETTING")]
        unset: Vec<String>,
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
    /// Delete a user and their keys
    Delete {
        /// Name of the user
        name: String,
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

impl UserConfig {
    /// The fields that are given. Limits that are not given stay as `present` has them.
    pub(crate) fn fields(&self, present: &Value) -> Fields {
        Fields::default()
            .with("policies", self.policies.as_ref())
            .with("teams", self.teams.as_ref())
            .with("disabled", self.disabled)
            .with("limits", self.limits.over(Fields::default(), present))
    }
}

/// Runs a `user` command.
pub(crate) async fn run(args: UserArgs) -> Result<()> {
    let (mut client, out) = args.client.open()?;
    let client = &mut client;
    let endpoint = |name: &str| Endpoint::of(["v1", "users", name]);
    match args.verb {
        UserVerb::Create { name, config } => {
            let fields = config.fields(&Value::Null);
            resource::create(client, out, endpoint(&name), &name, fields).await
        }
        UserVerb::List(list) => {
            let endpoint = Endpoint::of(["v1", "users"]);
            list.run(client, out, endpoint, &LIST_COLUMNS, NO_USERS)
                .await
        }
        UserVerb::Show { name: Some(name) } => out.object(&client.get(endpoint(&name)).await?),
        UserVerb::Show { name: None } => show_own(client, out).await,
        UserVerb::Update {
            name,
            config,
            unset,
        } => {
            let changes = |present: &Value| Ok(config.fields(present));
            resource::update(client, out, endpoint(&name), &FIELDS, changes, &unset).await
        }
        UserVerb::Can {
            name,
            action,
            resource,
            from,
        } => {
            let endpoint = Endpoint::of(["v1", "users", &name, "access"])
                .query("action", Some(&action))
                .query("resource", Some(&resource))
                .query("from", from);
            let answer = client.get(endpoint).await?;
            if answer["allowed"] == true {
                return out.done(&format!("{name} may {action} on {resource}"), &answer);
            }
            if out.is_json() {
                out.object(&answer)?;
            }
            Err(Judged::new(3, format!("{name} may not {action} on {resource}")).into())
        }
        UserVerb::Delete { name } => resource::delete(client, out, endpoint(&name), &name).await,
    }
}

/// Shows whose token the commands send.
async fn show_own(client: &mut Client, out: Output) -> Result<()> {
    let me = client.get(Endpoint::of(["v1", "me"])).await?;
    match (&me["user"], &me["subject"]) {
        (Value::Null, Value::Null) => {
            out.done("you have full access and are not signed in as a user", &me)
        }
        (Value::Null, subject) => out.object(subject),
        (user, _) => out.object(user),
    }
}

/// Said of a broker without users.
const NO_USERS: &str = "there are no users; see `millrace user create --help`";

pub(crate) const LIST_COLUMNS: [&str; 4] = ["name", "policies", "teams", "disabled"];
