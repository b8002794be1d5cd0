//! Follows the rollouts that the broker runs, until they end or the wait is over. A rollout puts a
//! new version on *trial* beside the old one, and then promotes it or rolls it back.

use std::time::{Duration, Instant};

use anyhow::Result;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::changes::status::ChangeStatus;
use super::changes::{self, kept_queues};
use super::item::Item;
use super::pins;
use super::record::{LastApplied, digest};
use super::unit::{self, ChangeState};
use crate::client::Client;
use crate::client::response::decode;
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

/// The latest deployment of a subscription or admission.
#[derive(Deserialize)]
struct Deployment {
    by: Option<String>,
    reason: Option<String>,
    guard: Option<Guard>,
    score: Option<Score>,
}

#[derive(Deserialize)]
struct Guard {
    min_events: Option<u64>,
}

#[derive(Deserialize)]
struct Score {
    events: u64,
}

/// The rollout of a change, or of the file's version in one subscription or admission.
pub(super) struct TrackedRollout<'i> {
    /// The first of `members`.
    pub(super) item: &'i Item,
    pub(super) members: Vec<&'i Item>,
    /// The number of the change, unless it is a deployment.
    pub(super) change: Option<u64>,
    /// The subscription, or the topic's admission.
    target: Subscription,
    pub(super) state: State,
    /// The last status that was printed.
    pub(super) status: String,
}

impl<'i> TrackedRollout<'i> {
    pub(super) fn new(item: &'i Item) -> Option<Self> {
        Some(Self {
            item,
            members: vec![item],
            change: None,
            target: item.key.deployable()?,
            state: State::Running,
            status: String::new(),
        })
    }

    pub(super) fn of_change(number: u64, members: Vec<&'i Item>) -> Option<Self> {
        let first = Self::new(members.first()?)?;
        Some(Self {
            members,
            change: Some(number),
            ..first
        })
    }

    /// Names what is rolled out.
    pub(super) fn title(&self) -> String {
        match self.change {
            Some(number) => format!("change {number}"),
            None => self.item.key.to_string(),
        }
    }

    pub(super) fn line(&self) -> String {
        format!("{}: {}", self.title(), self.status)
    }

    /// Notes that the broker has switched to the file's routing, and responded with `change`.
    pub(super) fn note_switch(&mut self, client: &Client, change: &ChangeStatus) {
        self.state = State::Promoted;
        self.status = match change.state {
            ChangeState::RolledBack => format!(
                "rolled back, which gives the file's routing{}",
                self.redo_advice(client, Some(change), true)
            ),
            _ => self.promoted_status(client, Some(change)),
        };
    }

    /// Promotes the deployment that an earlier apply has left on trial. A migration ends by itself.
    pub(super) async fn promote_deployment(&self, client: &mut Client, reason: &str) -> Result<()> {
        let trial = self
            .item
            .current
            .as_ref()
            .and_then(|current| current.fields.trial.as_ref());
        if !self.item.merge.is_on_trial() || trial.is_none_or(|trial| trial["migrates"] == true) {
            return Ok(());
        }

        let endpoint = self
            .target
            .endpoint("deployments")
            .then("latest")
            .then("promote");
        let body = json!({ "reason": reason });
        let post = async |client: &mut Client| client.post(endpoint, &body).await;
        in_account(client, self.item.key.account.as_ref(), post)
            .await
            .map(drop)
    }

    async fn poll_change(&self, client: &mut Client, number: u64) -> Result<(State, String)> {
        let change: ChangeStatus = client.get_as(unit::endpoint(number)).await?;
        kept_queues::warn(client, self.item.key.account.as_ref(), change.kept_queues());
        Ok(match change.state {
            ChangeState::Promoted => (State::Promoted, self.promoted_status(client, Some(&change))),
            ChangeState::RolledBack => (
                State::RolledBack,
                change.outcome() + &self.redo_advice(client, Some(&change), true),
            ),
            ChangeState::Running if change.promotes_itself() => (State::Running, change.phase()),
            ChangeState::Running => {
                let promote = self.command(client, "promote", &[&number.to_string()]);
                (
                    State::AwaitsPromotion,
                    format!("{}; `{promote}` ends it", change.phase()),
                )
            }
        })
    }

