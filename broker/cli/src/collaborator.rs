//! `millrace collaborator …`

use anyhow::Result;
use clap::{Args, Subcommand};
use serde_json::Value;

use crate::ClientArgs;
use crate::resource::{Collection, Kind, ListArgs};
use crate::user::{USERS, UserConfig};

const COLLABORATORS: Kind = Kind {
    noun: "collaborator",
    path: "collaborators",
    empty: "there are no collaborators; see `millrace collaborator create --help`",
    ..USERS
};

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
    let mut users = Collection::open(&args.client, &COLLABORATORS)?;
    match args.verb {
        CollaboratorVerb::Create { user, config } => {
            users.create(&user, config.fields(&Value::Null)).await
        }
        CollaboratorVerb::List(list) => users.list(&list).await,
        CollaboratorVerb::Show { user } => users.show(&user).await,
        CollaboratorVerb::Update {
            user,
            config,
            unset,
        } => {
            let changes = |present: &_| Ok(config.fields(present));
            users.update(&user, changes, &unset).await
        }
        CollaboratorVerb::Delete { user } => users.delete(&user, None).await,
    }
}
