//! Reads and edits the state of a stateful plugin.

use std::slice;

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
use crate::{Charge, Jobs, Principal, ServiceError};

/// About how many bytes of values end a page.
const PAGE_BYTES: usize = 3 * 1024 * 1024;

/// Some of what a plugin remembers.
#[derive(Debug)]
pub struct StatePage {
    /// Keys with their values, in order.
    pub entries: Vec<Entry>,
    /// For each timer among them, the digests of the versions that have set it.
    pub set_by: Vec<Vec<String>>,
    /// Where to go on, if there may be more.
    pub next: Option<String>,
    /// How much there is in all.
    pub size: Size,
    /// The summary of the timers.
    pub timers: TimerPage,
    /// Bytes of the entries.
    pub bytes: usize,
    /// The room of the answer.
    pub charge: Charge,
}

/// A change of a plugin's state by a request.
#[derive(Debug)]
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

/// The state after a change, or the present one after a dry run.
#[derive(Debug)]
pub struct StateChanged {
    /// The size of its values.
    pub size: Size,
    /// Only for a dry run: whether the plugin uses timers, or an earlier version has set any.
    pub uses_timers: bool,
}

impl StateChange {
    fn check(&self, now: Timestamp) -> Result<(), ServiceError> {
        let most = limit::PAGE_ITEMS_MAX.into();
        ServiceError::check_range("/cancel_timers", self.cancelled.len() as u64, 0, most)?;
        if self.import.is_some() && (self.is_dry || !self.cancelled.is_empty()) {
            let detail = "a part of an import has no dry run, and cancels no timers";
            return Err(ServiceError::problem(
                "/import",
                "conflicting_settings",
                detail,
            ));
        }
        let count = self.items.len() + self.timers.len();
        ServiceError::check_range("/items", count as u64, 0, most)?;
        let latest = now.plus_ms(limit::DURATION_SECONDS_MAX * 1_000);
        if let Some((at, ..)) = self.timers.iter().find(|it| it.1.id.due > latest) {
            let place = format!("/items/{at}/due_at");
            let detail = "a timer must be due within 100 years";
            return Err(ServiceError::problem(&place, "out_of_range", detail));
        }
        for (at, Write { key, value }) in &self.items {
            let (place, most) = (format!("/items/{at}/key"), limit::STATE_KEY_BYTES_MAX);
            ServiceError::check_range(&place, key.len() as u64, 1, most as u64)?;
            let bytes = value.as_ref().map_or(0, |value| value.bytes.len());
            let (place, most) = (format!("/items/{at}/value"), limit::STATE_VALUE_BYTES_MAX);
            ServiceError::check_range(&place, bytes as u64, 0, most as u64)?;
        }
        Ok(())
    }
}

/// The writes of imported timers, with their setters.
fn numbered(
    versions: &Versions,
    timers: Vec<(usize, Timer, Vec<String>)>,
) -> Result<Vec<Write>, ServiceError> {
    let writes = timers.into_iter().map(|(at, timer, set_by)| {
        let (place, most) = (
            format!("/items/{at}/set_by"),
            limit::OTHER_VERSIONS_KEPT_MAX + limit::DEPLOYMENTS_KEPT_MAX,
        );
        ServiceError::check_range(&place, set_by.len() as u64, 0, most as u64)?;
        let Some(setters) = versions.imported_setters(&set_by) else {
            let detail = "the timer is from a version with other stages, so its window could skip \
                          a redaction: deploy that version first, or import with `--adopt-timers`";
            return Err(ServiceError::problem(
                &place,
                "conflicting_settings",
                detail,
            ));
        };
        Ok(timer.set_by(&setters).into_write())
    });
    writes.collect()
}

