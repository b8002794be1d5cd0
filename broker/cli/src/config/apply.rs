//! Sends changes to a broker, without preconditions.

use anyhow::Result;

use super::change::{Condition, PlannedRequest};
use super::key::in_account;
use super::rounds::{Refusals, Rounds};
use crate::client::Client;
use crate::failure::Problem;
use crate::input::stages::timers;

/// Applies the changes, and returns the refusals. A refused change does not stop the rest.
pub(crate) async fn attempt(
    client: &mut Client,
    changes: &[PlannedRequest],
    on_applied: &(dyn Fn() + Sync),
) -> Result<Refusals> {
    let mut rounds = Rounds::new(changes.len());
    while !rounds.pending.is_empty() {
        let mut refusals = Vec::new();
        for &index in &rounds.pending {
            match send(client, &changes[index]).await {
                Ok(()) => on_applied(),
                Err(error) if error.is::<Problem>() => refusals.push((index, error)),
                // Any other error means that the broker is unreachable.
                Err(error) => return Err(changes[index].failed(error)),
            }
        }
        rounds.finish(refusals);
    }
    Ok(rounds.refused)
}

async fn send(client: &mut Client, change: &PlannedRequest) -> Result<()> {
    change.send(client, &Condition::Any).await?;
    if let Some(subscription) = change.subscription_with_cursor() {
        let warn = async |client: &mut Client| timers::warn(client, &subscription).await;
        in_account(client, change.account.as_ref(), warn).await;
    }
    Ok(())
}
