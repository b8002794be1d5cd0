//! Finds what a redo is to repair.

use anyhow::Result;

use super::RedoArgs;
use crate::client::{Client, Endpoint};
use crate::config::key::in_account;
use crate::config::project::changes::candidates::Candidates;
use crate::config::project::changes::newer_edits::{self, Purpose};
use crate::config::project::changes::status::ChangeStatus;
use crate::config::project::unit::{self, ChangeState};
use crate::failure::{self, Usage};

#[derive(Default)]
pub(super) struct Subject {
    /// The account, if the project file has named it.
    pub(super) account: Option<String>,
    /// The changes, newest first. Several are attempts at the same change.
    pub(super) numbers: Vec<u64>,
    /// The topic and the subscription, for a redo without a change.
    pub(super) subscription: Option<(String, String)>,
}

impl Subject {
    pub(super) async fn find(client: &mut Client, args: &RedoArgs) -> Result<Self> {
        if let Some(path) = &args.on {
            let names = path
                .split_once('/')
                .filter(|(_, name)| !name.starts_with('@'));
            let Some((topic, name)) = names else {
                let why = format!("--on takes a subscription, as in orders/by-size, not {path:?}");
                return Err(Usage::new(why).into());
            };
            return Ok(Self {
                subscription: Some((topic.to_owned(), name.to_owned())),
                ..Self::default()
            });
        }

        match args.number {
            Some(number) => Ok(Self {
                numbers: vec![number],
                ..Self::default()
            }),
            None => Self::latest(client, args).await,
        }
    }

    /// Takes the project's latest change, or the rolled-back ones whose corrected version that is.
    async fn latest(client: &mut Client, args: &RedoArgs) -> Result<Self> {
        let candidates = Candidates::read(client, args.project.clone()).await?;
        let taken = candidates.latest()?;
        let is_explicit = args.from.is_some() || args.mistake || args.fix;
        let purpose = if is_explicit {
            Purpose::DirectedRedo
        } else {
            Purpose::Redo
        };
        newer_edits::check(client, &candidates, taken, purpose).await?;
        candidates.note_others(taken, false);

        let account = taken.0.clone();
        let number = taken.1.number;
        let read = async |client: &mut Client| client.get_as(unit::endpoint(number)).await;
        let latest: ChangeStatus = in_account(client, account.as_ref(), read).await?;

        let earlier = candidates.changes.iter().filter(|(of, _)| *of == account);
        let earlier = earlier.map(|(_, change)| change);
        let previous = earlier.filter(|change| change.number < number);
        let undone = previous.max_by_key(|change| change.number);
        let undone = undone.filter(|change| change.state == ChangeState::RolledBack);

        // A change that only adds or removes has nothing of its own to repair.
        let mut numbers = latest.corrects.clone();
        if numbers.is_empty() && latest.only_adds_or_removes() {
            numbers.extend(undone.map(|change| change.number));
        }

        if is_explicit || numbers.is_empty() || latest.state != ChangeState::Promoted {
            numbers = vec![number];
        }
        let subject = Self {
            account,
            numbers,
            subscription: None,
        };
        subject.announce(client, &latest, undone);
        Ok(subject)
    }

    fn announce(&self, client: &Client, latest: &ChangeStatus, undone: Option<&ChangeStatus>) {
        let number = latest.number;
        let of_account = self
            .account
            .as_ref()
            .map(|name| format!(" of account {name}"));
        let taken = self.title() + &of_account.unwrap_or_default();

        if self.numbers != [number] {
            let command = self.command(client, &[number.to_string(), "--fix".to_owned()]);
            failure::note(&format!(
                "taking {taken}, rolled back before change {number}; `{command}` also applies that \
                 one to earlier events"
            ));
            return;
        }

        failure::note(&format!("taking {taken}"));
        if let Some(undone) = undone.filter(|undone| !latest.attempts.contains(&undone.number)) {
            let command = self.command(client, &[undone.number.to_string()]);
            failure::note(&format!(
                "change {} was rolled back, and has a redo of its own: `{command}`",
                undone.number
            ));
        }
    }

    pub(super) fn title(&self) -> String {
        let numbers = Vec::from_iter(self.numbers.iter().rev().map(u64::to_string));
        match (&self.subscription, &numbers[..]) {
            (Some((topic, name)), _) => format!("{topic}/{name}"),
            (None, [number]) => format!("change {number}"),
            (None, _) => format!("changes {}", numbers.join(" and ")),
        }
    }

    /// Returns the endpoint of each redo, with its change.
    pub(super) fn endpoints(&self) -> Vec<(Option<u64>, Endpoint)> {
        let Some((topic, name)) = &self.subscription else {
            let numbers = self.numbers.iter().rev();
            return numbers
                .map(|number| (Some(*number), unit::endpoint(*number).then("redo")))
                .collect();
        };
        let path = [
            "v1",
            "topics",
            topic,
            "subscriptions",
            name,
            "redo",
            "steps",
        ];
        vec![(None, Endpoint::of(path))]
    }

    /// Formats a redo in the subject's account.
    pub(super) fn command(&self, client: &Client, arguments: &[String]) -> String {
        command(client, self.account.as_ref(), arguments)
    }
}

pub(super) fn command(client: &Client, account: Option<&String>, arguments: &[String]) -> String {
    let words = match account {
        Some(account) => format!("redo --account {account}"),
        None => "redo".to_owned(),
    };
    client.hints.command_with(&words, arguments)
}