impl Jobs<'_> {
    /// Shows what the plugin of a subscription remembers.
    ///
    /// # Errors
    /// As [`Self::cursor`], and `overloaded`.
    pub async fn state(
        self,
        principal: Principal,
        place: (&str, &str),
        wanted: StateSelection,
    ) -> Result<StatePage, ServiceError> {
        self.state_page(principal, place, (wanted, false)).await
    }

    /// As [`Self::state`], for the pending timers. An entry expires when its timer is due.
    ///
    /// # Errors
    /// As [`Self::state`].
    pub async fn timers(
        self,
        principal: Principal,
        place: (&str, &str),
        wanted: StateSelection,
    ) -> Result<StatePage, ServiceError> {
        self.state_page(principal, place, (wanted, true)).await
    }

    /// How many timers of a subscription are pending and overdue, and the next one.
    ///
    /// # Errors
    /// As [`Self::cursor`].
    pub async fn timer_summary(
        self,
        principal: Principal,
        (topic, name): (&str, &str),
    ) -> Result<TimerPage, ServiceError> {
        let resource = Resource::Subscription(topic, name);
        self.auth()
            .authorize(principal, Action::Get, resource)
            .await?;
        let catalog = self.context.fresh_for_topic(topic).await?;
        let (route, found) = lookup::subscription(&catalog, topic, name)?;
        super::check_run(found)?;
        self.messaging()
            .summarize_timers((route.topic.group, found.id))
            .await
    }

    async fn state_page(
        self,
        principal: Principal,
        (topic, name): (&str, &str),
        (wanted, are_timers): (StateSelection, bool),
    ) -> Result<StatePage, ServiceError> {
        let resource = Resource::Subscription(topic, name);
        self.auth()
            .authorize(principal, Action::Peek, resource)
            .await?;
        let catalog = self.context.fresh_for_topic(topic).await?;
        let (route, found) = lookup::subscription(&catalog, topic, name)?;
        super::check_run(found)?;
        let (cursor, _) = self
            .messaging()
            .cursor_of(route.topic.group, found.id)
            .await??;
        let most = match &wanted {
            StateSelection::Keys(_) => usize::MAX,
            StateSelection::Prefix { limit, .. } => *limit as usize,
        };
        let entries: Vec<Entry> = if are_timers {
            let (place, wanted) = ((route.topic.group, found.id), TimerSelection::ByKey(wanted));
            self.messaging().timers_of(place, wanted).await?.entries
        } else {
            let question = Query::State {
                subscription: found.id,
                step: None,
                of_next: false,
                wanted,
            };
            self.context.read(route.topic.group, question).await??
        };
        let bytes = entries
            .iter()
            .map(|(key, value)| key.len() + value.bytes.len());
        let bytes = bytes.sum();
        let is_cut = entries.len() >= most || bytes >= PAGE_BYTES;
        let last = entries.last().filter(|_| is_cut);
        let timers = entries.iter().filter(|_| are_timers);
        let set_by = timers.map(|entry| {
            let event = Timer::from_entry(entry.clone()).event(&route.topic.name, &found.name);
            let setters = found.versions.setters(&event).into_iter();
            setters
                .filter_map(|it| found.versions.get(it)?.digest())
                .collect()
        });
        Ok(StatePage {
            set_by: set_by.collect(),
            next: last.map(|(key, _)| key.clone()),
            size: cursor.state,
            timers: self
                .messaging()
                .summarize_timers((route.topic.group, found.id))
                .await?,
            bytes,
            charge: self.context.charge(bytes).await?,
            entries,
        })
    }

    /// Sets what the plugin of a subscription remembers: these keys, in place of all others if it
    /// `clears`.
    ///
    /// # Errors
    /// As [`Self::cursor`]; `out_of_range`, `limit_reached`, or `deployment_open` while another
    /// version migrates the state.
    pub async fn set_state(
        self,
        principal: Principal,
        (topic, name): (&str, &str),
        change: StateChange,
    ) -> Result<StateChanged, ServiceError> {
        let resource = Resource::Subscription(topic, name);
        self.auth()
            .authorize(principal, Action::Put, resource)
            .await?;
        change.check(self.context.clock().now())?;
        // No timer has such a key, and the tables take no long ones.
        let cancelled = change
            .cancelled
            .into_iter()
            .filter(|key| timer::is_key(key));
        let cancelled = cancelled.map(|key| Write { key, value: None });
        let catalog = self.context.fresh_for_topic(topic).await?;
        let (route, found) = lookup::subscription(&catalog, topic, name)?;
        super::check_run(found)?;
        check_not_migrating(&found.settings.config)?;
        let set = numbered(&found.versions, change.timers)?;
        let timers = Vec::from_iter(cancelled.chain(set));
        let config = &found.settings.config;
        // A timer delivers without an event, and makes its message of the state.
        if timers.iter().any(|it| it.value.is_some())
            || !change.items.is_empty() && self.uses_timers(&catalog, route, found).await?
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
            let read = self.messaging().cursor_of(route.topic.group, found.id);
            return Ok(StateChanged {
                size: read.await??.0.state,
                uses_timers: self.uses_timers(&catalog, route, found).await?,
            });
        }
        self.auth().audit(principal, Action::Put, resource).await?;
        let set = SetState {
            subscription: found.id,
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
            return self.change(target, set).await?.first();
        };
        let stage = StageState {
            subscription: set.subscription,
            part,
            clears: set.clears,
            writes: set.writes,
            timers: set.timers,
        };
        self.change(target, stage).await?.first()
    }

    /// Whether the plugin uses timers, or an earlier version has set any since the last reset.
    async fn uses_timers(
        self,
        catalog: &Catalog,
        route: &TopicRoute,
        found: &Subscription,
    ) -> Result<bool, ServiceError> {
        let mut plugins = found.settings.config.all_plugins();
        if plugins.any(|it| has_timers(catalog, slice::from_ref(it))) {
            return Ok(true);
        }
        let place = (route.topic.group, found.id);
        let page = self.messaging().timers_of(place, NEXT_TIMER).await?;
        Ok(page.size.space > 0)
    }
}
