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
use millrace_model::{Proposal, Query, QueryResponse, Refusal, Timestamp, limit};
use tokio::time::Instant;

use super::pace::Pace;
use super::run::PAUSE_MAX;
use crate::base::lookup::ResolvedSubscription;
use crate::catalog::deployable::DeploymentTarget;
use crate::messaging::plugin_state::StepMemory;
use crate::rollout::judge::guard::GuardDecision;
use crate::{Jobs, ServiceError};

/// The result of migrating one page of the state.
enum PartOutcome {
    /// The page is migrated, and this command stores it.
    Done(Migrate),
    /// The cursor has advanced beyond the step that this node knows.
    Moved,
    /// The plugin failed. The text is `code: detail`.
    Failed(String),
}

impl Jobs<'_> {
    /// Advances a migration by one part, or ends it. If it is blocked, returns the longest pause
    /// before the next attempt. `state` caches the cursor; without it, the cursor is read from the
    /// group.
    pub(super) async fn migrate(
        self,
        resolved: ResolvedSubscription<'_>,
        state: &mut Option<Cursor>,
        pace: &mut Pace,
    ) -> Result<Option<Duration>, ServiceError> {
        let group = resolved.group();
        let cursor = self.cursor_or_read(resolved, state.take()).await?;

        // The cursor's migration must be that of the last deployment. Otherwise the group does not
        // know of it yet, or this node does not know that it has ended.
        let deployment = resolved.subscription.deployments.last();
        let (Some(migration), Some(deployment)) = (&cursor.migration, deployment) else {
            return Ok(Some(PAUSE_MAX));
        };
        if migration.revision != deployment.revision {
            return Ok(Some(PAUSE_MAX));
        }

        let decision = if migration.is_done {
            let keys = migration.size.keys;
            GuardDecision::Promote(format!("the state is migrated: it has {keys} keys"))
        } else if self.context.clock().now().since(deployment.at) > limit::MIGRATION_MS_MAX {
            let reason = "migration_timeout: the plugin has not migrated the state within an hour";
            GuardDecision::RollBack(reason.to_owned())
        } else {
            match self
                .migrate_part(resolved, &cursor, migration, pace)
                .await?
            {
                PartOutcome::Done(part) => {
                    return match self.context.commit(group, Proposal::bare(part)).await? {
                        Ok(cursor) => {
                            *state = Some(cursor);
                            Ok(None)
                        }
                        Err(Refusal::StalePlan(_)) => Ok(Some(PAUSE_MAX)),
                        Err(refusal) => Err(refusal.into()),
                    };
                }
                PartOutcome::Moved => return Ok(Some(PAUSE_MAX)),
                PartOutcome::Failed(reason) => GuardDecision::RollBack(reason),
            }
        };

        let target = DeploymentTarget::new(&resolved.route.topic, Some(resolved.subscription));
        self.rollout()
            .end_deployment(&target, decision, None)
            .await?;
        Ok(None)
    }

    /// Reads the next page of keys, and passes it to the plugin.
    async fn migrate_part(
        self,
        resolved: ResolvedSubscription<'_>,
        cursor: &Cursor,
        migration: &Migration,
        pace: &mut Pace,
    ) -> Result<PartOutcome, ServiceError> {
        let group = resolved.group();
        let subscription = resolved.subscription.id;
        let query = Query::State {
            subscription,
            step: Some(cursor.step),
            of_next: false,
            wanted: StateSelection::Prefix {
                prefix: String::new(),
                after: migration.upto.clone(),
                // The plugin host stops early if a full page takes too long.
                limit: limit::PAGE_ITEMS_MAX,
            },
        };
        let QueryResponse::State(old) = self.context.log().query_stale(group, query).await? else {
            return Ok(PartOutcome::Moved);
        };

        let last_key = old.last().map(|(key, _)| key.clone());
        let part = Migrate {
            subscription,
            step: cursor.step,
            upto: last_key,
            writes: Vec::new(),
        };
        let new_state = self
            .messaging()
            .next_memory(group, subscription, cursor.step, migration);

        let key_count = old.len();
        let began = Instant::now();
        let outcome = self
            .hand_over(resolved, migration.at, old, new_state, part)
            .await;
        pace.record(key_count, began.elapsed(), None);
        outcome
    }

    /// Runs the plugin on these keys. It may migrate only a prefix of them if it writes a lot.
    async fn hand_over(
        self,
        resolved: ResolvedSubscription<'_>,
        at: Timestamp,
        mut old: Vec<Entry>,
        new_state: Arc<StepMemory>,
        mut part: Migrate,
    ) -> Result<PartOutcome, ServiceError> {
        old.retain(|(_, value)| value.is_live_at(at));
        let mut keys: Vec<_> = old.iter().map(|(key, _)| key.clone()).collect();
        let request = MigrateRequest {
            catalog: Arc::clone(resolved.catalog),
            route: Arc::clone(resolved.route),
            subscription: Arc::clone(resolved.subscription),
            old,
            at,
            memory: new_state.lend(),
        };

        let migrated = match self.context.router().migrate(request).await? {
            Ok(migrated) => migrated,
            Err(failure) => {
                let mut reason = format!("{}: {}", failure.code, failure.detail);
                reason.truncate(reason.floor_char_boundary(limit::DEPLOYMENT_REASON_BYTES_MAX));
                return Ok(PartOutcome::Failed(reason));
            }
        };

        if migrated.keys < keys.len() {
            keys.truncate(migrated.keys);
            let last = keys.pop();
            let last = last.ok_or_else(|| ServiceError::bug("no key was migrated"))?;
            part.upto = Some(last);
        }
        part.writes = migrated.writes;
        Ok(PartOutcome::Done(part))
    }
}
