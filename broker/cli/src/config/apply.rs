//! Sends changes to a broker, without preconditions.

use std::collections::BTreeSet;

use anyhow::Result;

use super::change::{Condition, PlannedRequest, Verb};
use super::key::in_account;
use super::listing::SUBSCRIPTIONS;
use super::rounds::{POSTPONED, Refusals, Rounds};
use crate::client::Client;
use crate::failure::Problem;
use crate::input::stages::timers;

/// Applies the changes, except those that the plan has refused, and returns the new refusals. A
/// refused change does not stop the rest.
pub(crate) async fn attempt(
    client: &mut Client,
    changes: &[PlannedRequest],
    on_applied: &(dyn Fn() + Sync),
) -> Result<Refusals> {
    let mut sender = Sender {
        changes,
        unapplied: (0..changes.len()).collect(),
        on_applied,
    };

    // A push must not publish to a topic before that has its subscriptions. These may need the
    // queue, so a first pass writes everything but such pushes.
    if changes.iter().any(|change| change.fed_topic().is_some()) {
        sender.send_in_rounds(client, false).await?;
    }
    sender.send_in_rounds(client, true).await
}

struct Sender<'c> {
    changes: &'c [PlannedRequest],
    /// The indexes of the changes that are not applied yet.
    unapplied: BTreeSet<usize>,
    on_applied: &'c (dyn Fn() + Sync),
}

impl Sender<'_> {
    /// Sends the unapplied changes. Feeds and deletions wait for the last pass.
    async fn send_in_rounds(&mut self, client: &mut Client, is_last: bool) -> Result<Refusals> {
        let mut rounds = Rounds::new(self.changes.len());
        rounds.pending.retain(|index| {
            let change = &self.changes[*index];
            let is_due = is_last || change.config().is_some();
            is_due && !change.is_refused() && self.unapplied.contains(index)
        });

        while !rounds.pending.is_empty() {
            let mut refusals = Vec::new();
            for &index in &rounds.pending {
                match self.send(client, index, is_last).await {
                    Ok(()) => {}
                    Err(error) if error.is::<Problem>() => refusals.push((index, error)),
                    // Any other error means that the broker is unreachable.
                    Err(error) => return Err(self.changes[index].failed(error)),
                }
            }
            rounds.finish(refusals);
        }
        Ok(rounds.refused)
    }

    async fn send(&mut self, client: &mut Client, index: usize, is_last: bool) -> Result<()> {
        let change = &self.changes[index];
        if let Some(topic) = change.fed_topic() {
            if !is_last {
                return create_without_push(client, change).await;
            }

            let prefix = format!("{}/", topic.name);
            let mut unapplied = self.unapplied.iter().map(|index| &self.changes[*index]);
            if let Some(awaited) = unapplied.find(|other| {
                let is_reader = other.kind == SUBSCRIPTIONS && other.name.starts_with(&prefix);
                is_reader && other.account == topic.account && other.word() != "delete"
            }) {
                let detail = format!("its push waits for {}, which was refused", awaited.key());
                return Err(Problem::local(POSTPONED, detail).into());
            }
        }

        change.send(client, &Condition::Any).await?;
        if let Some(subscription) = change.subscription_with_cursor() {
            let warn = async |client: &mut Client| timers::warn(client, &subscription).await;
            in_account(client, change.account.as_ref(), warn).await;
        }
        self.unapplied.remove(&index);
        (self.on_applied)();
        Ok(())
    }
}

/// Creates the queue of a change, if that is new. It gets its project's record with the push.
async fn create_without_push(client: &mut Client, change: &PlannedRequest) -> Result<()> {
    if let Verb::Create(config) = &change.verb {
        let mut settings = config.as_object().cloned().unwrap_or_default();
        settings.remove("push");
        let creation = PlannedRequest::new(&change.key(), Verb::Create(settings.into()));
        creation.send(client, &Condition::Absent).await?;
    }
    Ok(())
}
