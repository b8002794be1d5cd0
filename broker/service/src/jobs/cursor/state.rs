//! Reads and edits the state of a stateful plugin.

use std::slice;
use std::sync::Arc;

use millrace_model::catalog::{Catalog, Subscription, TopicRoute};
use millrace_model::jobs::cursor::Cursor;
use millrace_model::log::command::{SetState, StageState};
use millrace_model::messaging::state::{Entry, ImportPart, Size, StateSelection, Write};
use millrace_model::messaging::timer::{self, Timer, TimerPage, TimerSelection};
use millrace_model::rollout::version::Versions;
use millrace_model::{Feature, Query, Timestamp, limit};

use crate::auth::access::{Action, Resource};
use crate::base::feature::check_feature;
use crate::base::lookup;
use crate::messaging::plugin_state::timers::NEXT_TIMER;
use crate::messaging::plugin_state::{check_not_migrating, has_timers};
use crate::{CursorStatus, Jobs, MemoryReservation, Principal, ServiceError, SubscriptionName};

/// The size of values at which a page ends.
const PAGE_BYTES: usize = 3 * 1024 * 1024;

/// A page of a plugin's state or timers.
#[derive(Debug)]
pub struct StatePage {
    /// Keys with their values, in order.
    pub entries: Vec<Entry>,
    /// For each timer among them, the digests of the versions that have set it.
    pub set_by: Vec<Vec<String>>,
    /// The key after which to continue, if there may be more.
    pub next: Option<String>,
    /// The size of the whole state.
    pub size: Size,
    /// The summary of the timers.
    pub timers: TimerPage,
    /// The size of `entries`, in bytes.
    pub bytes: usize,
    /// The memory reserved for the response.
    pub charge: MemoryReservation,
}

/// A change of a plugin's state by a request.
#[derive(Clone, Debug)]
pub struct StateChange {
    /// Whether all other values and timers are deleted.
    pub clears: bool,
    /// The values, each with its index in the request.
    pub items: Vec<(usize, Write)>,
    /// The timers to set, each with its index in the request and its [`StatePage::set_by`].
    pub timers: Vec<(usize, Timer, Vec<String>)>,
    /// The keys of the timers to cancel first.
    pub cancelled: Vec<String>,
    /// Whether the change is only checked.
    pub is_dry: bool,
    /// Set if the change is a part of an import.
    pub import: Option<ImportPart>,
}

/// The state after a change, or the current one after a dry run.
#[derive(Debug)]
pub struct StateChanged {
    /// The size of its values.
    pub size: Size,
    /// Only for a dry run: whether the plugin uses timers, or an earlier version has set any.
    pub uses_timers: bool,
}

impl StateChange {
    /// Checks the limits of the request, which do not depend on the subscription.
    fn check(&self, now: Timestamp) -> Result<(), ServiceError> {
        let items_max = limit::PAGE_ITEMS_MAX.into();
        ServiceError::check_range("/cancel_timers", self.cancelled.len() as u64, 0, items_max)?;
        if self.import.is_some() && (self.is_dry || !self.cancelled.is_empty()) {
            let detail = "a part of an import has no dry run, and cancels no timers";
            return Err(ServiceError::problem(
                "/import",
                "conflicting_settings",
                detail,
            ));
        }
        let count = self.items.len() + self.timers.len();
        ServiceError::check_range("/items", count as u64, 0, items_max)?;

        let latest = now.plus_ms(limit::DURATION_SECONDS_MAX * 1_000);
        for (index, timer, _) in &self.timers {
            if timer.id.due > latest {
                let pointer = format!("/items/{index}/due_at");
                let detail = "a timer must be due within 100 years";
                return Err(ServiceError::problem(&pointer, "out_of_range", detail));
            }
        }

        let key_max = limit::STATE_KEY_BYTES_MAX as u64;
        let value_max = limit::STATE_VALUE_BYTES_MAX as u64;
        for (index, Write { key, value }) in &self.items {
            let pointer = format!("/items/{index}/key");
            ServiceError::check_range(&pointer, key.len() as u64, 1, key_max)?;

            let pointer = format!("/items/{index}/value");
            let bytes = value.as_ref().map_or(0, |value| value.bytes.len());
            ServiceError::check_range(&pointer, bytes as u64, 0, value_max)?;
        }
        Ok(())
    }
}

