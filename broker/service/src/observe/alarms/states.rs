//! Reads the current states of alarms, and the alarm log.

use std::collections::BTreeMap;
use std::sync::Arc;

use millrace_model::catalog::Alarm;
use millrace_model::observe::alarm::{AlarmLogEntry, Fired};
use millrace_model::{Catalog, Refusal};

use super::evaluate::last_period;
use super::rule::AlarmResult;
use super::targets::Targets;
use super::view::{self, View};
use crate::auth::access::{Action, Resource};
use crate::base::lookup;
use crate::{Observe, Principal, ServiceError};

/// The state of an alarm for one object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AlarmState {
    /// The comparison does not hold.
    Ok,
    /// The comparison holds, but not for long enough yet.
    Pending,
    /// The alarm fires.
    Firing,
    /// It fires, but no notification is sent.
    Silenced,
}

/// An alarm with one of the objects that it watches.
#[derive(Debug)]
pub struct AlarmView {
    /// The alarm.
    pub alarm: Arc<Alarm>,
    /// The name of the object.
    pub object: String,
    /// The alarm's state for the object.
    pub state: AlarmState,
    /// Since when the alarm fires, and when the last notification was sent.
    pub fired: Option<Fired>,
    /// The value of the last period, if it was evaluated and is known.
    pub value: Option<f64>,
}

/// Selects alarm states.
#[derive(Clone, Copy, Debug)]
pub struct AlarmStatesQuery<'w> {
    /// Only those of this alarm.
    pub alarm: Option<&'w str>,
    /// Only those in this state. Defaults to all but [`AlarmState::Ok`].
    pub state: Option<AlarmState>,
    /// Only those after this alarm and object.
    pub after: Option<(&'w str, &'w str)>,
    /// The maximum number of states.
    pub limit: usize,
}

/// A page of alarm states.
#[derive(Debug)]
pub struct AlarmStates {
    /// The states by alarm and object, with one more than the limit if the list continues.
    pub states: Vec<AlarmView>,
    /// Whether alarms leave objects out, since there are too many.
    pub is_partial: bool,
}

/// Collects the first selected states of one alarm, by object name. There may be a million in all.
struct Page<'p> {
    state: Option<AlarmState>,
    /// Only those of objects after this one.
    after: &'p str,
    limit: usize,
    /// Whether the caller may see the object of this name.
    is_visible: &'p dyn Fn(&str) -> bool,
    states: BTreeMap<String, AlarmView>,
}

impl Page<'_> {
    fn add(&mut self, view: AlarmView) {
        let is_selected = match self.state {
            Some(state) => view.state == state,
            None => view.state != AlarmState::Ok,
        };
        let is_full = self.states.len() == self.limit;
        let mut names = self.states.keys();
        let is_past_end = is_full && names.next_back().is_some_and(|last| *last < view.object);
        if !is_selected || *view.object <= *self.after || is_past_end {
            return;
        }

        // This check comes last, because it takes longest.
        if !(self.is_visible)(&view.object) {
            return;
        }

        self.states.insert(view.object.clone(), view);
        if self.states.len() > self.limit {
            self.states.pop_last();
        }
    }
}

