//! The redo on a node of release 0.5.0, which compares each event with the whole routing in force.

use anyhow::{Result, bail};
use serde_json::json;

use super::RedoArgs;
use super::results::Results;
use crate::client::{Client, Endpoint};
use crate::config::project::changes::status::ChangeStatus;
use crate::config::project::unit::{self, ChangeState};
use crate::failure;
use crate::output::count;

pub(super) const ADVICE: &str = "Finish the upgrade, or name an upgraded node with --server.";

impl RedoArgs {
    /// Takes the steps that such a node offers, unless they would delete messages without consent.
    pub(super) async fn redo_on_older(
        &self,
        client: &mut Client,
        number: Option<u64>,
        endpoint: &Endpoint,
        results: &mut Results,
    ) -> Result<()> {
        let has_new_option = self.mistake
            || self.append
            || !self.destroy.is_empty()
            || self.admission.is_some()
            || self.per_second.is_some();
        let Some(number) = number.filter(|_| !has_new_option) else {
            bail!("this node runs an earlier release, which lacks these options. {ADVICE}");
        };
        failure::note(&format!(
            "this node runs an earlier release, whose redo also applies later edits, and keeps \
             neither order nor due times. {ADVICE}"
        ));

        let request = |dry_run: bool| {
            json!({
                "from": self.from,
                "dry_run": dry_run,
                "include_consumed": self.include_consumed,
            })
        };
        let change: ChangeStatus = client.get_as(unit::endpoint(number)).await?;
        if !self.dry_run && change.state != ChangeState::RolledBack {
            let mut predicted = Results::default();
            self.take_steps(client, endpoint, request(true), &mut predicted)
                .await?;
            if predicted.net_loss() > 0 {
                let messages = count(predicted.net_loss(), "message");
                bail!("this node would delete {messages} that nothing replaces. {ADVICE}");
            }
        }
        self.take_steps(client, endpoint, request(self.dry_run), results)
            .await
    }
}
