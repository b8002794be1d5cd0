//! Reviews the changes of a plan against the broker's data. A *backtest* runs a changed version on
//! retained events, and its result decides how the version is rolled out.

use std::time::Instant;

use anyhow::Result;
use serde_json::{Value, json};

use super::strategy::{self, Situation};
use crate::client::Client;
use crate::client::response::decode;
use crate::config::change::{PlannedRequest, Verb};
use crate::config::dry_run;
use crate::config::fields::{Fields, VERSION};
use crate::config::key::{Key, in_account};
use crate::config::listing::TOPICS;
use crate::config::project::file::{Resource, Rollout};
use crate::config::project::impact::{Impact, VersionFacts, Vocabulary};
use crate::config::project::item::{Action, Exit, Item};
use crate::config::project::plan::Planner;
use crate::config::project::plan::effects::{
    BUSY_RETRY_INTERVAL, BUSY_WAIT_MAX, DESTINATIONS, LACKS_COMPONENT, add_caveats, planned_put,
    refuse_state_with,
};
use crate::config::project::plan::routing::Routing;
use crate::config::project::plan::together::topic_of_new_reader;
use crate::config::project::plan::upstream::{Upstream, destinations};
use crate::config::project::strategy::{COUPLED, Strategy};
use crate::failure;
use crate::input::values::Subscription;

/// The settings of a topic, beside its admission, that decide which events it accepts.
const ACCEPTANCE: [&str; 4] = ["schema", "schema_mode", "key_required", "max_message_bytes"];

/// Completes the words "together with".
const NEW_READERS: &str = "the change of a downstream subscription or link";

impl Planner<'_> {
    /// Backtests each changed version alone, and chooses its rollout.
    pub(in crate::config::project::plan) async fn review_each(
        &self,
        client: &mut Client,
        items: &mut [Item],
        routing: &Routing,
    ) -> Result<()> {
        let is_destination = |it: &&Item| {
            it.action == Action::Create
                && it.blockers.is_empty()
                && DESTINATIONS.contains(&it.key.kind.as_str())
        };
        let new_destinations = items.iter().filter(is_destination).filter_map(|it| {
            let mut body = self.as_declared(&it.key, self.project.resources.get(&it.key)?);
            // A dead-letter setting may depend on another change, and has no effect on a backtest.
            body.as_object_mut()?.remove("dead_letter");
            Some(PlannedRequest::new(&it.key, Verb::Create(body)))
        });
        let creations = Vec::from_iter(new_destinations);
        let vocabulary = self.vocabulary(items);
        let read_topics = items.iter().filter_map(topic_of_new_reader);
        let upstream_of_new_readers = Upstream::new(self.project.bodies()).of(read_topics);
        let keys = Vec::from_iter(items.iter().map(|item| item.key.clone()));

        for (index, item) in items.iter_mut().enumerate() {
            if !item.blockers.is_empty() {
                continue;
            }
            let Some(current) = item.current.clone() else {
                continue;
            };
            let changes_acceptance =
                item.key.kind == TOPICS && ACCEPTANCE.iter().any(|it| item.merge.writes(it));
            if (item.merge.writes(VERSION) || changes_acceptance)
                && let Some(resource) = self.project.resources.get(&item.key)
                && let Some(target) = item.key.deployable()
            {
                let backtest =
                    self.backtest(client, item, &target, resource, &creations, &vocabulary);
                let facts = backtest.await?;
                if let Some(change) = routing.of_item(index) {
                    let coupled = Self::coupled(item, upstream_of_new_readers.contains(&item.key));
                    let related = routing.met_with(change).find(|other| other.is_written);
                    let related = related.map(|other| &keys[other.item]);
                    choose_rollout(
                        self,
                        item,
                        &resource.rollout,
                        &facts,
                        coupled.as_deref(),
                        related,
                    );

                    let is_alone = routing.connected(change).next().is_none();
                    if is_alone && !facts.stateful && can_redo(item, &current.fields) {
                        item.redo_from = facts.redo_from();
                    }
                }
                add_caveats(client, item, &target, &current.fields).await;
            }
        }
        Ok(())
    }

    /// Names what changes together with an item's version, and rules out a trial of it.
    fn coupled(item: &Item, has_new_readers: bool) -> Option<String> {
        match COUPLED.into_iter().find(|field| item.merge.writes(field)) {
            Some(field) => Some(format!("`{field}`")),
            None => has_new_readers.then(|| NEW_READERS.to_owned()),
        }
    }

    /// Sets the impact of an item. `creations` add the resources that its version may need.
    async fn backtest(
        &self,
        client: &mut Client,
        item: &mut Item,
        target: &Subscription,
        resource: &Resource,
        creations: &[PlannedRequest],
        vocabulary: &Vocabulary,
    ) -> Result<VersionFacts> {
        if self.lacks_component(&item.key, resource) {
            item.impact = Some(Impact::not_checked(LACKS_COMPONENT));
            return Ok(VersionFacts::default());
        }
        let change = planned_put(item, resource);
        let mut request = json!({"topic": target.topic, "last": self.options.backtest_events});
        if !target.is_admission() {
            request["subscription"] = json!(target.name);
        }
        let facts = match start_backtest(client, creations, &change, &request).await? {
            Ok(facts) => facts,
            Err(refusal) => {
                item.blockers.push(self.refusal(&item.key, &refusal));
                return Ok(VersionFacts::default());
            }
        };
        let wait = async |client: &mut Client| {
            Impact::wait_for_backtest(client, target, &facts, vocabulary).await
        };
        item.impact = Some(in_account(client, item.key.account.as_ref(), wait).await?);
        Ok(facts)
    }
}

