//! Sends changes to a broker, for real or as a dry run.

use anyhow::{Result, ensure};
use serde::Deserialize;
use serde_json::{Value, json};

use super::change::Change;
use crate::client::{Client, Endpoint};
use crate::failure::{self, Problem};
use crate::response::decode;
use crate::stages::timers;

/// The errors of refused changes, each with the index of its change.
pub(super) type Refusals = Vec<(usize, anyhow::Error)>;

/// The errors with which a broker declines a dry run as a whole: it is too old, or the run too big.
const NO_DRY_RUN: [&str; 4] = [
    "not_found",
    "method_not_allowed",
    "body_too_large",
    "limit_reached",
];

/// The order of attempts: a change that waits for another one is tried again after the others.
struct Rounds {
    /// The changes of the next round.
    pending: Vec<usize>,
    refused: Refusals,
}

impl Rounds {
    fn new(changes: &[Change]) -> Self {
        Self {
            pending: (0..changes.len()).collect(),
            refused: Vec::new(),
        }
    }

    /// Ends a round in which these of the pending changes were refused.
    fn finish(&mut self, refusals: Refusals) {
        let waits = |(_, error): &(usize, anyhow::Error)| {
            failure::code(error).ends_with("_not_found") || failure::is(error, "in_use")
        };
        let (mut later, refused): (Refusals, Refusals) = refusals.into_iter().partition(waits);
        self.refused.extend(refused);
        if later.len() == self.pending.len() {
            self.refused.append(&mut later);
        }
        self.pending = later.into_iter().map(|(at, _)| at).collect();
    }
}

/// Applies the changes. A refused change does not stop the rest.
pub(crate) async fn attempt(
    client: &mut Client,
    changes: &[Change],
    on_applied: &(dyn Fn() + Sync),
) -> Result<Vec<(usize, anyhow::Error)>> {
    let mut rounds = Rounds::new(changes);
    while !rounds.pending.is_empty() {
        let mut refusals = Vec::new();
        for &at in &rounds.pending {
            match send(client, &changes[at]).await {
                Ok(()) => on_applied(),
                Err(error) if error.is::<Problem>() => refusals.push((at, error)),
                // The broker does not respond.
                Err(error) => return Err(changes[at].failed(error)),
            }
        }
        rounds.finish(refusals);
    }
    Ok(rounds.refused)
}

async fn send(client: &mut Client, change: &Change) -> Result<()> {
    let own = client.replace_account(None);
    client.replace_account(change.account.clone().or_else(|| own.clone()));
    let sent = match change.config() {
        Some(config) => client.put(change.endpoint(), config, None).await,
        None => client.delete(change.endpoint()).await,
    };
    if let Some(on) = change.subscription_with_cursor().filter(|_| sent.is_ok()) {
        timers::warn(client, &on).await;
    }
    client.replace_account(own);
    sent.map(drop)
}

/// The result of a dry run.
pub(super) enum DryRun {
    /// The broker has checked the changes.
    Checked {
        /// The changes that would have an effect.
        effective: Vec<usize>,
        refused: Refusals,
    },
    /// The broker cannot check them, for this reason.
    Unchecked(anyhow::Error),
}

#[derive(Deserialize)]
struct Results {
    results: Vec<Outcome>,
}

#[derive(Deserialize)]
struct Outcome {
    problem: Option<Problem>,
    changed: bool,
}

/// Finds out what [`attempt`] would do. The broker keeps nothing of a dry run, so each round begins
/// with the changes that earlier rounds have accepted.
pub(super) async fn dry_run(client: &mut Client, changes: &[Change]) -> Result<DryRun> {
    let (mut rounds, mut effective) = (Rounds::new(changes), Vec::new());
    while !rounds.pending.is_empty() {
        let earlier = effective.len();
        let sent = effective.iter().chain(&rounds.pending);
        let requests: Vec<_> = sent.map(|at: &usize| request(&changes[*at])).collect();
        let body = json!({ "requests": requests });
        let response = match client.post(Endpoint::of(["v1", "dry-run"]), &body).await {
            Err(error) if NO_DRY_RUN.contains(&failure::code(&error)) => {
                return Ok(DryRun::Unchecked(error));
            }
            response => response?,
        };
        let Results { mut results } = decode(&response)?;
        let is_complete = results.len() == earlier + rounds.pending.len();
        ensure!(is_complete, "the dry run lacks results");
        let mut refusals = Vec::new();
        for (&at, result) in rounds.pending.iter().zip(results.split_off(earlier)) {
            if let Some(problem) = result.problem {
                refusals.push((at, anyhow::Error::from(problem)));
            } else if result.changed {
                effective.push(at);
            }
        }
        rounds.finish(refusals);
    }
    let refused = rounds.refused;
    Ok(DryRun::Checked { effective, refused })
}

fn request(change: &Change) -> Value {
    let mut request = json!({ "method": "DELETE", "path": change.endpoint().as_str() });
    if let Some(config) = change.config() {
        request["method"] = json!("PUT");
        request["body"] = config.clone();
    }
    if let Some(account) = &change.account {
        request["account"] = json!(account);
    }
    request
}
