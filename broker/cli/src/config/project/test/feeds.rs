//! Runs the pushes that feed a topic in one test. A reply calls only a [`CannedEndpoint`].

use std::collections::BTreeSet;

use anyhow::Result;
use jiff::Timestamp;
use serde::Deserialize;
use serde_json::{Value, json};

use super::endpoint::CannedEndpoint;
use crate::client::response::{Page, Pages, decode};
use crate::client::{Client, Endpoint};
use crate::config::key::{Key, in_account};
use crate::config::project::file::Responses;
use crate::output::one_line;

/// A queue whose push runs.
pub(super) struct Feed {
    pub(super) queue: String,
    is_fifo: bool,
    endpoint: Option<CannedEndpoint>,
}

/// What a push has left to do.
pub(super) enum Progress {
    Busy,
    /// It has published all but the delayed messages, of which the first is due at this time.
    Idle(Option<Timestamp>),
    /// A line that says why it cannot go on.
    Stuck(String),
}

#[derive(Deserialize)]
struct Waiting {
    sequence: u64,
    state: String,
    receive_count: u64,
    visible_at: Option<String>,
    event: Value,
}

#[derive(Deserialize)]
struct Attempt {
    sequence: Option<u64>,
    error: Option<String>,
}

impl Feed {
    /// Gives a queue the push of its configuration, without the endpoint and the limits.
    pub(super) async fn start(
        client: &mut Client,
        key: &Key,
        file_config: &Value,
        responses: Option<&Responses>,
    ) -> Result<Self> {
        let push = &file_config["push"];
        let mut config = file_config.clone();
        let mut endpoint = None;
        config["paused"] = json!(false);
        config["push"] = json!({"topic": push["topic"]});

        if let Some(responses) = responses {
            let url = &endpoint
                .insert(CannedEndpoint::start(responses.clone()).await?)
                .url;
            // One request at a time keeps a list of responses in the order of the messages.
            config["push"] = json!({"url": url, "reply": push["reply"], "max_in_flight": 1});
            if let Some(statuses) = push.get("reject_statuses") {
                config["push"]["reject_statuses"] = statuses.clone();
            }
        }

        let put = async |client: &mut Client| client.put(key.endpoint(), &config, None).await;
        in_account(client, key.account.as_ref(), put).await?;
        Ok(Self {
            queue: key.full_name(),
            is_fifo: config["kind"] == "fifo",
            endpoint,
        })
    }

    /// Reads what the push has left to do at the time `now`.
    pub(super) async fn progress(
        &self,
        client: &mut Client,
        now: Option<Timestamp>,
    ) -> Result<Progress> {
        let mut messages = Vec::<Waiting>::new();
        let mut pages = Pages::new(path(&self.queue).then("messages"));
        while let Some(page) = pages.next(client).await? {
            messages.extend(decode::<Vec<_>>(&page.into())?);
        }
        if let Some(error) = self.obstacle(client, &messages).await? {
            let line = format!("the push of queue {} has stopped: {error}", self.queue);
            return Ok(Progress::Stuck(one_line(&line)));
        }

        let mut due_times = Vec::new();
        let mut delayed_keys = BTreeSet::new();
        for message in &messages {
            let key = message.event["partitionkey"].as_str();
            if self.is_fifo && delayed_keys.contains(&key) {
                continue;
            }
            let due = message.visible_at.as_deref().map(str::parse).transpose()?;
            if message.state != "delayed" || due <= now {
                return Ok(Progress::Busy);
            }
            delayed_keys.insert(key);
            due_times.extend(due);
        }
        Ok(Progress::Idle(due_times.into_iter().min()))
    }

    /// Returns the error of a message that waits for its retry, or of a topic that stays blocked.
    async fn obstacle(&self, client: &mut Client, messages: &[Waiting]) -> Result<Option<String>> {
        if messages.is_empty() {
            return Ok(None);
        }
        let has_failed = |sequence: u64| {
            let mut retries = messages.iter().filter(|message| message.receive_count > 0);
            retries.any(|message| message.sequence == sequence && message.state != "leased")
        };

        let attempts: Page<Attempt> = client.get_as(path(&self.queue).then("attempts")).await?;
        let attempts = attempts.items.into_iter();
        let mut current = attempts.filter(|attempt| attempt.sequence.is_none_or(has_failed));
        Ok(current.find_map(|attempt| attempt.error))
    }

    /// Makes the queue read the clock again. It waits for a delayed message in real time.
    pub(super) async fn wake(&self, client: &mut Client) -> Result<()> {
        client
            .post(path(&self.queue).then("retry"), &json!({}))
            .await?;
        Ok(())
    }

    /// Returns a line if the test has listed too few or too many responses.
    pub(super) fn miscount(&self) -> Option<String> {
        let mismatch = self.endpoint.as_ref()?.miscount()?;
        Some(format!("queue {}: {mismatch}", self.queue))
    }
}

fn path(queue: &str) -> Endpoint {
    Endpoint::of(["v1", "queues", queue])
}
