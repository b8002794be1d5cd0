//! Finds where a change cannot give each event one side: at stored intermediate results, and at
//! writes that run apart from it. Between two resources on one path, that is the objection `mixed`.
//! Between siblings it is a warning.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;

use super::Planner;
use super::routing::source_topic;
use super::units::{changes_link, topic_of};
use super::upstream::Upstream;
use crate::client::Client;
use crate::client::response::Cursor;
use crate::config::fields::VERSION;
use crate::config::key::{Key, in_account};
use crate::config::listing::TOPICS;
use crate::config::project::item::{Action, Exit, Item};
use crate::config::project::loss::{self, Backlog};
use crate::config::project::unit::Unit;
use crate::failure;
use crate::input::stages;
use crate::input::values::Subscription;
use crate::messaging::parked;
use crate::output::count;

const MIXED: &str = "mixed";

/// The state of an asynchronous subscription that is in the change, or upstream of it.
struct CursorFacts {
    cursor: Cursor,
    is_paused: bool,
    /// Whether it has events from before the admission that is in force.
    has_old_backlog: bool,
}

/// The paths and cursors of one unit.
pub(super) struct Mixtures<'p> {
    planner: &'p Planner<'p>,
    /// For each topic with members, the topics and subscriptions through which events reach it.
    sources: BTreeMap<Key, BTreeSet<Key>>,
    cursors: BTreeMap<Key, CursorFacts>,
}

impl<'p> Mixtures<'p> {
    pub(super) async fn read(
        planner: &'p Planner<'p>,
        client: &mut Client,
        upstream: &Upstream,
        unit: &Unit,
        members: &[&mut Item],
    ) -> Result<Self> {
        let topics = BTreeSet::from_iter(members.iter().filter_map(|member| topic_of(&member.key)));
        let sources = BTreeMap::from_iter(
            topics
                .into_iter()
                .map(|topic| (topic.clone(), upstream.of([topic]))),
        );

        let mut cursors = BTreeMap::new();
        let member_keys = members.iter().map(|member| &member.key);
        for key in BTreeSet::from_iter(member_keys.chain(sources.values().flatten())) {
            if let Some(stored) = planner.state.live(key)
                && stored.fields.get("run") == "from_events"
                && let Some(name) = key.deployable()
            {
                let is_paused = stored.fields.is_paused();
                let read = async |client: &mut Client| read_cursor(client, &name, is_paused).await;
                cursors.insert(
                    key.clone(),
                    in_account(client, unit.account.as_ref(), read).await?,
                );
            }
        }
        Ok(Self {
            planner,
            sources,
            cursors,
        })
    }

    pub(super) fn has_old_backlog(&self, key: &Key) -> bool {
        self.cursors
            .get(key)
            .is_some_and(|facts| facts.has_old_backlog)
    }

    /// Returns whether the output of `source` can reach the member `reader`.
    fn feeds(&self, source: &Key, reader: &Key) -> bool {
        // An admission gets no events from other topics, and a topic with a cursor has no source.
        let Some(topic) = topic_of(reader).filter(|_| reader.kind != TOPICS) else {
            return false;
        };
        topic == *source
            || self
                .sources
                .get(&topic)
                .is_some_and(|sources| sources.contains(source))
    }

