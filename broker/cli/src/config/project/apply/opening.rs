//! Sends the request that opens a change, as long as its verdict holds.

use std::collections::BTreeSet;

use anyhow::Result;
use serde_json::{Value, json};

use crate::client::{Client, Endpoint};
use crate::config::key::in_account;
use crate::config::project::changes;
use crate::config::project::trial_wait::Outdated;
use crate::config::project::unit::Unit;
use crate::failure::{self, Problem};

const REVIEWED: &str = "reviewed";
const REVIEWED_POINTER: &str = "/reviewed";

pub(super) struct Opening<'u> {
    unit: &'u Unit,
    body: Value,
    /// With a broker that does not check `reviewed`, the trials that may be in the way.
    awaited: BTreeSet<u64>,
}

impl<'u> Opening<'u> {
    pub(super) fn new(unit: &'u Unit, mut body: Value) -> Self {
        let revisions = unit.verdicts.iter().filter_map(|verdict| verdict.revision);
        if let Some(revision) = revisions.min() {
            body[REVIEWED] = json!(revision);
        }
        Self {
            unit,
            body,
            awaited: BTreeSet::new(),
        }
    }

    /// Returns the opened change. Fails with [`Outdated`] if another one has ended meanwhile.
    pub(super) async fn attempt(&mut self, client: &mut Client) -> Result<Value> {
        let account = self.unit.account.as_ref();
        in_account(client, account, async |client| self.send(client).await).await
    }

    async fn send(&mut self, client: &mut Client) -> Result<Value> {
        if !self.awaited.is_empty()
            && let Some(number) = (&self.awaited - &running_changes(client).await?).first()
        {
            return Err(Outdated(format!("change {number} has ended")).into());
        }

        let endpoint = Endpoint::of(["v1", "changes"]);
        let mut result = client.post(endpoint.clone(), &self.body).await;
        // During an upgrade, the node can be older than the one that gave the verdict.
        if let Err(error) = &result
            && failure::is_unknown_field(error, REVIEWED_POINTER)
            && let Some(fields) = self.body.as_object_mut()
        {
            fields.remove(REVIEWED);
            result = client.post(endpoint, &self.body).await;
        }

        let refusal = result.as_ref().err();
        if let Some(problem) = refusal.and_then(|error| error.downcast_ref::<Problem>()) {
            if problem.pointer.as_deref() == Some(REVIEWED_POINTER) {
                return Err(Outdated(problem.detail.clone()).into());
            }
            if problem.code == "change_open" && self.body.get(REVIEWED).is_none() {
                self.awaited = running_changes(client).await?;
            }
        }
        result
    }
}

async fn running_changes(client: &mut Client) -> Result<BTreeSet<u64>> {
    let listed = changes::list(client, None).await?;
    let running = listed.iter().filter(|change| change["state"] == "running");
    Ok(running
        .filter_map(|change| change["number"].as_u64())
        .collect())
}
