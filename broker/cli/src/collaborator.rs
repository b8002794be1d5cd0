//! `millrace collaborator …`

use anyhow::Result;
use clap::{Args, Subcommand};
use serde_json::Value;

use crate::ClientArgs;
use crate::client::Endpoint;
use crate::edit::{self, ListArgs};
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
    /// Let a user of another account do something in this one
    #[command(after_help = "\
Examples:
  millrace collaborator create 123456789012:ann --policy consumer

The policies that the user has at home must allow the same. The user says where to
work with --account, and has no other key for that.")]
    Create {
        /// The user with the account, as in 123456789012:ann
        user: String,
        #[command(flatten)]
        config: UserConfig,
    },
    /// List users of other accounts who may do something here
    List(ListArgs),
    /// Show what a user of another account may do here
    Show {
        /// The user with the account
        user: String,
    },
    /// Change what a user of another account may do here
    Update {
        /// The user with the account
        user: String,
        #[command(flatten)]
        config: UserConfig,
        /// Give a setting its default: policies, teams, disabled or limits; give it again for each
        #[arg(long, value_name = "SETTING")]
        unset: Vec<String>,
    },
    /// End what a user of another account may do here
    Delete {
        /// The user with the account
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
            edit::create(client, out, endpoint(&user), &user, fields).await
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
            edit::update(client, out, endpoint(&user), &FIELDS, changes, &unset).await
        }
        CollaboratorVerb::Delete { user } => {
            edit::delete(client, out, endpoint(&user), &user).await
        }
    }
}

/// Said of an account where nobody else works.
const NOBODY: &str =
    "nobody of another account works here; `millrace collaborator create --help` shows an example";
