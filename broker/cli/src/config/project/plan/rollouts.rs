//! Chooses how each unit is rolled out: as a whole change, or as one subscription's deployment.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use serde_json::json;

use super::Planner;
use super::mixed::Mixtures;
use super::units::{self, topic_of};
use super::upstream::{Upstream, destinations};
use crate::client::{Client, Endpoint};
use crate::config::fields::VERSION;
use crate::config::listing::{SUBSCRIPTIONS, TOPICS};
use crate::config::project::item::{Action, Item};
use crate::config::project::report::abridged;
use crate::config::project::strategy::{self, Strategy};
use crate::config::project::unit::{ROUTING_FIELDS, Role, Unit};
use crate::failure::Problem;
use crate::input::stages;

impl Planner<'_> {
    /// Completes the units after the review of their members. Returns notes for the plan.
    pub(super) async fn choose_rollouts(
        &self,
        client: &mut Client,
        items: &mut [Item],
        units: &mut [Unit],
    ) -> Result<Vec<String>> {
        let upstream = Upstream::new(self.all_versions());
        let mut notes = Vec::new();
        self.check_links(items);

        let mut members_by_unit = BTreeMap::<usize, Vec<&mut Item>>::new();
        for item in items.iter_mut() {
            if let Some(index) = item
                .member_of()
                .filter(|index| units[*index].existing.is_none())
            {
                members_by_unit.entry(index).or_default().push(item);
            }
        }

        for (index, mut members) in members_by_unit {
            let unit = &mut units[index];
            let mixtures = Mixtures::read(self, client, &upstream, unit, &members).await?;
            if self.needs_no_change(unit, &members, &upstream, &mixtures) {
                members.iter_mut().for_each(|member| member.role = None);
                continue;
            }

            let strategy = self.common_strategy(client, &mut members).await?;
            for member in &mut members {
                if is_irreversible(member, strategy.is_trial()) {
                    member.role = Some(Role::Follower(index));
                } else if member.strategy.is_some() {
                    member.strategy = Some(strategy.clone());
                }
            }
            mixtures
                .judge(client, unit, &mut members, strategy.is_trial())
                .await?;

            members.retain(|member| member.member_of().is_some());
            if members.len() > 1 && members.iter().any(|member| member.action != Action::Create) {
                let names = abridged(&Vec::from_iter(
                    members.iter().map(|member| member.key.id()),
                ));
                notes.push(format!("One change, rollout {}: {names}", strategy.text));
            }
            unit.strategy = (!members.is_empty()).then_some(strategy);
        }

        for number in units.iter().flat_map(|unit| &unit.replaces) {
            notes.push(format!(
                "Change {number} is rolled back first: the open trial ends."
            ));
        }
        units::join_additions(items, units);
        units::assign_followers(items, units);
        Ok(notes)
    }

    /// Returns whether nothing must agree with the writes of a unit, so that they can run alone.
    fn needs_no_change(
        &self,
        unit: &Unit,
        members: &[&mut Item],
        upstream: &Upstream,
        mixtures: &Mixtures<'_>,
    ) -> bool {
        let [member] = members else {
            return false;
        };
        let Some(current) = member
            .current
            .as_ref()
            .filter(|_| member.action != Action::Delete)
        else {
            return member.key.kind == TOPICS && member.membership.is_none();
        };

        let written = Vec::from_iter(
            ROUTING_FIELDS
                .into_iter()
                .filter(|field| member.merge.writes(field)),
        );
        let is_after_open_change = !unit.closing.is_empty() || !unit.replaces.is_empty();
        if written.is_empty() {
            return true;
        }
        // A deployment would first end the open trial, and so bring back the old version.
        let switches_from_trial = self.options.switches_now && member.merge.ends_trial;
        if switches_from_trial || written != [VERSION] || member.key.kind != SUBSCRIPTIONS {
            return false;
        }
        if current.fields.get("run") == "from_events" {
            return !is_after_open_change && !mixtures.has_old_backlog(&member.key);
        }

        let topic = topic_of(&member.key);
        let is_fed = upstream.of(topic.clone()).len() > 1;
        let leads_on = [&current.fields, &member.result]
            .iter()
            .any(|fields| destinations(fields.get(VERSION)).any(|to| to["topic"].is_string()));
        let mut siblings = topic
            .iter()
            .flat_map(|topic| self.state.subscriptions_of(topic));
        !is_fed
            && !leads_on
            && !siblings.any(|(_, sibling)| sibling.fields.get("unmatched") == true)
    }

    /// Returns the one rollout of all members.
    async fn common_strategy(
        &self,
        client: &mut Client,
        members: &mut [&mut Item],
    ) -> Result<Strategy> {
        let actions = BTreeSet::from_iter(members.iter().map(|member| member.action.word()));
        let has_new_version = members.iter().any(|member| member.merge.writes(VERSION));
        if self.options.switches_now || (actions.len() == 1 && !has_new_version) {
            return Ok(Strategy::switch("switch"));
        }

        let mut requested = Vec::new();
        for member in members
            .iter_mut()
            .filter(|member| !is_irreversible(member, true))
        {
            let resource = self.project.resources.get(&member.key);
            let Some(rollout) = resource.map(|resource| &resource.rollout) else {
                continue;
            };
            let strategy = member
                .strategy
                .clone()
                .unwrap_or_else(|| Strategy::unchecked(rollout));
            let is_known = requested
                .iter()
                .any(|(_, other): &(_, Strategy)| other.options == strategy.options);
            if strategy::asks_for_trial(rollout) && !is_known {
                self.check_options(client, member, &strategy).await?;
                requested.push((member.key.clone(), strategy));
            }
        }
        if let Some(strategy) = Strategy::most_cautious(&requested) {
            return Ok(strategy);
        }

        if members.iter().any(|member| member.merge.writes("run")) {
            return Ok(Strategy::switch("switch, together with `run`"));
        }
        let reversible = members
            .iter()
            .filter(|member| !is_irreversible(member, false));
        let defaults = Vec::from_iter(reversible.filter_map(|member| member.strategy.as_ref()));
        Ok(Strategy::common_default(
            &defaults,
            members.iter().any(|member| may_move_state(member)),
        ))
    }

    /// Blocks a member whose `rollout` the broker would refuse.
    async fn check_options(
        &self,
        client: &mut Client,
        member: &mut Item,
        strategy: &Strategy,
    ) -> Result<()> {
        let body = json!({"plan": true, "requests": [], "rollout": strategy.trial_options()});
        match client.post(Endpoint::of(["v1", "dry-run"]), &body).await {
            Err(error) if error.is::<Problem>() => {
                member.blockers.push(self.refusal(&member.key, &error));
            }
            result => drop(result?),
        }
        Ok(())
    }
}

/// Returns whether no rollback could undo a member's write, which therefore runs after the change.
/// A switch can include those that only start a cursor.
fn is_irreversible(member: &Item, in_trial: bool) -> bool {
    member
        .strategy
        .as_ref()
        .is_some_and(Strategy::takes_over_state)
        || (in_trial && member.starts_cursor())
}

/// Returns whether a subscription that comes or goes may keep state, which no backtest has shown.
fn may_move_state(member: &Item) -> bool {
    let fields = member
        .current
        .as_ref()
        .map_or(&member.result, |current| &current.fields);
    member.action != Action::Change
        && fields.get("run") == "from_events"
        && !stages::listed_in(fields.get(VERSION)).is_empty()
}
