//! `millrace collaborator`: grants users of other accounts access to this one.

use clap::Args;
use serde_json::Value;

use super::user::UserConfig;
use crate::failure::Usage;
use crate::resource::{ArgHelp, Fields, Kind, Resource};

const EXAMPLES: &str = "\
Examples:
  millrace collaborator create 123456789012:ann --policy consumer

The user's policies in their own account must also allow the actions. The user keeps
their existing key and selects this account with --account.";

const CREATE: &str = "Grant a user of another account access to this account";

#[derive(Debug, Args)]
pub(crate) struct CollaboratorConfig {
    #[command(flatten)]
    user: UserConfig,
}

impl Resource for CollaboratorConfig {
    const KIND: Kind = Kind {
        noun: "collaborator",
        path: "collaborators",
        name: Some(ArgHelp::new(
            "USER",
            "Account and user name, such as 123456789012:ann",
        )),
        examples: Some(EXAMPLES),
        help: &[
            ("create", CREATE),
            ("delete", "Revoke a collaborator's access"),
        ],
        ..UserConfig::KIND
    };

    fn fields(&self, current: &Value) -> Result<Fields, Usage> {
        self.user.fields(current)
    }
}