/// Converts imported timers to writes, with the numbers of the versions that set them.
fn timer_writes(
    versions: &Versions,
    timers: Vec<(usize, Timer, Vec<String>)>,
) -> Result<Vec<Write>, ServiceError> {
    let versions_max = (limit::OTHER_VERSIONS_KEPT_MAX + limit::DEPLOYMENTS_KEPT_MAX) as u64;
    let mut writes = Vec::new();
    for (index, timer, digests) in timers {
        let pointer = format!("/items/{index}/set_by");
        ServiceError::check_range(&pointer, digests.len() as u64, 0, versions_max)?;

        let Some(origins) = versions.imported_setters(&digests) else {
            let detail = "the timer is from a version with other stages, so its window could skip \
                          a redaction: deploy that version first, or import with `--adopt-timers`";
            return Err(ServiceError::problem(
                &pointer,
                "conflicting_settings",
                detail,
            ));
        };
        writes.push(timer.set_by(&origins).into_write());
    }
    Ok(writes)
}

/// Returns the digests of the versions that have set a stored timer.
fn origin_digests(route: &TopicRoute, subscription: &Subscription, timer: &Entry) -> Vec<String> {
    let event = Timer::from_entry(timer.clone()).event(&route.topic.name, &subscription.name);
    let origins = subscription.versions.origin_versions(&event).into_iter();
    origins
        .filter_map(|version| subscription.versions.get(version)?.digest())
        .collect()
}

