//! Asks the broker for its verdict on each unit, and puts that into the plan.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use anyhow::{Context as _, Result};
use serde_json::{Value, json};

use super::Planner;
use super::effects::{
    BUSY_RETRY_INTERVAL, BUSY_WAIT_MAX, DESTINATIONS, LACKS_COMPONENT, add_caveats, planned_body,
    refuse_state_with,
};
use super::upstream::destinations;
use super::{earlier, units};
use crate::client::Client;
use crate::client::response::decode;
use crate::config::change::{PlannedRequest, Verb};
use crate::config::dry_run::{self, Rollbacks};
use crate::config::fields::VERSION;
use crate::config::key::Key;
use crate::config::listing::{SUBSCRIPTIONS, TOPICS};
use crate::config::project::file::Rollout;
use crate::config::project::impact::{Impact, Vocabulary};
use crate::config::project::item::{Action, Exit, Item};
use crate::config::project::report::abridged;
use crate::config::project::strategy::Strategy;
use crate::config::project::unit::{self, Role, Unit};
use crate::config::project::upload::Content;
use crate::config::project::verdict::Verdict;
use crate::config::rounds::Refusals;
use crate::failure::{self, Problem};

impl Planner<'_> {
    /// Completes the units and their members. Returns notes for the plan.
    pub(super) async fn review(
        &self,
        client: &mut Client,
        items: &mut [Item],
        units: &mut [Unit],
    ) -> Result<Vec<String>> {
        let vocabulary = self.vocabulary(items);
        self.check_links(items);

        let mut members_by_unit = BTreeMap::<usize, Vec<usize>>::new();
        for (index, item) in items.iter_mut().enumerate() {
            self.take_file_options(item);
            // The verdict of an earlier apply is gone. A redo leaves alone what it cannot correct.
            item.offers_redo = item.merge.is_on_trial() && item.key.kind == SUBSCRIPTIONS;
            if let Some(unit) = item.member_of()
                && units[unit].existing.is_none()
            {
                members_by_unit.entry(unit).or_default().push(index);
            }
        }

        let mut notes = Vec::new();
        for (index, mut members) in members_by_unit {
            let unit = &mut units[index];
            self.review_unit(client, unit, items, &members, &vocabulary)
                .await?;

            // The review may have taken members out of the change, or all of them.
            members.retain(|member| items[*member].member_of().is_some());
            if members.is_empty() {
                unit.strategy = None;
            }

            let only_adds = members
                .iter()
                .all(|member| items[*member].action == Action::Create);
            if let Some(strategy) = &unit.strategy
                && members.len() > 1
                && !only_adds
            {
                let names = Vec::from_iter(members.iter().map(|member| items[*member].key.id()));
                notes.push(format!(
                    "One change, rollout {}: {}",
                    strategy.text,
                    abridged(&names)
                ));
            }
        }

        for number in units.iter().flat_map(|unit| &unit.replaces) {
            notes.push(format!(
                "Change {number} is rolled back first: the open trial ends."
            ));
        }
        units::join_additions(items, units);
        units::assign_dependents(items, units);
        Ok(notes)
    }

    /// Gives a changed version a switch with the file's other options, unless a verdict follows.
    fn take_file_options(&self, item: &mut Item) {
        let Some(resource) = self.project.resources.get(&item.key) else {
            return;
        };
        if item.current.is_none() || !item.merge.writes(VERSION) || !item.blockers.is_empty() {
            return;
        }

        let mut strategy = Strategy::switch("switch");
        if item.merge.writes("run") {
            refuse_state_with(item, &resource.rollout, "`run`");
            strategy.text += ", together with `run`";
            strategy.options = None;
        } else if let Rollout::Options(options) = &resource.rollout {
            strategy.options = Some(options.clone());
            strategy.make_immediate();
        }
        item.strategy = Some(strategy);
    }

    async fn review_unit(
        &self,
        client: &mut Client,
        unit: &mut Unit,
        items: &mut [Item],
        members: &[usize],
        vocabulary: &Vocabulary,
    ) -> Result<()> {
        if let [only] = members
            && !alters_routing(&items[*only])
        {
            items[*only].role = None;
            return Ok(());
        }

        // No event can have reached new topics.
        unit.strategy = Some(Strategy::switch("switch"));
        if unit
            .topics
            .iter()
            .all(|topic| self.state.live(topic).is_none())
        {
            return Ok(());
        }

        let missing = members.iter().find_map(|member| {
            let key = &items[*member].key;
            self.missing_upload(key, self.project.resources.get(key)?)
        });
        if let Some(missing) = missing {
            let (why, rollout) = describe_missing(missing);
            leave_unchecked(unit, items, members, why, rollout);
            return Ok(());
        }
        let Some(verdict) = self.ask(client, unit, items, members).await? else {
            leave_unchecked(
                unit,
                items,
                members,
                "another part of its change is blocked",
                "not chosen yet",
            );
            return Ok(());
        };

        unit.accepts_mixture = members
            .iter()
            .any(|member| self.accepts(&items[*member].key, "mixed"));
        adopt(verdict, unit, items, members, vocabulary);
        for member in members {
            let item = &mut items[*member];
            if let Some((current, target)) = item.current.clone().zip(item.key.deployable())
                && (item.merge.writes(VERSION) || item.merge.writes("schema"))
            {
                add_caveats(client, item, &target, &current.fields).await;
            }
        }
        Ok(())
    }

    /// Returns the verdict, or `None` if a member is or becomes blocked.
    async fn ask(
        &self,
        client: &mut Client,
        unit: &Unit,
        items: &mut [Item],
        members: &[usize],
    ) -> Result<Option<Verdict>> {
        if members
            .iter()
            .any(|member| !items[*member].blockers.is_empty())
        {
            return Ok(None);
        }

        // New destinations nearly always suffice. Otherwise, the members need some other write.
        let request = self.review_request(unit, items, members);
        let rollbacks =
            earlier::replaced_with_additions(members.iter().map(|index| &items[*index]));
        let mut refusals = Vec::new();
        for with_all_writes in [false, true] {
            let (owners, changes) = self.puts(unit, items, members, with_all_writes);
            match send(client, unit, &rollbacks, &changes, &request).await {
                Ok(Ok(verdict)) => {
                    for (index, member) in members.iter().enumerate() {
                        items[*member].report = verdict["members"][index]["report"].clone();
                    }
                    return decode(&verdict).map(Some);
                }
                Ok(Err(refused)) => {
                    refusals = refused
                        .into_iter()
                        .map(|(index, error)| (owners[index], error))
                        .collect();
                }
                Err(mut error) => {
                    let Some(index) = take_member_index(&mut error) else {
                        return Err(error).with_context(|| {
                            format!("cannot check the change of {}", items[members[0]].key)
                        });
                    };
                    refusals = vec![(members[index], error)];
                    break;
                }
            }
        }

        for (owner, error) in refusals {
            let blocker = self.refusal(&items[owner].key, &error);
            items[owner].blockers.push(blocker);
        }
        Ok(None)
    }

    fn review_request(&self, unit: &Unit, items: &[Item], members: &[usize]) -> Value {
        let members = Vec::from_iter(members.iter().map(|member| &items[*member]));
        let may_have_trial = members
            .iter()
            .any(|item| item.action != members[0].action || item.strategy.is_some());

        let describe = |item: &&Item| {
            let mut member = unit::names(&item.key);
            match self
                .project
                .resources
                .get(&item.key)
                .map(|resource| &resource.rollout)
            {
                None => member["removed"] = json!(true),
                Some(Rollout::Switch) => member["switch"] = json!(true),
                Some(Rollout::Options(options)) if may_have_trial => {
                    member["rollout"] = json!(options);
                }
                // An invalid option that has no effect does not stop an apply.
                Some(rollout) => {
                    member["rollout"] = json!({"accept": Vec::from_iter(rollout.accepted())});
                }
            }
            member
        };
        json!({
            "members": Value::from_iter(members.iter().map(describe)),
            "project": self.project.recorded_name(),
            "last": self.options.backtest_events,
            "now": self.options.switches_now || unit.replaces_secret,
            "accept": self.options.accepted,
        })
    }

    /// Returns the requests that write the new side, each with the index of its item.
    fn puts(
        &self,
        unit: &Unit,
        items: &[Item],
        members: &[usize],
        with_all_writes: bool,
    ) -> (Vec<usize>, Vec<PlannedRequest>) {
        let versions = members
            .iter()
            .map(|member| items[*member].result.get(VERSION));
        let queues = BTreeSet::from_iter(
            versions
                .flat_map(destinations)
                .filter_map(|to| to["queue"].as_str()?.rsplit(':').next()),
        );

        let mut puts = Vec::new();
        for (index, item) in items.iter().enumerate() {
            let key = &item.key;
            let is_destination =
                DESTINATIONS.contains(&key.kind.as_str()) && queues.contains(key.name.as_str());
            // The request is made in the unit's account, from where the client's own has no name.
            let is_reachable = key.account.is_some() || unit.account.is_none();
            let is_needed = (with_all_writes || is_destination || alters_arrival(item))
                && is_reachable
                && item.action != Action::Keep
                && item.blockers.is_empty();

            if (is_needed || members.binary_search(&index).is_ok())
                && let Some(resource) = self.project.resources.get(key)
                && !self.lacks_component(key, resource)
            {
                let mut body = planned_body(item, resource);
                self.state.fill_pins(key, &mut body);
                if self.is_reviewed_without_push(item)
                    && let Value::Object(settings) = &mut body
                {
                    settings.remove("push");
                }
                puts.push((index, PlannedRequest::new(key, Verb::Change(body))));
            }
        }
        puts.into_iter().unzip()
    }
}

