//! The effects of a plan on stored data, and what the reviews of all formats share.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::Result;
use serde_json::Value;

use super::Planner;
use crate::catalog::topic::webhook::uncovered_retries;
use crate::client::Client;
use crate::config::change::{PlannedRequest, Verb};
use crate::config::fields::{Fields, VERSION};
use crate::config::key::{Key, in_account};
use crate::config::listing::{ACCOUNTS, TOPICS};
use crate::config::project::file::{Resource, Rollout};
use crate::config::project::impact::{Impact, Vocabulary};
use crate::config::project::item::{Action, Exit, Item};
use crate::config::project::loss;
use crate::config::project::strategy::Strategy;
use crate::config::project::verdict::Warning;
use crate::input::stages::{self, timers};
use crate::input::values::Subscription;

pub(super) const LACKS_COMPONENT: &str =
    "the broker lacks the component; `millrace plan --upload` stores it";

/// The kinds that a version can need as its destinations.
pub(super) const DESTINATIONS: [&str; 4] = [ACCOUNTS, "queues", TOPICS, "queue_policies"];

/// How long, and how often, a backtest is retried while the node is busy.
pub(super) const BUSY_WAIT_MAX: Duration = Duration::from_secs(600);
pub(super) const BUSY_RETRY_INTERVAL: Duration = Duration::from_secs(1);

impl Planner<'_> {
    /// Collects the words of the file and of the versions that it replaces, since the plan shows
    /// both.
    pub(super) fn vocabulary(&self, items: &[Item]) -> Vocabulary {
        let mut shown = Vec::new();
        for resource in self.project.resources.values() {
            shown.push(resource.included.mask(&resource.body));
        }
        for item in items.iter().filter(|item| item.merge.writes(VERSION)) {
            let replaced = item.current.iter().map(|stored| stored.fields.get(VERSION));
            shown.extend(replaced.map(|version| item.included.mask(version)));
        }
        Vocabulary::from_settings(shown.iter())
    }
}

/// Builds the `PUT` that gives a resource its state after the apply.
pub(super) fn planned_put(item: &Item, resource: &Resource) -> PlannedRequest {
    PlannedRequest::new(&item.key, Verb::Change(planned_body(item, resource)))
}

/// Builds the body of [`planned_put`].
pub(super) fn planned_body(item: &Item, resource: &Resource) -> Value {
    let mut fields = item.result.clone();
    fields.trial = None;
    let mut body = fields.body(&item.key.kind);
    resource.secrets.add_to(&mut body, &fields, &fields, &[]);
    body
}

/// Blocks `rollout.state` for a version that one `PUT` must write together with `field`.
pub(super) fn refuse_state_with(item: &mut Item, rollout: &Rollout, field: &str) {
    if matches!(rollout, Rollout::Options(options) if options.changes_state()) {
        let detail = format!(
            "`rollout.state` cannot apply together with {field}: apply one after the other"
        );
        item.block(Exit::Refused, "conflicting_settings", detail);
    }
}

/// Finds the data that each item would destroy, and the consumers of deleted queues.
pub(super) async fn find_losses(client: &mut Client, items: &mut [Item]) -> Result<()> {
    for item in items.iter_mut() {
        let is_refused = item.blockers.iter().any(|blocker| blocker.status != 0);
        let Some(current) = &item.current else {
            continue;
        };
        if is_refused {
            continue;
        }

        let cause = match item.action {
            Action::Delete => Some(loss::DELETION.to_owned()),
            _ if item.strategy.as_ref().is_some_and(Strategy::resets_state) => {
                Some(loss::RESET.to_owned())
            }
            _ => loss::cause(&item.key.kind, &current.fields, &item.result),
        };
        if let Some(cause) = cause {
            item.loss =
                loss::find(client, &item.key, &current.fields, &cause, item.backlog()).await?;
        }

        if item.action == Action::Delete && item.key.kind == "queues" {
            let detail = loss::consumers(client, &item.key).await?;
            item.warnings.extend(detail.map(|detail| Warning {
                code: "consumers".to_owned(),
                detail,
            }));
        }
    }

    spare_timers(items);
    Ok(())
}

/// Lets a subscription that a change replaces fire its timers, instead of asking to destroy them.
/// Whatever it holds afterwards still needs consent.
fn spare_timers(items: &mut [Item]) {
    let staying = items.iter().filter(|item| item.action != Action::Delete);
    let replacing_units = BTreeSet::from_iter(staying.filter_map(Item::member_of));

    for item in items {
        let is_replaced = item
            .member_of()
            .is_some_and(|unit| replacing_units.contains(&unit));
        if (is_replaced || item.is_dormant())
            && item.loss.take_if(|loss| loss.awaits_timers).is_some()
        {
            let note = "it is deleted once its timers have fired; `--destroy` drops them at once, \
                        with the events that they hold";
            item.notes.push(note.to_owned());
        }
    }
}

/// Notes what a backtest cannot show.
pub(super) async fn add_caveats(
    client: &mut Client,
    item: &mut Item,
    target: &Subscription,
    current: &Fields,
) {
    let has_stages = !stages::listed_in(current.get(VERSION)).is_empty();
    if target.is_admission() && has_stages && item.merge.writes(VERSION) {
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
        let describe = async |client: &mut Client| timers::before_change(client, target).await;
        let note = in_account(client, item.key.account.as_ref(), describe).await;
        item.notes.extend(note);
    }
}

impl Planner<'_> {
    /// Warns of the topics whose webhook's sender retries for longer than they deduplicate.
    pub(super) fn short_window_notes(&self, items: &[Item]) -> Vec<String> {
        let planned = BTreeMap::from_iter(items.iter().map(|item| (&item.key, &item.result)));
        let note = |key: &Key| {
            // A topic that is in sync with the file has no item.
            let stored = self.state.resources.get(key).map(|stored| &stored.fields);
            let fields = planned.get(key).copied().or(stored)?;

            let window = fields.get("deduplication_seconds");
            let (retries, seconds) = uncovered_retries(fields.get("webhook"), window)?;
            Some(format!(
                "{retries}, but {} deduplicates for {window} s: to store each event once, set \
                 `deduplication_seconds: {seconds}`.",
                key.id()
            ))
        };

        let topics = self.project.resources.keys();
        Vec::from_iter(topics.filter(|key| key.kind == TOPICS).filter_map(note))
    }
}
