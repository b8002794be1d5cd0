//! Reviews the changes of a plan against the broker's data.

use std::collections::BTreeSet;

use anyhow::Result;
use serde::Deserialize;
use serde_json::json;

use super::Planner;
use super::together::Upstream;
use crate::client::response::{Page, decode};
use crate::client::{Client, Endpoint};
use crate::config::change::{Change, Verb};
use crate::config::dry_run;
use crate::config::fields::{Fields, VERSION};
use crate::config::key::in_account;
use crate::config::listing::{ACCOUNTS, TOPICS};
use crate::config::project::file::{Resource, Rollout};
use crate::config::project::impact::{Impact, VersionFacts, Vocabulary};
use crate::config::project::item::{Action, Exit, Item};
use crate::config::project::loss;
use crate::config::project::strategy::{self, COUPLED, Situation, Strategy};
use crate::input::stages::{self, timers};
use crate::input::values::Subscription;

/// The settings of a topic, beside its admission, that decide which events it accepts.
const ACCEPTANCE: [&str; 4] = ["schema", "schema_mode", "key_required", "max_message_bytes"];

/// The kinds that a version can need as its destinations.
const DESTINATIONS: [&str; 4] = [ACCOUNTS, "queues", TOPICS, "queue_policies"];

/// The number of recent events whose partition keys are counted. If there are at most 50 keys, a
/// canary of 10 % may select none of them.
const KEY_SAMPLE: u64 = 200;

#[derive(Deserialize)]
struct RetainedEvent {
    event: Event,
}

#[derive(Deserialize)]
struct Event {
    partitionkey: Option<String>,
}

impl Planner<'_> {
    /// Backtests the changed versions, chooses their rollouts, and finds the data that would be
    /// lost.
    pub(super) async fn review(&self, client: &mut Client, items: &mut [Item]) -> Result<()> {
        let is_destination = |it: &&Item| {
            it.action == Action::Create
                && it.blockers.is_empty()
                && DESTINATIONS.contains(&it.key.kind.as_str())
        };
        let created = items.iter().filter(is_destination).filter_map(|it| {
            let mut body = self.as_declared(&it.key, self.project.resources.get(&it.key)?);
            // A dead-letter setting may depend on another change, and has no effect on a backtest.
            body.as_object_mut()?.remove("dead_letter");
            Some(Change::new(&it.key, Verb::Create(body)))
        });
        let created = Vec::from_iter(created);
        let known = self.vocabulary(items);
        let with_new_readers = Upstream::new(self.project).needed_by(&*items);
        for item in items.iter_mut().filter(|it| it.blockers.is_empty()) {
            let Some(current) = item.current.clone() else {
                continue;
            };
            let changes_acceptance =
                item.key.kind == TOPICS && ACCEPTANCE.iter().any(|it| item.merge.writes(it));
            if (item.merge.writes(VERSION) || changes_acceptance)
                && let Some(resource) = self.project.resources.get(&item.key)
                && let Some(on) = item.key.deployable()
            {
                let backtest = self.backtest(client, item, &on, resource, &created, &known);
                let facts = backtest.await?;
                let has_new_readers = with_new_readers.contains(&item.key);
                choose_rollout(item, &resource.rollout, &facts, has_new_readers);
                add_caveats(client, item, &on, &current.fields).await;
            }
            let cause = match item.action {
                Action::Delete => Some(loss::DELETION.to_owned()),
                _ if item.strategy.as_ref().is_some_and(Strategy::resets_state) => {
                    Some(loss::RESET.to_owned())
                }
                _ => loss::cause(&item.key.kind, &current.fields, &item.result),
            };
            if let Some(cause) = cause {
                item.loss = loss::find(client, &item.key, &current.fields, &cause).await?;
            }
        }
        Ok(())
    }

    /// Collects the words of the file and of the versions that it replaces, since the plan shows
    /// both.
    fn vocabulary(&self, items: &[Item]) -> Vocabulary {
        let replaced = items.iter().filter(|it| it.merge.writes(VERSION));
        let replaced = replaced.filter_map(|it| it.current.as_ref()?.fields.version());
        let bodies = self.project.resources.values().map(|it| &it.body);
        Vocabulary::from_settings(bodies.chain(replaced))
    }

    /// Sets the impact of an item. `created` are the new resources that its version may need.
    async fn backtest(
        &self,
        client: &mut Client,
        item: &mut Item,
        on: &Subscription,
        resource: &Resource,
        created: &[Change],
        known: &Vocabulary,
    ) -> Result<VersionFacts> {
        if self.lacks_component(&item.key, resource) {
            let why = "the broker lacks the component; `millrace plan --upload` stores it";
            item.impact = Some(Impact::not_checked(why));
            return Ok(VersionFacts::default());
        }
        let settled = Fields {
            trial: None,
            ..item.result.clone()
        };
        let mut body = settled.body(&item.key.kind);
        resource.secrets.add_to(&mut body, &settled, &settled, &[]);
        let change = Change::new(&item.key, Verb::Change(body));
        let mut wanted = json!({"topic": on.topic, "last": self.options.last});
        if !on.is_admission() {
            wanted["subscription"] = json!(on.name);
        }
        let account = item.key.account.clone();
        let started = dry_run::impact(client, created, &change, &wanted).await?;
        let started = match started {
            Ok(started) => started,
            Err(refusal) => {
                item.blockers.push(self.refusal(&item.key, &refusal));
                return Ok(VersionFacts::default());
            }
        };
        let mut facts: VersionFacts = decode(&started)?;
        let awaited = async |client: &mut Client| {
            let impact = Impact::wait_for_backtest(client, on, &facts, known).await?;
            let keys = few_keys(client, on, &impact).await;
            anyhow::Ok((impact, keys))
        };
        let (impact, keys) = in_account(client, account.as_ref(), awaited).await?;
        (item.impact, facts.few_keys) = (Some(impact), keys);
        Ok(facts)
    }
}

