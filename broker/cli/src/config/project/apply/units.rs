//! Opens the changes of a plan, and waits for the cursors of earlier ones.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};

use super::opening::Opening;
use super::{ApplyOptions, Run, print_progress};
use crate::client::response::decode;
use crate::client::{Client, Endpoint};
use crate::config::fields::VERSION;
use crate::config::key::{Key, in_account};
use crate::config::project::changes::history::REPLACED;
use crate::config::project::changes::status::ChangeStatus;
use crate::config::project::follow::{State, TrackedRollout};
use crate::config::project::item::{Action, Exit, Item};
use crate::config::project::strategy::Strategy;
use crate::config::project::trial_wait::Outdated;
use crate::config::project::unit::{self, Unit, names};
use crate::failure;

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Even with `--wait 0`, cursors get this long to pass the end of a change.
const CLOSE_WAIT_MIN: Duration = Duration::from_secs(5);

/// The fields of a member's response that a step or a rollback changes.
const TRIAL_FIELDS: [&str; 5] = [
    "version",
    "updated_at",
    "change",
    "canary",
    "admission_canary",
];

impl<'r> Run<'r> {
    /// Rolls back the trials that the file replaces, and reads the new entity tags of their
    /// members.
    pub(super) async fn end_replaced_trials(&mut self, client: &mut Client) -> Result<()> {
        for unit in &self.plan.units {
            for &number in &unit.replaces {
                let body = json!({ "reason": REPLACED });
                post(client, unit, unit::endpoint(number).then("rollback"), &body).await?;
                self.closing.insert((unit.account.clone(), number));

                let step = format!("rolled back change {number}");
                print_progress(self.out, &step)?;
                self.done.push(step);
            }
        }

        for item in self.plan.items.iter().filter(|item| item.is_replaced) {
            let response = read(client, &item.key).await?;
            let planned = item
                .membership
                .as_ref()
                .map(|member| settings(&member.response));
            ensure!(
                planned == Some(settings(&response)),
                "{} was changed since the plan was made",
                item.key
            );
            self.tags
                .insert(&item.key, format!("\"{}\"", response["version"]));
        }
        Ok(())
    }

    /// Opens the new changes, and tracks these and the ones of earlier applies.
    pub(super) async fn start_changes(
        &mut self,
        client: &mut Client,
        options: &ApplyOptions,
    ) -> Result<()> {
        let mut members_by_unit = vec![Vec::new(); self.plan.units.len()];
        for item in &self.plan.items {
            if let Some(index) = item.member_of() {
                members_by_unit[index].push(item);
            }
        }

        // Trials come last, so that `millrace rollback` finds one as the project's latest change.
        let mut units = Vec::from_iter(self.plan.units.iter().zip(members_by_unit).enumerate());
        units.sort_by_key(|(_, (unit, _))| unit.strategy.as_ref().is_some_and(Strategy::is_trial));

        for (index, (unit, members)) in units {
            if let Some(number) = unit.existing {
                self.resume(client, unit, number, members, options).await?;
            } else if let Some(strategy) = &unit.strategy {
                let body = self.request(unit, strategy, &members, options);
                let Some(status) = self.open(client, unit, body, options).await? else {
                    self.unopened.insert(index);
                    continue;
                };
                self.note_opened(client, unit, &status, members.clone())?;
                self.write_queues_of(client, &members).await?;
            }
        }
        Ok(())
    }

    /// Writes the queues that have waited for the new rules of these resources.
    pub(super) async fn write_queues_of(
        &mut self,
        client: &mut Client,
        feeders: &[&Item],
    ) -> Result<()> {
        for queue in &self.plan.items {
            let awaited = queue.follows.as_ref();
            if awaited.is_some_and(|key| feeders.iter().any(|feeder| feeder.key == *key)) {
                self.put(client, queue).await?;
            }
        }
        Ok(())
    }

    /// Follows the trial that an earlier apply of the same file has opened.
    async fn resume(
        &mut self,
        client: &mut Client,
        unit: &Unit,
        number: u64,
        members: Vec<&'r Item>,
        options: &ApplyOptions,
    ) -> Result<()> {
        if !members.iter().any(|member| member.merge.is_on_trial()) {
            return Ok(());
        }
        if options.switches_now {
            let body = json!({"reason": options.reason});
            post(client, unit, unit::endpoint(number).then("promote"), &body).await?;
        }
        self.closing.insert((unit.account.clone(), number));
        self.rollouts
            .extend(TrackedRollout::of_change(number, members));
        Ok(())
    }

    fn request(
        &self,
        unit: &Unit,
        strategy: &Strategy,
        members: &[&Item],
        options: &ApplyOptions,
    ) -> Value {
        let member = |item: &&Item| {
            let stored_tag = item.current.as_ref().map(|current| &current.tag);
            let tag = self.tags.get(&item.key).or(stored_tag);
            let version = tag.and_then(|tag| tag.trim_matches('"').parse::<u64>().ok());

            let mut member = names(&item.key);
            member["version"] = json!(version.unwrap_or(0));
            member["config"] = json!(item.put.as_ref().map(|put| &put.body));
            let recorded = item.put.as_ref().filter(|put| put.record.has_project());
            member["record"] = json!(recorded.map(|put| put.record.header()));
            member
        };

        json!({
            "project": options.project,
            "after": options.project.is_some().then_some(unit.after),
            "reason": options.reason(),
            "members": Value::from_iter(members.iter().map(member)),
            "rollout": strategy.options,
            "hand_over": Value::from_iter(unit.hand_over.iter().map(names)),
        })
    }

