//! Names the settings of queues that a rollback keeps, with the commands that restore them.

use serde::Deserialize;

use crate::client::Client;
use crate::config::key::Key;
use crate::failure;

/// A queue as it was before a change.
#[derive(Deserialize)]
pub(in crate::config::project) struct FormerQueue {
    queue: String,
    /// The settings that differ now.
    fields: Vec<String>,
    delay_seconds: u64,
    push_url: Option<String>,
    push_topic: Option<String>,
}

impl FormerQueue {
    /// Returns the options of `queue update` that restore it.
    fn options(&self) -> Vec<String> {
        let differs = |name: &str| self.fields.iter().any(|field| field == name);
        let mut options = Vec::new();
        if differs("delay_seconds") {
            options.extend(["--delay-seconds".to_owned(), self.delay_seconds.to_string()]);
        }
        if self.fields.iter().any(|field| field.starts_with("push.")) {
            options.extend(match (&self.push_url, &self.push_topic) {
                (Some(url), _) => ["--push-url".to_owned(), url.clone()],
                (None, Some(topic)) => ["--push-topic".to_owned(), topic.clone()],
                (None, None) => ["--unset".to_owned(), "push".to_owned()],
            });
        }
        // A queue that has become a relay to the same topic has lost its reply, too.
        if self.push_url.is_some() && (self.push_topic.is_some() || differs("push.reply")) {
            let topic = self.push_topic.clone().unwrap_or_default();
            options.extend(["--push-reply-topic".to_owned(), topic]);
        }
        options
    }
}

/// Warns of each queue that a rolled-back change has left with settings for its new rule.
pub(in crate::config::project) fn warn(
    client: &Client,
    account: Option<&String>,
    queues: &[FormerQueue],
) {
    let update = match account {
        Some(account) => format!("queue update --account {account}"),
        None => "queue update".to_owned(),
    };
    for former in queues {
        let key = Key::new(account.map(String::as_str), "queues", &former.queue);
        let arguments = [vec![former.queue.clone()], former.options()].concat();
        failure::warn(&format!(
            "{key} keeps its new `{}`, which may not fit the old rule. To restore it:\n    {}\n  \
             To apply the file's value again later, add `--overwrite {}`.",
            former.fields.join("` and `"),
            client.hints.command_with(&update, &arguments),
            key.id()
        ));
    }
}