    /// Fetches the state of the rollout, and a status line for it.
    async fn poll(&self, client: &mut Client) -> Result<(State, String)> {
        if let Some(number) = self.change {
            return self.poll_change(client, number).await;
        }

        let key = &self.item.key;
        let response = client.get(key.endpoint()).await?;
        let external = pins::external(self.item.wanted.get(VERSION));
        let fields = pins::masked(
            &key.kind,
            Fields::from_config(&key.kind, &response),
            &external,
        );
        let file_digest = self.item.record.fields.get(VERSION);
        let is_file_version = |version: Option<&Value>| version.map(digest).as_ref() == file_digest;

        // The file's version is on trial, in force, or gone: replaced or rolled back.
        if let Some(trial) = &fields.trial
            && let Some(name) = fields.trial_name()
            && is_file_version(fields.trial_version().as_ref())
        {
            let ends_by_itself = trial["migrates"] == true || !trial["guard"]["seconds"].is_null();
            if ends_by_itself {
                return Ok((State::Running, name));
            }
            let promote = match self.recorded_change(client).await {
                Some(change) if change.state == ChangeState::Running => {
                    self.command(client, "promote", &[&change.number.to_string()])
                }
                _ => self.command(client, "plugin promote", &[&self.target.to_string()]),
            };
            let status = format!("{name}; `{promote}` ends it");
            return Ok((State::AwaitsPromotion, status));
        }

        if is_file_version(fields.version()) {
            let change = self.change_to_redo(client).await;
            let status = self.promoted_status(client, change.as_ref());
            return Ok((State::Promoted, status));
        }

        let record = LastApplied::from_response(&response);
        if record.is_some_and(|record| record.fields.get(VERSION) != file_digest) {
            return Ok((State::Replaced, "replaced by another apply".to_owned()));
        }

        let Deployment { by, reason, .. } = self.latest_deployment(client).await?;
        let mut status = "rolled back".to_owned();
        status.extend(by.map(|author| format!(" by {}", one_line(&author))));
        status.extend(reason.map(|reason| format!(": {}", one_line(&reason))));
        let change = self.change_to_redo(client).await;
        if let Some(change) = &change {
            kept_queues::warn(client, key.account.as_ref(), change.kept_queues());
        }
        Ok((
            State::RolledBack,
            status + &self.redo_advice(client, change.as_ref(), true),
        ))
    }

    /// Finds the change under which the broker has recorded a deployment.
    async fn recorded_change(&self, client: &mut Client) -> Option<ChangeStatus> {
        let listed = changes::list(client, Some(&self.item.record.project))
            .await
            .ok()?;
        let mut statuses = listed
            .iter()
            .filter_map(|change| decode::<ChangeStatus>(change).ok());
        statuses.find(|change| change.member_names() == self.item.key.name)
    }

    /// Returns the recorded change, with the details that a list omits.
    async fn change_to_redo(&self, client: &mut Client) -> Option<ChangeStatus> {
        let recorded = self.recorded_change(client).await?;
        client.get_as(unit::endpoint(recorded.number)).await.ok()
    }

    /// Suggests the redo of a change that has ended. See [`changes::redo_advice`] for `is_worth_it`.
    fn redo_advice(
        &self,
        client: &Client,
        change: Option<&ChangeStatus>,
        is_worth_it: bool,
    ) -> String {
        let account = self.item.key.account.as_ref();
        let advice =
            change.and_then(|change| changes::redo_advice(client, account, change, is_worth_it));
        advice.map_or_else(String::new, |advice| format!("\n  {advice}"))
    }

    async fn latest_deployment(&self, client: &mut Client) -> Result<Deployment> {
        let endpoint = self.target.endpoint("deployments").then("latest");
        client.get_as(endpoint).await
    }

