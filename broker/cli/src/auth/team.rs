//! `millrace team`: manages teams, which share policies among users.

use clap::Args;
use serde_json::Value;

use crate::failure::Usage;
use crate::resource::{Fields, Kind, Resource};

const EXAMPLES: &str = "\
Examples:
  millrace team create shop --policy developer
  millrace user update ann --team shop";

const UPDATE: &str = "\
Update the policies of a team.

In a cluster, the command waits a few seconds until every node enforces the update.";

#[derive(Debug, Args)]
pub(crate) struct TeamConfig {
    /// Policy to attach, replacing the current ones; repeatable
    #[arg(long = "policy", value_name = "NAME")]
    policies: Option<Vec<String>>,
}

impl Resource for TeamConfig {
    const KIND: Kind = Kind {
        fields: &["policies"],
        columns: &["name", "policies"],
        examples: Some(EXAMPLES),
        help: &[
            ("update", UPDATE),
            ("delete", "Delete a team that has no users"),
        ],
        delete_advice: Some(("in_use", IN_USE_ADVICE)),
        ..Kind::new("team", "teams")
    };

    fn fields(&self, _: &Value) -> Result<Fields, Usage> {
        Ok(Fields::default().with("policies", self.policies.as_ref()))
    }
}

const IN_USE_ADVICE: &str = "`millrace user update NAME --team OTHER` assigns a different team.";