/// Starts the backtest of `change`, and retries while the node is busy. The inner error is the
/// refusal of `change`.
async fn start_backtest(
    client: &mut Client,
    creations: &[PlannedRequest],
    change: &PlannedRequest,
    request: &Value,
) -> Result<Result<VersionFacts>> {
    let began = Instant::now();
    let mut is_announced = false;
    loop {
        let facts: VersionFacts = match dry_run::impact(client, creations, change, request).await? {
            Ok(response) => decode(&response)?,
            Err(refusal) => return Ok(Err(refusal)),
        };
        let reason = match facts.busy_reason() {
            Some(reason) if began.elapsed() < BUSY_WAIT_MAX => reason,
            _ => return Ok(Ok(facts)),
        };

        if !is_announced {
            failure::note(&format!("waiting to backtest {}: {reason}", change.key()));
            is_announced = true;
        }
        tokio::time::sleep(BUSY_RETRY_INTERVAL).await;
    }
}

/// Returns whether a redo would give earlier events the result of the item's new version. A redo
/// skips the filter, and corrects only the queues of its own account.
fn can_redo(item: &Item, current: &Fields) -> bool {
    let counts = item.impact.as_ref().and_then(Impact::counts);
    let changes_results = counts.is_some_and(|counts| counts.changed > 0);
    let changes_only_version = !COUPLED.iter().any(|field| item.merge.writes(field));

    let new_version = item.result.get(VERSION);
    let trial_version = current.trial_version();
    let mut versions = [current.get(VERSION), new_version]
        .into_iter()
        .chain(&trial_version);
    let is_own_queue = |to: &Value| to["queue"].as_str().is_some_and(|name| !name.contains(':'));
    let are_comparable = versions.all(|version| {
        version["filter"] == new_version["filter"] && destinations(version).all(is_own_queue)
    });

    changes_results && changes_only_version && are_comparable
}

/// Chooses the rollout of a changed version, and blocks one that its guard would roll back.
fn choose_rollout(
    planner: &Planner<'_>,
    item: &mut Item,
    rollout: &Rollout,
    facts: &VersionFacts,
    coupled: Option<&str>,
    related: Option<&Key>,
) {
    if !item.merge.writes(VERSION) || !item.blockers.is_empty() {
        return;
    }
    let counts = item.impact.as_ref().and_then(Impact::counts);
    let situation = Situation {
        facts,
        counts,
        is_paused: item.result.is_paused(),
        is_revert: item.is_revert,
        coupled,
        related,
    };
    let mut strategy = Strategy::choose(rollout, &situation);
    if planner.options.switches_now {
        strategy.make_immediate();
    } else if !facts.is_known {
        "chosen once the broker has the component".clone_into(&mut strategy.text);
    }
    item.notes.extend(strategy.long_wait(&situation));
    if let Some(related) = related
        && strategy.is_trial()
        && !strategy.is_shadow()
    {
        item.notes.push(format!(
            "its trial runs apart from the change of {related}, so events can meet one without the \
             other; to undo both, revert the file"
        ));
    }
    let guard_failure = counts.and_then(|it| strategy::exceeded_guard(rollout, it));
    if let Some(field) = coupled {
        refuse_state_with(item, rollout, field);
    }
    if let Some(detail) = guard_failure.filter(|_| !planner.accepts(&item.key, "guard_exceeded")) {
        item.block(Exit::Unsafe, "guard_exceeded", detail);
    }
    let is_unfinished = matches!(item.impact, Some(Impact::Unfinished { .. }));
    if is_unfinished && !matches!(rollout, Rollout::Switch) {
        let detail = "its backtest has no result: repeat the command, or set `rollout: switch`";
        item.block(Exit::Refused, "backtest_unfinished", detail.to_owned());
    }
    let permissions = strategy::unaccepted(rollout, facts);
    if !permissions.is_empty() {
        let detail = format!(
            "the new version has more permissions than the one in force: allow them with \
             `rollout: {{accept: {}}}`",
            json!(permissions)
        );
        item.block(Exit::Unsafe, "consent_needed", detail);
    }
    item.strategy = Some(strategy);
}
