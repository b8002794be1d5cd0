//! State migration: a subscription's next plugin builds its state from that of the current one.
//!
//! The topic's leader passes the keys to the plugin page by page, and the group stores the new
//! state beside the old one. Then the next plugin takes over. If it fails, it is rolled back, and
//! the current plugin continues unaffected.

use std::sync::Arc;
use std::time::Duration;

use millrace_model::jobs::cursor::Cursor;
use millrace_model::log::command::Migrate;
use millrace_model::messaging::state::{Entry, Migration, StateSelection};
use millrace_model::router::MigrateRequest;
use millrace_model::{Answer, Proposal, Query, Refusal, Timestamp, limit};
use tokio::time::Instant;

use super::pace::Pace;
use super::run::{PAUSE_MAX, Place};
use crate::catalog::deployable::Deployable;
use crate::messaging::plugin_state::StepMemory;
use crate::rollout::deployments::GuardDecision;
use crate::{Jobs, ServiceError};

/// The result of one part of the state.
enum Part {
    /// The keys of the part are migrated.
    Done(Migrate),
    /// The subscription is further than this node knows.
    Moved,
    /// The plugin failed: a code, and a sentence.
    Failed(String),
}

impl Jobs<'_> {
    /// Advances a migration by one part, or ends it. If it is blocked, returns the longest pause
    /// before the next try. `known` is where the subscription is, unless the group has to be asked.
    pub(super) async fn migrate(
        self,
        place: Place<'_>,
        known: &mut Option<Cursor>,
        pace: &mut Pace,
    ) -> Result<Option<Duration>, ServiceError> {
        let (_, route, subscription) = place;
        let group = route.topic.group;
        let cursor = match known.take() {
            Some(cursor) => cursor,
            None => self.messaging().cursor_of(group, subscription.id).await??.0,
        };
        let began = subscription.deployments.last();
        let own = |it: &&Migration| began.is_some_and(|began| began.revision == it.revision);
        let (Some(migration), Some(began)) = (cursor.migration.as_ref().filter(own), began) else {
            // The group does not know of the migration yet, or this node does not know it ended.
            return Ok(Some(PAUSE_MAX));
        };
        let sentence = if migration.is_done {
            let keys = migration.size.keys;
            GuardDecision::Promote(format!("the state is migrated: it has {keys} keys"))
        } else if self.context.clock().now().since(began.at) > limit::MIGRATION_MS_MAX {
            let why = "migration_timeout: the plugin has not migrated the state within an hour";
            GuardDecision::RollBack(why.to_owned())
        } else {
            match self.migrate_part(place, &cursor, migration, pace).await? {
                Part::Done(part) => {
                    return match self.context.commit(group, Proposal::bare(part)).await? {
                        Ok(cursor) => {
                            *known = Some(cursor);
                            Ok(None)
                        }
                        Err(Refusal::StalePlan(_)) => Ok(Some(PAUSE_MAX)),
                        Err(refusal) => Err(refusal.into()),
                    };
                }
                Part::Moved => return Ok(Some(PAUSE_MAX)),
                Part::Failed(why) => GuardDecision::RollBack(why),
            }
        };
        let open = Deployable::new(&route.topic, Some(subscription));
        self.rollout().end_deployment(&open, sentence, None).await?;
        Ok(None)
    }

    /// Reads the next keys, and hands them over.
    async fn migrate_part(
        self,
        place: Place<'_>,
        cursor: &Cursor,
        migration: &Migration,
        pace: &mut Pace,
    ) -> Result<Part, ServiceError> {
        let (_, route, subscription) = place;
        let group = route.topic.group;
        let question = Query::State {
            subscription: subscription.id,
            step: Some(cursor.step),
            of_next: false,
            wanted: StateSelection::Prefix {
                prefix: String::new(),
                after: migration.upto.clone(),
                // The plugin host ends the step in time.
                limit: limit::PAGE_ITEMS_MAX,
            },
        };
        let Answer::State(old) = self.context.log().look(group, question).await? else {
            return Ok(Part::Moved);
        };
        let last = old.last().map(|(key, _)| key.clone());
        let part = Migrate {
            subscription: subscription.id,
            step: cursor.step,
            upto: last,
            writes: Vec::new(),
        };
        let made = self
            .messaging()
            .next_memory((group, subscription.id), (cursor.step, migration));
        let (keys, began) = (old.len(), Instant::now());
        let part = self.hand_over(place, migration.at, (old, made), part).await;
        pace.record(keys, began.elapsed(), None);
        part
    }

    /// Has the plugin migrate these keys, or only the first of them if it writes a lot.
    async fn hand_over(
        self,
        (catalog, route, subscription): Place<'_>,
        at: Timestamp,
        (mut old, made): (Vec<Entry>, Arc<StepMemory>),
        mut part: Migrate,
    ) -> Result<Part, ServiceError> {
        old.retain(|(_, value)| value.is_there(at));
        let mut keys: Vec<_> = old.iter().map(|(key, _)| key.clone()).collect();
        let request = MigrateRequest {
            catalog: Arc::clone(catalog),
            route: Arc::clone(route),
            subscription: Arc::clone(subscription),
            old,
            at,
            memory: made.lend(),
        };
        let migrated = match self.context.router().migrate(request).await? {
            Ok(migrated) => migrated,
            Err(why) => {
                let mut why = format!("{}: {}", why.code, why.detail);
                why.truncate(why.floor_char_boundary(limit::DEPLOYMENT_REASON_BYTES_MAX));
                return Ok(Part::Failed(why));
            }
        };
        if migrated.keys < keys.len() {
            keys.truncate(migrated.keys);
            let last = keys.pop();
            let last = last.ok_or_else(|| ServiceError::bug("no key was migrated"))?;
            part.upto = Some(last);
        }
        part.writes = migrated.writes;
        Ok(Part::Done(part))
    }
}