impl Observe<'_> {
    /// Returns the states of alarms for the objects that `principal` may see.
    ///
    /// # Errors
    /// `forbidden`, `alarm_not_found`, `invalid_name`, or an availability error.
    pub async fn alarm_states(
        self,
        principal: Principal,
        wanted: AlarmStatesQuery<'_>,
    ) -> Result<AlarmStates, ServiceError> {
        let resource = Resource::Alarm(wanted.alarm.unwrap_or("*"));
        let readable = self
            .auth()
            .authorize_some(principal, Action::Get, resource)
            .await?;

        let catalog = self.context.fresh().await?;
        let mut alarms: Vec<_> = match wanted.alarm {
            Some(name) => {
                let alarm = catalog.alarms.get(name).cloned();
                let missing = || lookup::missing("alarm", name, Refusal::AlarmNotFound);
                vec![alarm.ok_or_else(missing)?]
            }
            None => catalog.alarms.values().cloned().collect(),
        };
        let (after_alarm, after_object) = wanted.after.unwrap_or_default();
        alarms.retain(|alarm| {
            alarm.name.as_str() >= after_alarm && readable.shows(alarm.name.as_str())
        });

        // With many queues this takes a moment, so it runs on a blocking thread.
        let after_alarm = after_alarm.to_owned();
        let after_object = after_object.to_owned();
        let state = wanted.state;
        let limit = wanted.limit + 1;
        let _turn = self.state.alarm_checks.acquire().await;
        let owned = self.scoped_for(principal);
        let reading = tokio::task::spawn_blocking(move || {
            let after = (after_alarm.as_str(), after_object.as_str());
            owned
                .part()
                .collect_states(principal, &alarms, state, after, limit)
        });
        reading
            .await
            .map_err(|_| ServiceError::bug("reading alarm states panicked"))
    }

    /// Returns the first `limit` states of `alarms` that follow an alarm and object.
    fn collect_states(
        self,
        principal: Principal,
        alarms: &[Arc<Alarm>],
        state: Option<AlarmState>,
        (after_alarm, after_object): (&str, &str),
        limit: usize,
    ) -> AlarmStates {
        let account = self.context.account();
        let shares = self.alarm_shares();
        let catalog = self.context.log().catalog();

        let states = alarms.iter().flat_map(|alarm| {
            let config = &alarm.settings.config;
            let sees_all = self.auth().may_get(principal, view::of(config));
            let sees = |name: &str| self.auth().may_get(principal, view::called(config, name));
            let continues_alarm = alarm.name.as_str() == after_alarm;
            let mut page = Page {
                state,
                after: if continues_alarm { after_object } else { "" },
                limit,
                is_visible: &|name| sees_all || sees(name),
                states: BTreeMap::new(),
            };

            let objects_max = shares.of(&alarm.name.full(account));
            self.add_states(alarm, objects_max, &catalog, &mut page);
            page.states.into_values()
        });
        AlarmStates {
            states: states.take(limit).collect(),
            is_partial: shares.is_partial(account),
        }
    }

    /// Adds the states of an alarm to a page.
    fn add_states(
        self,
        alarm: &Arc<Alarm>,
        objects_max: usize,
        catalog: &Catalog,
        page: &mut Page<'_>,
    ) {
        let config = &alarm.settings.config;
        self.add_firing(alarm, catalog, page);

        // An alarm that fires after a single period is never pending.
        let selects_only_firing = match page.state {
            Some(AlarmState::Firing | AlarmState::Silenced) => true,
            Some(AlarmState::Ok) => false,
            Some(AlarmState::Pending) | None => config.consecutive == 1,
        };
        if config.enabled && !selects_only_firing {
            self.add_quiet(alarm, objects_max, catalog, page);
        }
    }

    /// Adds the objects for which an alarm fires.
    fn add_firing(self, alarm: &Arc<Alarm>, catalog: &Catalog, page: &mut Page<'_>) {
        let now = self.context.clock().now();
        let status = catalog.alarm_states.get(&alarm.name);
        let firing = status.into_iter().flat_map(|status| &status.firing);
        let states = firing.map(|(object, fired)| AlarmView {
            alarm: Arc::clone(alarm),
            object: object.clone(),
            state: match catalog.silence_of(&alarm.name, object, now) {
                Some(_) => AlarmState::Silenced,
                None => AlarmState::Firing,
            },
            fired: Some(fired.clone()),
            value: fired.value.as_f64(),
        });
        states.for_each(|state| page.add(state));
    }

    /// Adds the objects for which an alarm does not fire.
    fn add_quiet(
        self,
        alarm: &Arc<Alarm>,
        objects_max: usize,
        catalog: &Catalog,
        page: &mut Page<'_>,
    ) {
        let config = &alarm.settings.config;
        let end = last_period(config.period_seconds, self.context.clock().now());
        let view = View::at(self, config, end);
        let status = catalog.alarm_states.get(&alarm.name);
        let fires = |name: &str| status.is_some_and(|status| status.firing.contains_key(name));
        let targets = Targets::seen(catalog, self.context.account());
        let objects = view::watched(self, config, objects_max, &targets);

        for object in objects.filter(|object| !fires(&object.name)) {
            let (state, value) = match view.verdict(&object, end, false) {
                AlarmResult::Fires(value) | AlarmResult::Pending(value) => {
                    (AlarmState::Pending, Some(value))
                }
                AlarmResult::Rests(value) => (AlarmState::Ok, Some(value)),
                AlarmResult::Unknown => (AlarmState::Ok, None),
            };
            page.add(AlarmView {
                alarm: Arc::clone(alarm),
                object: object.name,
                state,
                fired: None,
                value,
            });
        }
    }

    /// Returns the entries of the alarm log with a smaller number than `before`, the newest first.
    /// Objects that `principal` may not see are counted, but not named.
    ///
    /// # Errors
    /// `forbidden`, or an availability error.
    pub async fn alarm_log(
        self,
        principal: Principal,
        alarm: Option<&str>,
        before: Option<u64>,
        limit: usize,
    ) -> Result<Vec<Arc<AlarmLogEntry>>, ServiceError> {
        let resource = Resource::Alarm(alarm.unwrap_or("*"));
        let readable = self
            .auth()
            .authorize_some(principal, Action::Get, resource)
            .await?;

        let catalog = self.context.fresh().await?;
        let entries = catalog
            .alarm_log
            .range(..before.unwrap_or(u64::MAX))
            .rev()
            .map(|(_, entry)| entry)
            .filter(|entry| alarm.is_none_or(|alarm| entry.alarm.as_str() == alarm))
            .filter(|entry| readable.shows(entry.alarm.as_str()))
            .take(limit);
        Ok(entries
            .map(|entry| self.redact_log_entry(principal, entry))
            .collect())
    }

    /// Returns an entry of the alarm log without the objects that `principal` may not see.
    fn redact_log_entry(
        self,
        principal: Principal,
        entry: &Arc<AlarmLogEntry>,
    ) -> Arc<AlarmLogEntry> {
        let rule = &entry.rule;
        if self.auth().may_get(principal, view::of(rule)) {
            return Arc::clone(entry);
        }

        let mut redacted = AlarmLogEntry::clone(entry);
        let transition = &mut redacted.transition;
        transition.objects.retain(|object| {
            self.auth()
                .may_get(principal, view::called(rule, &object.name))
        });
        transition.more += (entry.transition.objects.len() - transition.objects.len()) as u64;
        Arc::new(redacted)
    }
}
