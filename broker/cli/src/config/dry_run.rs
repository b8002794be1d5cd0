//! Lets the broker check changes on a copy of its catalog.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use serde::Deserialize;
use serde_json::{Value, json};

use super::change::PlannedRequest;
use super::key::in_account;
use super::rounds::{Refusals, Rounds};
use crate::client::response::decode;
use crate::client::{Client, Endpoint};
use crate::failure::{self, Problem};

/// The error codes with which a broker declines a whole dry run: it is too old, or the run too
/// large.
const NO_DRY_RUN: [&str; 5] = [
    "not_found",
    "method_not_allowed",
    "unknown_field",
    "body_too_large",
    "limit_reached",
];

/// The permissions that the changes need.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Rights {
    /// The permissions of the real requests.
    Write,
    /// Only the permission `get`. The broker then reports every accepted change as effective.
    Read,
}

/// The result of a dry run.
pub(super) enum DryRun {
    Checked(Checked),
    /// The broker cannot check the changes, for this reason.
    Unchecked(anyhow::Error),
}

pub(super) struct Checked {
    /// The accepted changes, in an order in which they succeed.
    pub(super) accepted: Vec<Accepted>,
    pub(super) refused: Refusals,
}

pub(super) struct Accepted {
    /// The index of the change.
    pub(super) index: usize,
    /// Whether the change would have an effect.
    pub(super) changed: bool,
    /// The resource after a `PUT`. Release 0.3.0 does not show it.
    pub(super) after: Value,
}

#[derive(Deserialize)]
struct Results {
    results: Vec<Outcome>,
    #[serde(default)]
    impact: Value,
    #[serde(default)]
    verdict: Value,
}

#[derive(Deserialize)]
struct Outcome {
    problem: Option<Problem>,
    changed: bool,
    #[serde(default)]
    after: Value,
}

/// The trials that a dry run rolls back before its requests, by account and number.
pub(super) type Rollbacks = BTreeSet<(Option<String>, u64)>;

/// Lists the items of a dry run: first the rollbacks, and then the changes.
fn items<'c>(
    rollbacks: &Rollbacks,
    changes: impl Iterator<Item = &'c PlannedRequest>,
) -> Vec<Value> {
    let mut items = Vec::new();
    for (account, number) in rollbacks {
        let path = format!("/v1/changes/{number}/rollback");
        items.push(json!({"method": "POST", "path": path, "account": account}));
    }
    items.extend(changes.map(PlannedRequest::to_dry_run_item));
    items
}

/// Removes the results of the rollbacks, and fails if one of them was refused.
fn skip_rollbacks(results: &mut Vec<Outcome>, rollbacks: &Rollbacks) -> Result<()> {
    ensure!(
        results.len() >= rollbacks.len(),
        "the dry run lacks results"
    );
    for (result, (_, number)) in results.drain(..rollbacks.len()).zip(rollbacks) {
        if let Some(problem) = result.problem {
            let context = format!("cannot replace change {number}, which is on trial");
            return Err(anyhow::Error::from(problem).context(context));
        }
    }
    Ok(())
}

/// Finds out what the changes would do. A change that is refused because it needs another one is
/// retried in a later round. The broker keeps nothing of a dry run, so each round begins with the
/// changes that earlier rounds have accepted.
pub(super) async fn run(
    client: &mut Client,
    rollbacks: &Rollbacks,
    changes: &[PlannedRequest],
    rights: Rights,
) -> Result<DryRun> {
    let mut rounds = Rounds::new(changes.len());
    let mut accepted = Vec::<Accepted>::new();

    while !rounds.pending.is_empty() {
        let effective = accepted.iter().filter(|result| result.changed);
        let earlier = Vec::from_iter(effective.map(|result| result.index));
        let indexes = earlier.iter().chain(&rounds.pending);
        let requests = items(rollbacks, indexes.map(|index| &changes[*index]));
        let mut body = json!({ "requests": requests });
        if rights == Rights::Read {
            body["plan"] = json!(true);
        }

        let response = match client.post(Endpoint::of(["v1", "dry-run"]), &body).await {
            Err(error) if NO_DRY_RUN.contains(&failure::code(&error)) => {
                return Ok(DryRun::Unchecked(error));
            }
            response => response?,
        };
        let Results { mut results, .. } = decode(&response)?;
        skip_rollbacks(&mut results, rollbacks)?;
        let is_complete = results.len() == earlier.len() + rounds.pending.len();
        ensure!(is_complete, "the dry run lacks results");

        // The results of the earlier changes are known already.
        let mut refusals = Vec::new();
        for (&index, result) in rounds.pending.iter().zip(results.split_off(earlier.len())) {
            match result.problem {
                Some(problem) => refusals.push((index, anyhow::Error::from(problem))),
                None => accepted.push(Accepted {
                    index,
                    changed: result.changed,
                    after: result.after,
                }),
            }
        }
        rounds.finish(refusals);
    }

    let refused = rounds.refused;
    Ok(DryRun::Checked(Checked { accepted, refused }))
}

/// Asks for the verdict on a change of `account`, whose new side `changes` write. The inner error
/// has the changes that were refused.
pub(super) async fn review(
    client: &mut Client,
    account: Option<&String>,
    rollbacks: &Rollbacks,
    changes: &[PlannedRequest],
    review: &Value,
) -> Result<Result<Value, Refusals>> {
    let requests = items(rollbacks, changes.iter());
    let body = json!({"plan": true, "requests": requests, "review": review});
    let post =
        async |client: &mut Client| client.post(Endpoint::of(["v1", "dry-run"]), &body).await;
    let Results {
        mut results,
        verdict,
        ..
    } = decode(&in_account(client, account, post).await?)?;
    skip_rollbacks(&mut results, rollbacks)?;

    let outcomes = results.into_iter().enumerate();
    let refused: Refusals = outcomes
        .filter_map(|(index, outcome)| Some((index, outcome.problem?.into())))
        .collect();
    Ok(if refused.is_empty() {
        Ok(verdict)
    } else {
        Err(refused)
    })
}

/// Starts a backtest of `change` in a dry run that first makes the `prerequisites`. Returns the
/// member `impact` of the response; the inner error is the refusal of `change`.
pub(super) async fn impact(
    client: &mut Client,
    prerequisites: &[PlannedRequest],
    change: &PlannedRequest,
    backtest: &Value,
) -> Result<Result<Value>> {
    // The dry run uses the account of `change`, so requests for the client's own account would go
    // to the wrong one.
    let prerequisites = prerequisites
        .iter()
        .filter(|earlier| earlier.account.is_some() || change.account.is_none());
    let requests = Vec::from_iter(
        prerequisites
            .chain([change])
            .map(PlannedRequest::to_dry_run_item),
    );
    let body = json!({"plan": true, "requests": requests, "impact": backtest});

    let post =
        async |client: &mut Client| client.post(Endpoint::of(["v1", "dry-run"]), &body).await;
    let response = in_account(client, change.account.as_ref(), post).await?;
    let mut response: Results = decode(&response)?;
    Ok(
        match response.results.pop().and_then(|outcome| outcome.problem) {
            Some(refusal) => Err(refusal.into()),
            None => Ok(response.impact),
        },
    )
}
