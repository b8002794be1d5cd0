//! Reports the pauses that stay because the applied file does not mention them.

use std::fmt;

use serde::Serialize;
use serde_json::Value;

use super::key::Key;
use super::listing::SUBSCRIPTIONS;
use crate::client::Client;

/// Returns whether a resource in a file sets `paused`, to either value.
pub(super) fn is_named_in(config: &Value) -> bool {
    config.get("paused").is_some() || config["push"].get("paused").is_some()
}

/// A resource of the file that stays paused.
#[derive(Serialize)]
pub(super) struct KeptPause {
    kind: String,
    name: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    account: Option<String>,
    /// The command that ends the pause.
    command: String,
}

impl KeptPause {
    pub(super) fn new(client: &Client, key: Key) -> Self {
        let mut command = format!("{} resume", key.kind.trim_end_matches('s'));
        if let Some(account) = &key.account {
            command = format!("{command} --account {account}");
        }
        let operands = match key.name.split_once('/') {
            Some((topic, name)) if key.kind == SUBSCRIPTIONS => vec![topic, name],
            _ => vec![key.name.as_str()],
        };

        Self {
            command: client.hints.command(&command, &operands),
            kind: key.kind,
            name: key.name,
            account: key.account,
        }
    }
}

impl fmt::Display for KeptPause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let key = Key::new(self.account.as_deref(), &self.kind, &self.name);
        write!(f, "{key} stays paused; `{}` ends the pause", self.command)
    }
}
