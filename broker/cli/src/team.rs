//! `millrace team …`

use anyhow::Result;
use clap::{Args, Subcommand};

use crate::ClientArgs;
use crate::client::Endpoint;
use crate::failure;
use crate::resource::{self, Fields, ListArgs};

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
    let (mut client, out) = args.client.open()?;
    let client = &mut client;
    let endpoint = |name: &str| Endpoint::of(["v1", "teams", name]);
    match args.verb {
        TeamVerb::Create { name, config } => {
            resource::create(client, out, endpoint(&name), &name, config.fields()).await
        }
        TeamVerb::List(list) => {
            let endpoint = Endpoint::of(["v1", "teams"]);
            list.run(client, out, endpoint, &["name", "policies"], NO_TEAMS)
                .await
        }
        TeamVerb::Show { name } => out.object(&client.get(endpoint(&name)).await?),
        TeamVerb::Update { name, config } => {
            let changes = |_: &_| Ok(config.fields());
            resource::update(client, out, endpoint(&name), &["policies"], changes, &[]).await
        }
        TeamVerb::Delete { name } => {
            let deleted = resource::delete(client, out, endpoint(&name), &name).await;
            deleted.map_err(|error| failure::in_use(error, USERS))
        }
    }
}

/// Said of a broker without teams.
const NO_TEAMS: &str = "there are no teams; see `millrace team create --help`";

/// What can be done about the users of a team.
const USERS: &str = "`millrace user update NAME --team OTHER` assigns a different team.";
