//! Plans `lookup push --deploy` like the apply of a file that has only the lookup's users, with
//! their pins moved. It writes no record, so the users stay in their projects.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;

use super::routing::source_topic;
use super::state::BrokerState;
use super::{Options, Planner, compare};
use crate::client::Client;
use crate::client::lookups::{self, Lookup};
use crate::config::fields::{Fields, VERSION};
use crate::config::key::Key;
use crate::config::listing::TOPICS;
use crate::config::project::changes::status::ChangeStatus;
use crate::config::project::file::Project;
use crate::config::project::impact::Impact;
use crate::config::project::in_force::user_key;
use crate::config::project::item::{Action, Exit, Item, ON_TRIAL, Plan, StoredResource, Write};
use crate::config::project::merge::VersionState;
use crate::config::project::pins::{self, LOOKUPS};
use crate::config::project::record::LastApplied;
use crate::config::project::unit::{self, ChangeState, Role, Unit};
use crate::config::project::verdict::Warning;
use crate::failure::Verdict;

/// The objection to a guard that had no events to judge.
pub(in crate::config::project) const UNCHECKED: &str = "unchecked";

/// Fails with a [`Verdict`] if the backtest report of one member must stop the change.
pub(crate) type Guard<'g> = &'g dyn Fn(&Value) -> Result<()>;

/// Plans the move of all pins of a lookup to `version`.
pub(in crate::config::project) async fn make(
    client: &mut Client,
    name: &str,
    version: &str,
    guard: Option<Guard<'_>>,
    options: &Options,
) -> Result<(Project, Plan)> {
    let mut project = Project::of_push(name);
    let lookup = lookups::show(client, name).await?;
    let lookup = lookup.with_context(|| format!("lookup {name} does not exist"))?;
    let mut state = BrokerState::read_for_lookup_push(client, &project, &lookup).await?;

    let mut items = moved_users(&state, &lookup, version)?;
    let resumed = earlier_push(client, &items, name, version).await?;
    block_on_trials(&mut items, &lookup, version, resumed);
    for item in items.iter().filter(|item| item.action == Action::Change) {
        project.add_pushed(&item.key, item.result.body(&item.key.kind));
    }
    state.lookups.insert(Key::new(None, LOOKUPS, name), lookup);

    let mut plan = Plan {
        items,
        ..Plan::default()
    };
    if plan.blocked().is_none() && !plan.items.is_empty() {
        let planner = Planner {
            project: &project,
            options,
            state,
        };
        planner
            .complete_push(client, &mut plan, guard, resumed)
            .await?;
    }
    Ok((project, plan))
}

/// Returns an item for each resource that has another version in force.
fn moved_users(state: &BrokerState, lookup: &Lookup, version: &str) -> Result<Vec<Item>> {
    let name = &lookup.name;
    ensure!(
        lookup.hidden_users == 0,
        "no pin was moved, because you may not read {} of the users of lookup {name}, which would \
         keep their version",
        lookup.hidden_users
    );

    let users = lookup.users.iter();
    let outdated = users.filter(|user| user.role == "current" && user.version != version);
    let mut items = Vec::new();
    for key in BTreeSet::from_iter(outdated.map(|user| user_key(None, user))) {
        let current = state.live(&key).with_context(|| {
            format!("no pin was moved, because {key} has just been removed: repeat the command")
        })?;
        items.push(moved(&key, current, name, version));
    }
    items.retain(|item| item.action == Action::Change);
    items.sort_by_cached_key(|item| item.key.rank());
    Ok(items)
}

fn moved(key: &Key, current: &StoredResource, name: &str, version: &str) -> Item {
    let mut body = current.fields.body(&key.kind);
    pins::replace(&mut body, |pinned, _| {
        (pinned == name).then(|| version.to_owned())
    });

    let mut item = Item::new(key, Action::Keep, Some(current.clone()));
    item.wanted = Fields::from_config(&key.kind, &body);
    if let Some(record) = &current.record {
        item.included.places = record.included;
    }

    let field = if key.kind == "links" {
        "plugins"
    } else {
        VERSION
    };
    item.merge.written.push(field.to_owned());
    compare::derive_result(&mut item, current);
    item
}

fn running_change(item: &Item) -> Option<u64> {
    let member = item.membership.as_ref()?;
    (member.state == ChangeState::Running).then_some(member.number)
}

/// Finds the trial that an earlier run of the same command has opened for all these members.
async fn earlier_push(
    client: &mut Client,
    items: &[Item],
    name: &str,
    version: &str,
) -> Result<Option<u64>> {
    let members = items.iter().filter(|item| item.key.kind != "links");
    let numbers = Vec::from_iter(BTreeSet::from_iter(members.map(running_change)));
    let [Some(number)] = numbers[..] else {
        return Ok(None);
    };

    let change: ChangeStatus = client.get_as(unit::endpoint(number)).await?;
    Ok((change.pushed() == Some((name, version))).then_some(number))
}

