//! `millrace account`: manages accounts and their limits.

use clap::Args;
use serde_json::Value;

use super::limits::RequestLimits;
use crate::failure::Usage;
use crate::resource::{ArgHelp, Fields, Kind, Resource};

const EXAMPLES: &str = "\
Examples:
  millrace account create 123456789012 --display-name Shop --queues 100
  millrace user create root --account 123456789012
  millrace key create root --account 123456789012

The user named root has all permissions in the account and creates the other users.
Requests with a key of the account do not need --account.";

const DELETE: &str = "\
Delete an account and its users, teams, policies and alarms.

The account must have no topics, queues, schedules, plugins or lookups.";

const UNSET: &str = "Reset a setting to its default: display_name, disabled or limits; repeatable";

#[derive(Debug, Args)]
pub(crate) struct AccountConfig {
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
    /// Maximum bytes of all stored versions of lookups [default: 1 GiB]
    #[arg(long, value_name = "N")]
    lookup_bytes: Option<u64>,
    #[command(flatten)]
    requests: RequestLimits,
}

impl Resource for AccountConfig {
    const KIND: Kind = Kind {
        fields: &["display_name", "disabled", "limits"],
        columns: &["name", "display_name", "disabled", "limits"],
        empty: Some("only the default account exists; see `millrace account create --help`"),
        examples: Some(EXAMPLES),
        help: &[
            ("update", "Change the limits of an account, or disable it"),
            ("delete", DELETE),
        ],
        unset: Some(ArgHelp::new("SETTING", UNSET)),
        name: Some(ArgHelp::new("NUMBER", "Account number (12 digits)")),
        ..Kind::new("account", "accounts")
    };

    fn fields(&self, current: &Value) -> Result<Fields, Usage> {
        let resources = Fields::default()
            .with("topics", self.topics)
            .with("queues", self.queues)
            .with("subscriptions", self.subscriptions)
            .with("stored_bytes", self.stored_bytes)
            .with("lookup_bytes", self.lookup_bytes);
        Ok(Fields::default()
            .with("display_name", self.display_name.as_ref())
            .with("disabled", self.disabled)
            .with("limits", self.requests.merge(resources, current)))
    }
}
