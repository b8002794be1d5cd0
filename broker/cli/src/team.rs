//! `millrace team …`

use anyhow::Result;
use clap::{Args, Subcommand};

use crate::ClientArgs;
use crate::resource::{Collection, Fields, Kind, ListArgs};

const TEAMS: Kind = Kind {
    noun: "team",
    path: "teams",
    fields: &["policies"],
    columns: &["name", "policies"],
    empty: "there are no teams; see `millrace team create --help`",
    delete_advice: Some(("in_use", USERS)),
};

#[derive(Debug, Args)]
pub struct TeamArgs {
    #[command(flatten)]
    client: ClientArgs,
    #[command(subcommand)]
    verb: TeamVerb,
}

#[derive(Debug, Subcommand)]
enum TeamVerb {
    /// Create a team
    #[command(after_help = "\
Examples:
  millrace team create shop --policy developer
  millrace user update ann --team shop")]
    Create {
        /// Name of the team
        name: String,
        #[command(flatten)]
        config: TeamConfig,
    },
    /// List teams
    List(ListArgs),
    /// Show a team
    Show {
        /// Name of the team
        name: String,
    },
    /// Update the policies of a team
    ///
    /// In a cluster this takes a few seconds, and returns once every node enforces the change.
    Update {
        /// Name of the team
        name: String,
        #[command(flatten)]
        config: TeamConfig,
    },
    /// Delete a team that has no users
    Delete {
        /// Name of the team
        name: String,
    },
}

#[derive(Debug, Args)]
struct TeamConfig {
    /// Policy to attach, replacing the current ones; repeatable
    #[arg(long = "policy", value_name = "NAME")]
    policies: Option<Vec<String>>,
}

impl TeamConfig {
    fn fields(&self) -> Fields {
        Fields::default().with("policies", self.policies.as_ref())
    }
}

/// Runs a `team` command.
pub(crate) async fn run(args: TeamArgs) -> Result<()> {
    let mut teams = Collection::open(&args.client, &TEAMS)?;
    match args.verb {
        TeamVerb::Create { name, config } => teams.create(&name, config.fields()).await,
        TeamVerb::List(list) => teams.list(&list).await,
        TeamVerb::Show { name } => teams.show(&name).await,
        TeamVerb::Update { name, config } => {
            let changes = |_: &_| Ok(config.fields());
            teams.update(&name, changes, &[]).await
        }
        TeamVerb::Delete { name } => teams.delete(&name, None).await,
    }
}

/// What can be done about the users of a team.
const USERS: &str = "`millrace user update NAME --team OTHER` assigns a different team.";