    /// Adds the objections and warnings, and decides which backlogs take the new routing.
    pub(super) async fn judge(
        &self,
        client: &mut Client,
        unit: &mut Unit,
        members: &mut [&mut Item],
        is_trial: bool,
    ) -> Result<()> {
        unit.accepts_mixture = members
            .iter()
            .any(|member| self.planner.accepts(&member.key, MIXED));
        // Only a changed version can alter the form of the events that others read.
        let changed = members.iter().filter(|member| member.merge.writes(VERSION));
        let rewriters = Vec::from_iter(changed.map(|member| member.key.clone()));
        let keys = Vec::from_iter(members.iter().map(|member| member.key.clone()));

        for member in members.iter_mut() {
            let source = rewriters
                .iter()
                .find(|source| self.feeds(source, &member.key));
            if member.member_of().is_none() {
                let reader = keys.iter().find(|reader| self.feeds(&member.key, reader));
                self.judge_follower(member, source.or(reader), keys.len() > 1, is_trial);
            } else if let Some(source) = source.filter(|_| member.merge.writes(VERSION)) {
                warn_of_parked(client, member, source).await?;
            }
        }

        for (key, facts) in &self.cursors {
            let source = rewriters.iter().find(|source| self.feeds(source, key));
            let reader = keys.iter().position(|reader| self.feeds(key, reader));
            let own = keys.iter().position(|member| member == key);
            let Some(index) = own.or(reader) else {
                continue;
            };

            let changed_parts = [source.is_some(), rewriters.contains(key), reader.is_some()];
            let shares_path = changed_parts
                .into_iter()
                .filter(|is_changed| *is_changed)
                .count()
                > 1;
            if shares_path && facts.cursor.timers.is_some() {
                let detail = format!(
                    "the pending timers of {key} hold results of the old routing, which would go \
                     on through the new: first apply readers that handle both forms, and the rest \
                     once these timers have fired"
                );
                self.object(members[index], &detail);
            }

            let only_removes = members.iter().all(|member| member.action == Action::Delete);
            let member = &mut *members[index];
            let hands_over = if own.is_some() && member.action == Action::Delete {
                drops_backlog(client, member, facts, only_removes).await?
            } else {
                let is_entangled = shares_path
                    || facts.has_old_backlog
                    || (own.is_some() && keys.len() > 1 && changes_filter(member));
                self.hands_over(member, key, facts, is_entangled)
            };
            unit.hand_over.extend(hands_over.then(|| key.clone()));
        }
        Ok(())
    }

    /// Judges a write that runs after the change, because it cannot be undone.
    fn judge_follower(
        &self,
        item: &mut Item,
        on_path: Option<&Key>,
        has_others: bool,
        is_trial: bool,
    ) {
        const APART: &str =
            "its `run`, `state` or `adopt_timers` cannot be undone, so it changes after";
        const STEPS: &str =
            "first apply that setting without a change of the results, and then the rest";

        if item.action == Action::Create {
            item.notes
                .push("its `start` is a replay, which begins at the promotion".to_owned());
        } else if let Some(other) = on_path {
            self.object(
                item,
                &format!("{APART} {other}, which is on the same path: {STEPS}"),
            );
        } else if is_trial && changes_filter(item) {
            self.object(
                item,
                &format!("{APART} the trial, with which it may exchange events: {STEPS}"),
            );
        } else if self.has_old_backlog(&item.key) {
            let detail = "its backlog has not passed the admission in force: let it catch up, and \
                          then apply this";
            self.object(item, detail);
        } else if has_others {
            item.notes.push(format!("{MIXED}: {APART} the others"));
        }
    }

    /// Decides whether the backlog of a cursor takes the new routing. That is the purpose of a fix
    /// for one that is paused or stopped. Any other finishes its backlog on the old side.
    fn hands_over(
        &self,
        item: &mut Item,
        key: &Key,
        facts: &CursorFacts,
        is_entangled: bool,
    ) -> bool {
        if !facts.is_held() {
            return false;
        }
        let backlog = format!(
            "the backlog of {key} ({})",
            count(facts.cursor.lag, "event")
        );

        if !is_entangled || self.planner.accepts(&item.key, MIXED) {
            item.notes.push(format!(
                "{MIXED}: {backlog} gets the new routing from there on"
            ));
            return true;
        }
        if facts.is_stopped() {
            let detail = format!(
                "{backlog} is stopped, and the new routing may not fit it: first apply only the \
                 fix of that subscription, and the rest once it has caught up"
            );
            self.object(item, &detail);
        } else {
            item.notes.push(format!(
                "{backlog} keeps the old routing, and the next change here waits for it; \
                 `--accept mixed` gives it the new one"
            ));
        }
        false
    }

    fn object(&self, item: &mut Item, detail: &str) {
        self.planner.object_to_mixture(item, detail);
    }
}

