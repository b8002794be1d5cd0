//! Follows the rollouts that the broker runs, until they end or the wait is over.

use std::time::{Duration, Instant};

use anyhow::Result;
use serde::Serialize;
use serde_json::Value;

use super::impact::Impact;
use super::item::Item;
use super::record::{Record, digest};
use crate::client::Client;
use crate::config::fields::{Fields, VERSION};
use crate::config::key::in_account;
use crate::failure;
use crate::input::values::Subscription;
use crate::output::one_line;

const POLL_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum State {
    Running,
    /// The trial is open, and does not promote itself.
    AwaitsPromotion,
    Promoted,
    RolledBack,
    /// Another apply has deployed another version.
    Replaced,
}

/// The rollout of the file's version in one subscription or admission.
pub(super) struct Followed<'i> {
    pub(super) item: &'i Item,
    on: Subscription,
    pub(super) state: State,
    /// The last sentence about it.
    pub(super) status: String,
}

impl<'i> Followed<'i> {
    pub(super) fn new(item: &'i Item) -> Option<Self> {
        Some(Self {
            item,
            on: item.key.deployable()?,
            state: State::Running,
            status: String::new(),
        })
    }

    async fn poll(&self, client: &mut Client) -> Result<(State, String)> {
        let key = &self.item.key;
        let shown = client.get(key.endpoint()).await?;
        let now = Fields::of(&key.kind, &shown);
        let wanted = self.item.record.fields.get(VERSION);
        let is_wanted = |version: Option<&Value>| version.map(digest).as_ref() == wanted;
        if let Some((trial, name)) = now
            .trial
            .as_ref()
            .zip(now.trial_name())
            .filter(|_| is_wanted(now.tried().as_ref()))
        {
            if trial["migrates"] == true || !trial["guard"]["seconds"].is_null() {
                return Ok((State::Running, name));
            }
            let promote = self.command(client, "plugin promote", &[&self.on.to_string()]);
            return Ok((
                State::AwaitsPromotion,
                format!("{name}; `{promote}` ends it"),
            ));
        }
        if is_wanted(now.version()) {
            return Ok((State::Promoted, self.promoted(client)));
        }
        if Record::of(&shown).is_some_and(|it| it.fields.get(VERSION) != wanted) {
            return Ok((State::Replaced, "replaced by another apply".to_owned()));
        }
        let latest = client
            .get(self.on.endpoint("deployments").then("latest"))
            .await?;
        let reason = latest["reason"]
            .as_str()
            .map(|it| format!(": {}", one_line(it)));
        let by = latest["by"]
            .as_str()
            .map(|it| format!(" by {}", one_line(it)));
        Ok((
            State::RolledBack,
            format!(
                "rolled back{}{}",
                by.unwrap_or_default(),
                reason.unwrap_or_default()
            ),
        ))
    }

    /// How far the guard of an open trial is, since a rollout without events looks like any other.
    pub(super) async fn progress(&self, client: &mut Client) -> Option<String> {
        let endpoint = self.on.endpoint("deployments").then("latest");
        let get = async |client: &mut Client| client.get(endpoint).await;
        let latest = in_account(client, self.item.key.account.as_ref(), get)
            .await
            .ok()?;
        let needed = latest["guard"]["min_events"].as_u64()?;
        let seen = latest["score"]["events"].as_u64().unwrap_or_default();
        (seen < needed).then(|| format!(" (its step has had {seen} of {needed} events)"))
    }

    fn promoted(&self, client: &Client) -> String {
        let counts = self.item.impact.as_ref().and_then(Impact::counts);
        let has_redo = !self.on.is_admission() && !self.item.is_stateful;
        let Some(counts) = counts.filter(|it| has_redo && it.changed > 0) else {
            return "the new version handles all events".to_owned();
        };
        let redo = format!(
            "plugin redo --on {} --from {} --waiting-only",
            self.on, counts.from_sequence
        );
        format!(
            "the new version handles all events\n  To correct the earlier ones that still wait:\n    {}",
            self.command(client, &redo, &[])
        )
    }

    fn command(&self, client: &Client, command: &str, operands: &[&str]) -> String {
        let account = self
            .item
            .key
            .account
            .as_ref()
            .map(|it| format!(" --account {it}"));
        client.hints.command(
            &format!("{command}{}", account.unwrap_or_default()),
            operands,
        )
    }
}

/// Calls `on_change` whenever the status of a rollout changes.
pub(super) async fn follow(
    client: &mut Client,
    rollouts: &mut [Followed<'_>],
    wait: Duration,
    on_change: impl Fn(&Followed<'_>) -> Result<()>,
) -> Result<()> {
    let began = Instant::now();
    loop {
        let is_last = began.elapsed() >= wait;
        for rollout in rollouts.iter_mut().filter(|it| it.state == State::Running) {
            let poll = async |client: &mut Client| rollout.poll(client).await;
            match in_account(client, rollout.item.key.account.as_ref(), poll).await {
                Ok((_, status)) if status == rollout.status => {}
                Ok(now) => {
                    (rollout.state, rollout.status) = now;
                    on_change(rollout)?;
                }
                // The rollout survives a change of leader, and so does the wait for it.
                Err(error) if failure::may_pass(&error) && !is_last => {}
                Err(error) => return Err(error.context(rollout.item.key.to_string())),
            }
        }
        if is_last || rollouts.iter().all(|it| it.state != State::Running) {
            return Ok(());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