/// Returns false for a topic that comes or goes alone, and for the mere end of a trial.
fn alters_routing(item: &Item) -> bool {
    if item.current.is_none() || item.action == Action::Delete {
        return item.key.kind != TOPICS || item.membership.is_some();
    }
    item.writes_routing()
}

/// Returns whether an item may change when or where the messages of a queue arrive. The broker has
/// to see that also behind other topics.
fn alters_arrival(item: &Item) -> bool {
    item.key.kind == "queues" && (item.merge.writes("delay_seconds") || item.merge.writes("push"))
}

/// Makes the queues that change with a rule wait for it, so that the old rule does not meet their
/// new settings while the change waits for another one.
fn postpone_queues(verdict: &Verdict, unit: &Unit, items: &mut [Item], members: &[usize]) {
    for coupled in &verdict.queues {
        let key = Key::parse(unit.account.as_deref(), "queues", &coupled.queue);
        let feeder = items[members[coupled.member]].key.clone();
        // The writes of other queues can depend on `dead_letter_sources`.
        if let Some(queue) = items.iter_mut().find(|item| item.key == key)
            && !queue.merge.writes("dead_letter_sources")
        {
            queue.follows.get_or_insert(feeder);
        }
    }
}

/// Sends a review, and retries while the node is busy.
async fn send(
    client: &mut Client,
    unit: &Unit,
    rollbacks: &Rollbacks,
    changes: &[PlannedRequest],
    request: &Value,
) -> Result<Result<Value, Refusals>> {
    let began = Instant::now();
    let mut is_announced = false;
    loop {
        let result =
            dry_run::review(client, unit.account.as_ref(), rollbacks, changes, request).await;
        let problem = result
            .as_ref()
            .err()
            .and_then(|error| error.downcast_ref::<Problem>());
        let Some(busy) = problem.filter(|problem| {
            matches!(problem.status, 429 | 503) && began.elapsed() < BUSY_WAIT_MAX
        }) else {
            return result;
        };

        if !std::mem::replace(&mut is_announced, true) {
            failure::note(&format!("waiting to backtest: {}", busy.detail));
        }
        tokio::time::sleep(BUSY_RETRY_INTERVAL).await;
    }
}