impl Jobs<'_> {
    /// Reads a page of the state of a subscription's plugin.
    ///
    /// # Errors
    /// As [`Self::cursor`], and `overloaded`.
    pub async fn state(
        self,
        principal: Principal,
        names: SubscriptionName<'_>,
        wanted: StateSelection,
    ) -> Result<StatePage, ServiceError> {
        self.state_page(principal, names, wanted, false).await
    }

    /// As [`Self::state`], for the pending timers. An entry expires when its timer is due.
    ///
    /// # Errors
    /// As [`Self::state`].
    pub async fn timers(
        self,
        principal: Principal,
        names: SubscriptionName<'_>,
        wanted: StateSelection,
    ) -> Result<StatePage, ServiceError> {
        self.state_page(principal, names, wanted, true).await
    }

    /// Returns the next timer of a subscription, and how many are pending and overdue.
    ///
    /// # Errors
    /// As [`Self::cursor`].
    pub async fn timer_summary(
        self,
        principal: Principal,
        names: SubscriptionName<'_>,
    ) -> Result<TimerPage, ServiceError> {
        let SubscriptionName { topic, name } = names;
        let resource = Resource::Subscription(topic, name);
        self.auth()
            .authorize(principal, Action::Get, resource)
            .await?;

        let attempt = |catalog: Arc<Catalog>| async move {
            let (route, subscription) = lookup::subscription(&catalog, topic, name)?;
            super::check_asynchronous(subscription)?;

            self.messaging()
                .summarize_timers(route.topic.group, subscription.id)
                .await
        };
        self.context.with_topic(topic, attempt).await
    }

    /// Reads a page of the plugin's values, or else of its timers.
    async fn state_page(
        self,
        principal: Principal,
        names: SubscriptionName<'_>,
        wanted: StateSelection,
        are_timers: bool,
    ) -> Result<StatePage, ServiceError> {
        let SubscriptionName { topic, name } = names;
        let resource = Resource::Subscription(topic, name);
        self.auth()
            .authorize(principal, Action::Peek, resource)
            .await?;

        let attempt = |catalog| self.read_state(catalog, names, wanted.clone(), are_timers);
        self.context.with_topic(topic, attempt).await
    }

    async fn read_state(
        self,
        catalog: Arc<Catalog>,
        SubscriptionName { topic, name }: SubscriptionName<'_>,
        wanted: StateSelection,
        are_timers: bool,
    ) -> Result<StatePage, ServiceError> {
        let (route, subscription) = lookup::subscription(&catalog, topic, name)?;
        super::check_asynchronous(subscription)?;

        let CursorStatus { cursor, .. } = self
            .messaging()
            .cursor_of(route.topic.group, subscription.id)
            .await??;

        let max = match &wanted {
            StateSelection::Keys(_) => usize::MAX,
            StateSelection::Prefix { limit, .. } => *limit as usize,
        };
        let entries: Vec<Entry> = if are_timers {
            let wanted = TimerSelection::ByKey(wanted);
            self.messaging()
                .timers_of(route.topic.group, subscription.id, wanted)
                .await?
                .entries
        } else {
            let query = Query::State {
                subscription: subscription.id,
                step: None,
                of_next: false,
                wanted,
            };
            self.context.read(route.topic.group, query).await??
        };

        // A page that has reached one of its limits may have a successor.
        let bytes = entries
            .iter()
            .map(|(key, value)| key.len() + value.bytes.len())
            .sum();
        let next = if entries.len() >= max || bytes >= PAGE_BYTES {
            entries.last().map(|(key, _)| key.clone())
        } else {
            None
        };

        let mut set_by = Vec::new();
        if are_timers {
            set_by.extend(
                entries
                    .iter()
                    .map(|timer| origin_digests(route, subscription, timer)),
            );
        }

        Ok(StatePage {
            set_by,
            next,
            size: cursor.state,
            timers: self
                .messaging()
                .summarize_timers(route.topic.group, subscription.id)
                .await?,
            bytes,
            charge: self.context.charge(bytes).await?,
            entries,
        })
    }

    /// Writes keys and timers to the state of a subscription's plugin. With `clears`, they replace
    /// all others.
    ///
    /// # Errors
    /// As [`Self::cursor`]; `out_of_range`, `limit_reached`, or `deployment_open` while another
    /// version migrates the state.
    pub async fn set_state(
        self,
        principal: Principal,
        names: SubscriptionName<'_>,
        change: StateChange,
    ) -> Result<StateChanged, ServiceError> {
        let SubscriptionName { topic, name } = names;
        let resource = Resource::Subscription(topic, name);
        self.auth()
            .authorize(principal, Action::Put, resource)
            .await?;
        change.check(self.context.clock().now())?;

        let attempt = |catalog| self.change_state(catalog, principal, names, change.clone());
        self.context.with_topic(topic, attempt).await
    }

    /// Checks a change against the subscription, and commits it unless it is a dry run.
    async fn change_state(
        self,
        catalog: Arc<Catalog>,
        principal: Principal,
        SubscriptionName { topic, name }: SubscriptionName<'_>,
        change: StateChange,
    ) -> Result<StateChanged, ServiceError> {
        let resource = Resource::Subscription(topic, name);
        let (route, subscription) = lookup::subscription(&catalog, topic, name)?;
        super::check_asynchronous(subscription)?;
        check_not_migrating(&subscription.settings.config)?;

        // Skip invalid keys: no timer has one, and the tables cannot store overlong keys.
        let cancellations = change
            .cancelled
            .into_iter()
            .filter(|key| timer::is_key(key))
            .map(|key| Write { key, value: None });
        let new_timers = timer_writes(&subscription.versions, change.timers)?;
        let timers = Vec::from_iter(cancellations.chain(new_timers));

        // A timer delivers messages without an event and builds them from the state, so this change
        // can send to the subscription's destinations.
        let config = &subscription.settings.config;
        if timers.iter().any(|write| write.value.is_some())
            || !change.items.is_empty() && self.uses_timers(&catalog, route, subscription).await?
        {
            self.auth()
                .authorize_destinations(principal, topic, config)
                .await?;
        }

        if !timers.is_empty() {
            check_feature(&catalog, Feature::Timers, "a timer")?;
        }
        if change.import.is_some() {
            check_feature(&catalog, Feature::StagedImports, "a staged import")?;
        }

        if change.is_dry {
            let status = self
                .messaging()
                .cursor_of(route.topic.group, subscription.id)
                .await??;
            return Ok(StateChanged {
                size: status.cursor.state,
                uses_timers: self.uses_timers(&catalog, route, subscription).await?,
            });
        }

        self.auth().audit(principal, Action::Put, resource).await?;
        let set = SetState {
            subscription: subscription.id,
            clears: change.clears,
            writes: change.items.into_iter().map(|(_, write)| write).collect(),
            timers,
        };
        let cursor = self.commit_state(route, set, change.import).await?;
        Ok(StateChanged {
            size: cursor.state,
            uses_timers: false,
        })
    }

    /// Commits a change, or stages it as a part of an import.
    async fn commit_state(
        self,
        route: &TopicRoute,
        set: SetState,
        import: Option<ImportPart>,
    ) -> Result<Cursor, ServiceError> {
        let target = self.context.topic_target(&route.topic, None);
        let Some(part) = import else {
            return self.commit_cursor_change(target, set).await?.first();
        };

        let stage = StageState {
            subscription: set.subscription,
            part,
            clears: set.clears,
            writes: set.writes,
            timers: set.timers,
        };
        self.commit_cursor_change(target, stage).await?.first()
    }

    /// Returns whether the plugin uses timers, or an earlier version has set any since the last
    /// reset.
    async fn uses_timers(
        self,
        catalog: &Catalog,
        route: &TopicRoute,
        subscription: &Subscription,
    ) -> Result<bool, ServiceError> {
        let mut plugins = subscription.settings.config.all_plugins();
        if plugins.any(|plugin| has_timers(catalog, slice::from_ref(plugin))) {
            return Ok(true);
        }

        let page = self
            .messaging()
            .timers_of(route.topic.group, subscription.id, NEXT_TIMER)
            .await?;
        Ok(page.size.state_id > 0)
    }
}
