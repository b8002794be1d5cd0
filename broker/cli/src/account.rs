//! `millrace account …`

use anyhow::Result;
use clap::{Args, Subcommand};
use serde_json::Value;

use crate::ClientArgs;
use crate::limits::RequestLimits;
use crate::resource::{Collection, Fields, Kind, ListArgs};

const ACCOUNTS: Kind = Kind {
    noun: "account",
    path: "accounts",
    fields: &["display_name", "disabled", "limits"],
    columns: &["name", "display_name", "disabled", "limits"],
    empty: "only the default account exists; see `millrace account create --help`",
    delete_advice: None,
};

#[derive(Debug, Args)]
pub struct AccountArgs {
    #[command(flatten)]
    client: ClientArgs,
    #[command(subcommand)]
    verb: AccountVerb,
}

#[derive(Debug, Subcommand)]
enum AccountVerb {
    /// Create an account
    #[command(after_help = "\
Examples:
  millrace account create 123456789012 --display-name Shop --queues 100
  millrace user create root --account 123456789012
  millrace key create root --account 123456789012

The user named root has all permissions in the account and creates the other users.
Requests with a key of the account do not need --account.")]
    Create {
        /// Account number (12 digits)
        number: String,
        #[command(flatten)]
        config: AccountConfig,
    },
    /// List accounts
    List(ListArgs),
    /// Show an account
    Show {
        /// Account number
        number: String,
    },
    /// Change the limits of an account, or disable it
    Update {
        /// Account number
        number: String,
        #[command(flatten)]
        config: AccountConfig,
        /// Reset a setting to its default: display_name, disabled or limits; repeatable
        #[arg(long, value_name = "SETTING")]
        unset: Vec<String>,
    },
    /// Delete an account and its users, teams, policies and alarms
    ///
    /// The account must have no topics, queues, schedules or plugins.
    Delete {
        /// Account number
        number: String,
    },
}

#[derive(Debug, Args)]
struct AccountConfig {
    /// Display name of the account
    #[arg(long, value_name = "TEXT")]
    display_name: Option<String>,
    /// Reject requests from all users of the account
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    disabled: Option<bool>,
    /// Maximum number of topics
    #[arg(long, value_name = "N")]
    topics: Option<u64>,
    /// Maximum number of queues
    #[arg(long, value_name = "N")]
    queues: Option<u64>,
    /// Maximum number of subscriptions across all topics
    #[arg(long, value_name = "N")]
    subscriptions: Option<u64>,
    /// Maximum bytes stored across all queues and topics
    #[arg(long, value_name = "N")]
    stored_bytes: Option<u64>,
    #[command(flatten)]
    requests: RequestLimits,
}

impl AccountConfig {
    /// The fields that are given. Limits that are not given stay as `present` has them.
    fn fields(&self, present: &Value) -> Fields {
        let things = Fields::default()
            .with("topics", self.topics)
            .with("queues", self.queues)
            .with("subscriptions", self.subscriptions)
            .with("stored_bytes", self.stored_bytes);
        Fields::default()
            .with("display_name", self.display_name.as_ref())
            .with("disabled", self.disabled)
            .with("limits", self.requests.over(things, present))
    }
}

/// Runs an `account` command.
pub(crate) async fn run(args: AccountArgs) -> Result<()> {
    let mut accounts = Collection::open(&args.client, &ACCOUNTS)?;
    match args.verb {
        AccountVerb::Create { number, config } => {
            accounts.create(&number, config.fields(&Value::Null)).await
        }
        AccountVerb::List(list) => accounts.list(&list).await,
        AccountVerb::Show { number } => accounts.show(&number).await,
        AccountVerb::Update {
            number,
            config,
            unset,
        } => {
            let changes = |present: &_| Ok(config.fields(present));
            accounts.update(&number, changes, &unset).await
        }
        AccountVerb::Delete { number } => accounts.delete(&number, None).await,
    }
}