/// If an error points into a member of the review, returns that, and makes it point into the file.
fn take_member_index(error: &mut anyhow::Error) -> Option<usize> {
    let problem = error.downcast_mut::<Problem>()?;
    let pointer = problem
        .pointer
        .as_ref()
        .or_else(|| problem.errors.first()?.pointer.as_ref())?;
    let (index, rest) = pointer.strip_prefix("/review/members/")?.split_once('/')?;

    let index = index.parse().ok()?;
    problem.pointer = Some(format!("/{rest}"));
    Some(index)
}

/// Returns why the impact is not checked, and the text in place of the rollout.
fn describe_missing(missing: &Content) -> (&'static str, &'static str) {
    match missing {
        Content::Component(_) => (LACKS_COMPONENT, "chosen once the broker has the component"),
        Content::Lookup(lookup) if lookup.is_secret => (
            "the broker lacks the secret lookup, which only `millrace apply` stores",
            "chosen once the broker has the lookup",
        ),
        Content::Lookup(_) => (
            "the broker lacks the table; `millrace plan --upload` stores it",
            "chosen once the broker has the lookup",
        ),
    }
}

/// Notes in a unit and its members `why` there is no verdict, with `rollout` in place of its text.
fn leave_unchecked(
    unit: &mut Unit,
    items: &mut [Item],
    members: &[usize],
    why: &str,
    rollout: &str,
) {
    unit.strategy = Some(Strategy::switch(rollout));
    for member in members {
        let item = &mut items[*member];
        if !item.blockers.is_empty() {
            item.strategy = None;
            item.impact = None;
            continue;
        }

        item.impact = Some(Impact::not_checked(why));
        if let Some(strategy) = &mut item.strategy {
            rollout.clone_into(&mut strategy.text);
        }
    }
}