/// Blocks the users on trial. A write would end the trial, or its promotion restore an old pin.
fn block_on_trials(items: &mut Vec<Item>, lookup: &Lookup, version: &str, resumed: Option<u64>) {
    let users = lookup.users.iter();
    let tried = users.filter(|user| user.role == "trial" && user.version != version);
    let tried = BTreeSet::from_iter(tried.map(|user| user_key(None, user)));
    for key in &tried {
        if items.iter().all(|item| item.key != *key) {
            items.push(Item::new(key, Action::Keep, None));
        }
    }

    for item in items {
        let own_trial = item
            .current
            .as_ref()
            .and_then(|stored| stored.fields.trial_name());
        let trial = match (running_change(item), own_trial) {
            (Some(number), _) if resumed == Some(number) => continue,
            (Some(number), _) => format!("change {number}"),
            (None, Some(name)) => format!("its {name}"),
            (None, None) if tried.contains(&item.key) => "its trial".to_owned(),
            (None, None) => continue,
        };
        let detail = format!("{trial} must first be promoted or rolled back");
        item.block(Exit::Running, ON_TRIAL, detail);
    }
}

/// Says why the events on which a guard has passed do not suffice, if they do not.
fn partial_check(item: &Item, is_cut_short: bool) -> Option<&'static str> {
    if item.key.kind == TOPICS {
        // A truncated block list would change none of the retained events.
        return Some(
            "the retained events pass, but they lack what the admission has refused or removed",
        );
    }
    is_cut_short.then_some("the comparison ran out of time or memory, which a lower --last avoids")
}

impl Planner<'_> {
    async fn complete_push(
        &self,
        client: &mut Client,
        plan: &mut Plan,
        guard: Option<Guard<'_>>,
        resumed: Option<u64>,
    ) -> Result<()> {
        let Plan { items, units, .. } = plan;
        units.push(self.push_unit(items));
        self.mark_lookup_units(items, units);
        plan.notes = self.review(client, items, units).await?;

        if let Some(guard) = guard {
            let verdicts = &units[0].verdicts;
            let is_cut_short = verdicts
                .iter()
                .any(|verdict| verdict.impact.unknown.has("limit_reached"));
            for item in items.iter_mut() {
                self.apply_guard(item, guard, is_cut_short)?;
            }
        }
        plan.tables = self.compare_tables(client, items, units).await?;

        for item in items.iter_mut().filter(|item| item.blockers.is_empty()) {
            if resumed.is_some() && item.member_of().is_some() {
                item.action = Action::Keep;
                item.merge.version_state = Some(VersionState::OnTrial);
                item.strategy = None;
            } else {
                item.put = Some(Write {
                    body: item.result.body(&item.key.kind),
                    record: LastApplied::default(),
                });
            }
        }
        if resumed.is_some() {
            units[0].existing = resumed;
            units[0].strategy = None;
            plan.notes.clear();
        }
        self.check_writes(client, items).await
    }

    /// Makes all subscriptions and topics the members of one unit.
    fn push_unit(&self, items: &mut [Item]) -> Unit {
        let mut unit = Unit {
            needs_change: true,
            ..Unit::default()
        };
        for item in items {
            unit.topics.extend(source_topic(&item.key, &item.result));
            if item.key.kind != "links" {
                item.role = Some(Role::Member(0));
            }
        }

        for (key, number) in self.state.closing_changes() {
            if source_topic(key, &Fields::default())
                .is_some_and(|topic| unit.topics.contains(&topic))
            {
                unit.closing.insert(number);
            }
        }
        unit
    }

    /// Blocks an item that fails the guard, or on which the guard could not be checked.
    fn apply_guard(&self, item: &mut Item, guard: Guard<'_>, is_cut_short: bool) -> Result<()> {
        let why_unchecked = match &item.impact {
            Some(Impact::Checked(counts)) if counts.events > counts.filtered => {
                if let Err(error) = guard(&item.report) {
                    let verdict = error.downcast::<Verdict>()?;
                    item.block(Exit::Unsafe, "guard_exceeded", verdict.to_string());
                    return Ok(());
                }
                match partial_check(item, is_cut_short) {
                    Some(why) => why.to_owned(),
                    None => return Ok(()),
                }
            }
            Some(Impact::Checked(_)) => "no retained event reaches it".to_owned(),
            Some(Impact::NotChecked { not_checked } | Impact::Unfinished { not_checked }) => {
                not_checked.clone()
            }
            None if item.blockers.is_empty() => "a plan does not backtest links".to_owned(),
            None => return Ok(()),
        };

        let detail = format!("--fail-if could not be checked: {why_unchecked}");
        if self.accepts(&item.key, UNCHECKED) {
            item.warnings.push(Warning {
                code: UNCHECKED.to_owned(),
                detail: format!("{UNCHECKED}, as accepted: {detail}"),
            });
        } else {
            let flag = format!("`--accept {UNCHECKED}:{}`", item.key.full_name());
            item.block(
                Exit::Unsafe,
                UNCHECKED,
                format!("{detail}; to go on, add {flag}, or `--accept {UNCHECKED}` for all users"),
            );
        }
        Ok(())
    }
}