/// Returns the number of partition keys in the latest events, if the first step of a canary may
/// select none.
async fn few_keys(client: &mut Client, on: &Subscription, impact: &Impact) -> Option<usize> {
    let from = impact.counts()?.last_sequence.checked_sub(KEY_SAMPLE - 1)?;
    let events = Endpoint::of(["v1", TOPICS, &on.topic, "events"]);
    let events = events.query("from_sequence", Some(from.max(1)));
    let page = client.get_events(events.query("limit", Some(KEY_SAMPLE)));
    let page: Page<RetainedEvent> = decode(&page.await.ok()?.view()).ok()?;
    let sample = page.items;
    let keys = sample.iter().map(|it| it.event.partitionkey.as_deref());
    let keys = keys.collect::<Option<BTreeSet<_>>>()?.len();
    (keys > 0 && keys * 4 <= sample.len()).then_some(keys)
}

/// Chooses the rollout of a changed version, and blocks one that its guard would roll back.
fn choose_rollout(item: &mut Item, rollout: &Rollout, facts: &VersionFacts, has_new_readers: bool) {
    if !item.merge.writes(VERSION) || !item.blockers.is_empty() {
        return;
    }
    let counts = item.impact.as_ref().and_then(Impact::counts);
    let field = COUPLED.into_iter().find(|it| item.merge.writes(it));
    let readers = has_new_readers.then(|| "the subscriptions or links after it".to_owned());
    let coupled = field.map(|it| format!("`{it}`")).or(readers);
    let situation = Situation {
        facts,
        counts,
        is_paused: item.result.is_paused(),
        coupled: coupled.as_deref(),
    };
    let mut strategy = Strategy::choose(rollout, &situation);
    if !facts.is_known {
        "chosen once the broker has the component".clone_into(&mut strategy.text);
    }
    item.notes.extend(strategy.long_wait(&situation));
    let exceeded = counts.and_then(|it| strategy::exceeded_guard(rollout, it));
    let handles_state =
        matches!(rollout, Rollout::Options(it) if it.get("state").is_some_and(|it| it != "keep"));
    if let Some(field) = situation.coupled.filter(|_| handles_state) {
        let detail = format!(
            "`rollout.state` cannot apply together with {field}: apply one after the other"
        );
        item.block(Exit::Refused, "conflicting_settings", detail);
    }
    if let Some(detail) = exceeded {
        item.block(Exit::Unsafe, "guard_exceeded", detail);
    }
    let added = strategy::unaccepted(rollout, facts);
    if !added.is_empty() {
        let detail = format!(
            "the new version has more permissions than the one in force: allow them with \
             `rollout: {{accept: {}}}`",
            json!(added)
        );
        item.block(Exit::Unsafe, "consent_needed", detail);
    }
    (item.strategy, item.is_stateful) = (Some(strategy), facts.stateful);
}

/// Notes what a backtest cannot show.
async fn add_caveats(client: &mut Client, item: &mut Item, on: &Subscription, current: &Fields) {
    let has_stages = !stages::listed_in(current.get(VERSION)).is_empty();
    if on.is_admission() && has_stages && item.merge.writes(VERSION) {
        let note = "retained events have passed the old admission, so the impact does not show \
                    what that has removed or refused";
        item.notes.push(note.to_owned());
        if let Some(Impact::Checked(counts)) = &mut item.impact {
            counts.is_after_admission = true;
        }
    }
    if item.merge.writes("schema") && !current.get("schema").is_null() {
        let note = "events that the old schema has refused are not retained, and not counted";
        item.notes.push(note.to_owned());
    }
    if current.get("run") == "from_events" {
        let before = async |client: &mut Client| timers::before_change(client, on).await;
        item.notes
            .extend(in_account(client, item.key.account.as_ref(), before).await);
    }
}