    /// Opens a change once no other is open on its topics. Returns `None` if the wait ends first.
    /// Fails with [`Outdated`] if the change that it has waited for makes a new plan necessary.
    async fn open(
        &mut self,
        client: &mut Client,
        unit: &Unit,
        body: Value,
        options: &ApplyOptions,
    ) -> Result<Option<ChangeStatus>> {
        let began = Instant::now();
        let wait = options.wait.saturating_sub(self.waited).max(CLOSE_WAIT_MIN);
        let mut is_announced = false;
        let mut opening = Opening::new(unit, body);

        let opened = loop {
            let obstacle = match opening.attempt(client).await {
                Err(error) if error.is::<Outdated>() => return Err(error),
                Err(error) if failure::has_code(&error, "change_open") => error,
                response => break Some(decode(&response.context("cannot open the change")?)?),
            };

            if began.elapsed() >= CLOSE_WAIT_MIN && !is_announced {
                is_announced = true;
                if unit.accepts_mixture {
                    for &number in unit.closing.union(&unit.replaces) {
                        post(
                            client,
                            unit,
                            unit::endpoint(number).then("close"),
                            &json!({}),
                        )
                        .await?;
                    }
                    continue;
                }
                failure::note(&format!("waiting, because {obstacle}"));
            }
            if began.elapsed() >= wait {
                let mut reason = format!("the change is not opened yet: {obstacle}");
                if !unit.closing.is_empty() || !unit.replaces.is_empty() {
                    reason += "\n  Let them catch up and repeat the command, or give their backlog \
                               the routing in force with `--accept mixed`.";
                }
                self.note_unfinished(Exit::Running, reason);
                break None;
            }
            // Each attempt is a dry run of all members.
            tokio::time::sleep((began.elapsed() / 2).clamp(POLL_INTERVAL, CLOSE_WAIT_MIN)).await;
        };
        self.waited += began.elapsed();
        Ok(opened)
    }

    fn note_opened(
        &mut self,
        client: &Client,
        unit: &Unit,
        status: &ChangeStatus,
        members: Vec<&'r Item>,
    ) -> Result<()> {
        for member in &members {
            match member.action {
                Action::Delete => {}
                Action::Create => self.note_done(member, "created")?,
                _ if member.merge.writes(VERSION) => self.note_done(member, "deployed")?,
                _ => self.note_done(member, "changed")?,
            }
        }
        if status.open {
            self.closing.insert((unit.account.clone(), status.number));
        }

        // Mere additions, removals or settings are reported by their own lines.
        let actions = BTreeSet::from_iter(members.iter().map(|member| member.action.word()));
        if actions.len() == 1
            && members
                .iter()
                .all(|member| member.strategy.is_none() && !member.offers_redo)
        {
            return Ok(());
        }
        if let Some(mut rollout) = TrackedRollout::of_change(status.number, members) {
            if !unit.strategy.as_ref().is_some_and(Strategy::is_trial) {
                rollout.note_switch(client, status);
                print_progress(self.out, &rollout.line())?;
            }
            self.rollouts.push(rollout);
        }
        Ok(())
    }

    /// Returns whether the file's routing of a unit is in force.
    pub(super) fn is_promoted(&self, index: usize) -> bool {
        let mut rollouts = self.rollouts.iter();
        match rollouts.find(|rollout| rollout.item.member_of() == Some(index)) {
            Some(rollout) => rollout.state == State::Promoted,
            None => self.plan.units[index].existing.is_none() && !self.unopened.contains(&index),
        }
    }

    /// Waits until no cursor needs the old routing any more, or the wait is over.
    pub(super) async fn await_cursors(
        &mut self,
        client: &mut Client,
        options: &ApplyOptions,
    ) -> Result<()> {
        let began = Instant::now();
        let wait = options.wait.saturating_sub(self.waited).max(CLOSE_WAIT_MIN);

        for (account, number) in std::mem::take(&mut self.closing) {
            let mut is_announced = false;
            loop {
                let get = async |client: &mut Client| client.get_as(unit::endpoint(number)).await;
                let status: ChangeStatus = in_account(client, account.as_ref(), get).await?;
                if !status.open {
                    break;
                }
                if began.elapsed() >= CLOSE_WAIT_MIN && !is_announced {
                    is_announced = true;
                    failure::note(&format!("change {number}: {}", status.backlog()));
                }
                if began.elapsed() >= wait {
                    break;
                }
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        }
        Ok(())
    }

    /// Returns the entity tag of a resource that a change has removed from the routing, if no event
    /// can reach it any more.
    pub(super) async fn tag_if_retired(
        &mut self,
        client: &mut Client,
        key: &Key,
    ) -> Result<Option<String>> {
        let response = read(client, key).await?;
        let number = &response["change"]["number"];

        if response["dormant"] != true {
            self.note_unfinished(
                Exit::Unsafe,
                format!("{key} is not deleted: it is in use again"),
            );
        } else if response["change"]["open"] == true {
            let why = format!("it still gets a backlog, which `millrace changes {number}` shows");
            self.note_unfinished(Exit::Running, format!("{key} is not deleted yet: {why}"));
        } else {
            return Ok(Some(format!("\"{}\"", response["version"])));
        }
        Ok(None)
    }
}

async fn post(client: &mut Client, unit: &Unit, endpoint: Endpoint, body: &Value) -> Result<Value> {
    let send = async |client: &mut Client| client.post(endpoint, body).await;
    in_account(client, unit.account.as_ref(), send).await
}

async fn read(client: &mut Client, key: &Key) -> Result<Value> {
    let get = async |client: &mut Client| client.get(key.endpoint()).await;
    in_account(client, key.account.as_ref(), get).await
}

fn settings(response: &Value) -> Value {
    let mut fields = response.as_object().cloned().unwrap_or_default();
    fields.retain(|name, _| !TRIAL_FIELDS.contains(&name.as_str()));
    fields.into()
}