impl Planner<'_> {
    fn object_to_mixture(&self, item: &mut Item, detail: &str) {
        if self.accepts(&item.key, MIXED) {
            item.notes.push(format!("{MIXED}, as accepted: {detail}"));
        } else {
            item.block(
                Exit::Unsafe,
                MIXED,
                format!("{detail}; or add `--accept {MIXED}`"),
            );
        }
    }

    /// Objects if an outbound link changes together with its topic's admission. A link is no
    /// member.
    pub(super) fn check_links(&self, items: &mut [Item]) {
        let mut had_stages = BTreeMap::new();
        for item in items
            .iter()
            .filter(|item| item.key.kind == TOPICS && item.merge.writes(VERSION))
        {
            let old = item
                .current
                .as_ref()
                .map(|current| current.fields.get(VERSION));
            had_stages.insert(
                item.key.clone(),
                old.is_some_and(|old| !stages::listed_in(old).is_empty()),
            );
        }

        for item in items.iter_mut().filter(|item| item.key.kind == "links") {
            let topic = item
                .current
                .as_ref()
                .and_then(|current| source_topic(&item.key, &current.fields));
            let Some((topic, had_stages)) =
                topic.and_then(|topic| had_stages.get_key_value(&topic))
            else {
                continue;
            };
            let steps = match item.action {
                Action::Delete if *had_stages => {
                    "first delete the link, and then change the admission"
                }
                _ if changes_link(item) => {
                    "first apply the one that removes more, and then the other"
                }
                _ => continue,
            };
            let detail =
                format!("a link cannot switch together with the admission of {topic}: {steps}");
            self.object_to_mixture(item, &detail);
        }
    }
}

impl CursorFacts {
    fn is_stopped(&self) -> bool {
        self.cursor
            .obstacle
            .as_ref()
            .is_some_and(|obstacle| obstacle.plugin.is_some())
    }

    /// Returns whether the subscription has a backlog, and is paused or stopped.
    fn is_held(&self) -> bool {
        self.cursor.lag > 0 && (self.is_paused || self.is_stopped())
    }
}

async fn read_cursor(
    client: &mut Client,
    name: &Subscription,
    is_paused: bool,
) -> Result<CursorFacts> {
    let cursor: Cursor = client.get_as(name.endpoint("cursor")).await?;
    let admission = Subscription::admission(name.topic.clone());

    let has_old_backlog = cursor.lag > 0
        && match client
            .get(admission.endpoint("deployments").then("latest"))
            .await
        {
            Err(error) if failure::has_code(&error, "deployment_not_found") => false,
            latest => latest?["from_sequence"]
                .as_u64()
                .is_some_and(|first| cursor.next < first),
        };
    Ok(CursorFacts {
        cursor,
        is_paused,
        has_old_backlog,
    })
}

/// Decides whether a removed cursor drops its backlog, which then needs consent. Otherwise it
/// finishes the backlog before it is deleted.
async fn drops_backlog(
    client: &mut Client,
    item: &mut Item,
    facts: &CursorFacts,
    only_removes: bool,
) -> Result<bool> {
    let is_abandoned = facts.is_held() || (only_removes && facts.cursor.obstacle.is_some());
    if is_abandoned && let Some(current) = &item.current {
        item.loss = loss::find(
            client,
            &item.key,
            &current.fields,
            loss::DELETION,
            Backlog::Lost,
        )
        .await?;
        item.notes.push(format!(
            "{MIXED}: it drops its backlog, which no other subscription takes over"
        ));
    }
    Ok(is_abandoned)
}

async fn warn_of_parked(client: &mut Client, item: &mut Item, source: &Key) -> Result<()> {
    let Some(name) = item.key.deployable() else {
        return Ok(());
    };
    let read = async |client: &mut Client| parked::count(client, &name).await;
    let events = match in_account(client, item.key.account.as_ref(), read).await {
        Ok(0) => return Ok(()),
        Ok(number) => format!("its {}", count(number, "parked event")),
        Err(error) if failure::has_code(&error, "forbidden") => "any parked events".to_owned(),
        Err(error) => return Err(error),
    };
    item.notes.push(format!(
        "{MIXED}: a later redrive gives {events} the new version, after the old one of {source}"
    ));
    Ok(())
}

fn changes_filter(item: &Item) -> bool {
    let old = item
        .current
        .as_ref()
        .map(|current| &current.fields.get(VERSION)["filter"]);
    old != Some(&item.result.get(VERSION)["filter"])
}
