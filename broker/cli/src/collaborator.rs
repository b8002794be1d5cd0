//! `millrace collaborator …`

use anyhow::Result;
use clap::{Args, Subcommand};
use serde_json::Value;

use crate::ClientArgs;
use crate::client::Endpoint;
use crate::resource::{self, ListArgs};
use crate::user::{FIELDS, LIST_COLUMNS, UserConfig};

#[derive(Debug, Args)]
pub struct CollaboratorArgs {
    #[command(flatten)]
    client: ClientArgs,
    #[command(subcommand)]
    verb: CollaboratorVerb,
}

#[derive(Debug, Subcommand)]
enum CollaboratorVerb {
    /// Grant a user of another account access to this account
    #[command(after_help = "\
Examples:
  millrace collaborator create 123456789012:ann --policy consumer

The user's policies in their own account must also allow the actions. The user keeps
their existing key and selects this account with --account.")]
    Create {
        /// Account and user name, such as 123456789012:ann
        user: String,
        #[command(flatten)]
        config: UserConfig,
    },
    /// List collaborators
    List(ListArgs),
    /// Show a collaborator
    Show {
        /// Account and user name
        user: String,
    },
    /// Update a collaborator
    Update {
        /// Account and user name
        user: String,
        #[command(flatten)]
        config: UserConfig,
        /// Reset a setting to its default: policies, teams, disabled or limits; repeatable
        #[arg(long, value_name = "SETTING")]
        unset: Vec<String>,
    },
    /// Revoke a collaborator's access
    Delete {
        /// Account and user name
        user: String,
    },
}

/// Runs a `collaborator` command.
pub(crate) async fn run(args: CollaboratorArgs) -> Result<()> {
    let (mut client, out) = args.client.open()?;
    let client = &mut client;
    let endpoint = |user: &str| Endpoint::of(["v1", "collaborators", user]);
    match args.verb {
        CollaboratorVerb::Create { user, config } => {
            let fields = config.fields(&Value::Null);
            resource::create(client, out, endpoint(&user), &user, fields).await
        }
        CollaboratorVerb::List(list) => {
            let endpoint = Endpoint::of(["v1", "collaborators"]);
            list.run(client, out, endpoint, &LIST_COLUMNS, NOBODY).await
        }
        CollaboratorVerb::Show { user } => out.object(&client.get(endpoint(&user)).await?),
        CollaboratorVerb::Update {
            user,
            config,
            unset,
        } => {
            let changes = |present: &Value| Ok(config.fields(present));
            resource::update(client, out, endpoint(&user), &FIELDS, changes, &unset).await
        }
        CollaboratorVerb::Delete { user } => {
            resource::delete(client, out, endpoint(&user), &user).await
        }
    }
}

/// Said of an account where nobody else works.
const NOBODY: &str = "there are no collaborators; see `millrace collaborator create --help`";