/// Copies a verdict into a unit and its members.
fn adopt(
    mut verdict: Verdict,
    unit: &mut Unit,
    items: &mut [Item],
    members: &[usize],
    vocabulary: &Vocabulary,
) {
    if unit.replaces_secret {
        verdict.note_new_secret();
    }
    if unit.needs_change && std::mem::take(&mut verdict.self_contained) {
        verdict.members[0].rollout = None;
    }

    let cursors = verdict.hand_over.iter();
    unit.hand_over = cursors
        .map(|name| Key::new(unit.account.as_deref(), SUBSCRIPTIONS, name))
        .collect();
    unit.strategy = Some(verdict.rollout.clone());

    for (member, own) in members.iter().zip(std::mem::take(&mut verdict.members)) {
        let item = &mut items[*member];
        verdict.resources.push(item.key.id());
        item.offers_redo = verdict.redo && !own.apart;
        item.drops_backlog = item.action == Action::Delete && unit.hand_over.contains(&item.key);
        if item.key.kind != TOPICS || item.action == Action::Change {
            item.impact = Some(Impact::of_member(
                &item.key,
                own.report,
                &verdict.impact,
                vocabulary,
            ));
        }

        if verdict.self_contained {
            item.role = None;
        } else if own.apart {
            item.role = item.member_of().map(Role::Dependent);
        } else if item.strategy.is_some() {
            item.strategy.clone_from(&unit.strategy);
        }
        item.strategy = own.rollout.or(item.strategy.take());
    }

    postpone_queues(&verdict, unit, items, members);

    let is_trial = verdict.rollout.is_trial();
    for objection in &verdict.objections {
        let item = &mut items[members[objection.member]];
        let has_file = item.record.has_project() || item.action == Action::Delete;
        item.block(
            Exit::Unsafe,
            &objection.code,
            objection.with_advice(has_file, is_trial),
        );
    }
    for warning in &verdict.warnings {
        items[members[warning.member]]
            .warnings
            .push(warning.to_warning(is_trial));
    }
    unit.verdicts.push(verdict);
}