    /// Describes how many events the guard still needs, which explains a rollout that does not
    /// advance.
    pub(super) async fn progress(&self, client: &mut Client) -> Option<String> {
        let account = self.item.key.account.as_ref();
        let get = async |client: &mut Client| match self.change {
            Some(number) => client.get_as(unit::endpoint(number)).await.ok(),
            None => self.change_to_redo(client).await,
        };
        let change: Option<ChangeStatus> = in_account(client, account, get).await;
        if let Some(holdup) = change.as_ref().and_then(ChangeStatus::holdup) {
            return Some(format!(" ({holdup})"));
        }

        let get = async |client: &mut Client| self.step_events(client).await;
        let (seen, needed) = in_account(client, account, get).await?;
        (seen < needed).then(|| format!(" (its step has had {seen} of {needed} events)"))
    }

    /// Fetches how many events the current step has had, and how many its guard needs.
    async fn step_events(&self, client: &mut Client) -> Option<(u64, u64)> {
        if let Some(number) = self.change {
            let change: ChangeStatus = client.get_as(unit::endpoint(number)).await.ok()?;
            return change.progress();
        }

        let latest = self.latest_deployment(client).await.ok()?;
        let seen = latest.score.map_or(0, |score| score.events);
        Some((seen, latest.guard?.min_events?))
    }

    /// Describes a promotion, and suggests a redo if the plan has found a safe one.
    fn promoted_status(&self, client: &Client, change: Option<&ChangeStatus>) -> String {
        let Some(from) = &self.item.redo_from else {
            let is_worth_it = self.members.iter().all(|member| member.offers_redo);
            let mut status = "the new version handles all events".to_owned();
            let unchecked = change.and_then(ChangeStatus::unchecked);
            let interruptions = change.into_iter().flat_map(ChangeStatus::interruptions);
            status.extend(
                interruptions
                    .chain(unchecked)
                    .map(|line| format!("\n  {line}")),
            );
            return status + &self.redo_advice(client, change, is_worth_it);
        };

        // Below format 6 there are no changes, so the redo names the subscription.
        let redo = format!(
            "plugin redo --on {} --from {from} --waiting-only",
            self.target
        );
        format!(
            "the new version handles all events\n  To reroute earlier events that are still \
             queued:\n    {}",
            self.command(client, &redo, &[])
        )
    }

    /// Formats a command for the user to run, in the account of the rollout.
    fn command(&self, client: &Client, command: &str, operands: &[&str]) -> String {
        let mut command = command.to_owned();
        if let Some(account) = &self.item.key.account {
            command += &format!(" --account {account}");
        }
        client.hints.command(&command, operands)
    }
}

/// Polls the rollouts until all have ended or `wait` is over. Calls `on_change` for each new
/// status.
pub(super) async fn follow(
    client: &mut Client,
    rollouts: &mut [TrackedRollout<'_>],
    wait: Duration,
    on_change: impl Fn(&TrackedRollout<'_>) -> Result<()>,
) -> Result<()> {
    let began = Instant::now();
    loop {
        let is_last_poll = began.elapsed() >= wait;
        for rollout in rollouts
            .iter_mut()
            .filter(|rollout| rollout.state == State::Running)
        {
            let poll = async |client: &mut Client| rollout.poll(client).await;
            match in_account(client, rollout.item.key.account.as_ref(), poll).await {
                Ok((_, status)) if status == rollout.status => {}
                Ok((state, status)) => {
                    rollout.state = state;
                    rollout.status = status;
                    on_change(rollout)?;
                }
                // The rollout survives a change of leader, so transient errors are retried.
                Err(error) if failure::is_transient(&error) && !is_last_poll => {}
                Err(error) => return Err(error.context(rollout.title())),
            }
        }

        if is_last_poll
            || rollouts
                .iter()
                .all(|rollout| rollout.state != State::Running)
        {
            return Ok(());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
