//! `millrace user …`

use std::net::IpAddr;

use anyhow::Result;
use clap::{Args, Subcommand};
use serde::Deserialize;
use serde_json::Value;

use crate::ClientArgs;
use crate::client::{Client, Endpoint};
use crate::failure::Judged;
use crate::limits::RequestLimits;
use crate::output::Output;
use crate::resource::{Collection, Fields, Kind, ListArgs};
use crate::response::{Me, decode};

pub(crate) const USERS: Kind = Kind {
    noun: "user",
    path: "users",
    fields: &["policies", "teams", "disabled", "limits"],
    columns: &["name", "policies", "teams", "disabled"],
    empty: "there are no users; see `millrace user create --help`",
    delete_advice: None,
};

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

#[derive(Deserialize)]
struct Access {
    allowed: bool,
}

/// Runs a `user` command.
pub(crate) async fn run(args: UserArgs) -> Result<()> {
    let mut users = Collection::open(&args.client, &USERS)?;
    match args.verb {
        UserVerb::Create { name, config } => users.create(&name, config.fields(&Value::Null)).await,
        UserVerb::List(list) => users.list(&list).await,
        UserVerb::Update {
            name,
            config,
            unset,
        } => {
            let changes = |present: &_| Ok(config.fields(present));
            users.update(&name, changes, &unset).await
        }
        UserVerb::Delete { name } => users.delete(&name, None).await,
        UserVerb::Show { name: Some(name) } => users.show(&name).await,
        UserVerb::Show { name: None } => show_own(&mut users.client, users.out).await,
        UserVerb::Can {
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
            let (json, out) = (users.client.get(endpoint).await?, users.out);
            if decode::<Access>(&json)?.allowed {
                return out.done(&format!("{name} may {action} on {resource}"), &json);
            }
            if out.is_json() {
                out.object(&json)?;
            }
            Err(Judged::new(3, format!("{name} may not {action} on {resource}")).into())
        }
    }
}

/// Shows whose token the commands send.
async fn show_own(client: &mut Client, out: Output) -> Result<()> {
    let me = client.get(Endpoint::of(["v1", "me"])).await?;
    let Me::<Value> { user, subject } = decode(&me)?;
    match user.or(subject) {
        Some(own) => out.object(&own),
        None => out.done("you have full access and are not signed in as a user", &me),
    }
}
