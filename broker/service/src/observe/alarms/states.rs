//! Reads the current states of alarms, and the alarm log.

use std::collections::BTreeMap;
use std::sync::Arc;

use millrace_model::catalog::Alarm;
use millrace_model::observe::alarm::{Fired, Record};
use millrace_model::{Catalog, Refusal};

use super::evaluate::last_period;
use super::rule::Verdict;
use super::targets::Targets;
use super::view::{self, View};
use crate::auth::access::{Action, Resource};
use crate::base::lookup;
use crate::{Observe, Principal, ServiceError};

/// How an alarm stands for an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AlarmState {
    /// All is well.
    Ok,
    /// The comparison holds, and not for long enough yet.
    Pending,
    /// The alarm fires.
    Firing,
    /// It fires, and nobody is told.
    Silenced,
}

/// An alarm with one of the objects that it watches.
#[derive(Debug)]
pub struct AlarmView {
    /// The alarm.
    pub alarm: Arc<Alarm>,
    /// The name of the object.
    pub object: String,
    /// How it stands.
    pub state: AlarmState,
    /// Since when the alarm fires, and when somebody was told.
    pub fired: Option<Fired>,
    /// The value of the last period, if it was looked at and is known.
    pub value: Option<f64>,
}

/// Which states are wanted.
#[derive(Clone, Copy, Debug)]
pub struct AlarmStatesQuery<'w> {
    /// Only those of this alarm.
    pub alarm: Option<&'w str>,
    /// Only these; all but [`AlarmState::Ok`] if nothing is said.
    pub state: Option<AlarmState>,
    /// Only those behind this alarm and object.
    pub after: Option<(&'w str, &'w str)>,
    /// Most states.
    pub limit: usize,
}

/// How alarms stand.
#[derive(Debug)]
pub struct AlarmStates {
    /// The states by alarm and object, one more than wanted if there is one.
    pub states: Vec<AlarmView>,
    /// Whether alarms leave objects out, since there are too many.
    pub is_partial: bool,
}

/// The first states of one alarm that are wanted: all of them may be a million.
struct Page<'p> {
    state: Option<AlarmState>,
    /// Only those of objects behind this one.
    after: &'p str,
    limit: usize,
    /// Whether somebody may see the object of this name.
    is_seen: &'p dyn Fn(&str) -> bool,
    found: BTreeMap<String, AlarmView>,
}

impl Page<'_> {
    fn add(&mut self, view: AlarmView) {
        let is_wanted = match self.state {
            Some(state) => view.state == state,
            None => view.state != AlarmState::Ok,
        };
        let is_full = self.found.len() == self.limit;
        let mut names = self.found.keys();
        let is_behind = is_full && names.next_back().is_some_and(|last| *last < view.object);
        if !is_wanted || *view.object <= *self.after || is_behind {
            return;
        }
        // Last: it takes longest.
        if !(self.is_seen)(&view.object) {
            return;
        }
        self.found.insert(view.object.clone(), view);
        if self.found.len() > self.limit {
            self.found.pop_last();
        }
    }
}

impl Observe<'_> {
    /// Tells how alarms stand for the objects that `principal` may see.
    ///
    /// # Errors
    /// `forbidden`, `alarm_not_found`, `invalid_name`, or an availability error.
    pub async fn alarm_states(
        self,
        principal: Principal,
        wanted: AlarmStatesQuery<'_>,
    ) -> Result<AlarmStates, ServiceError> {
        let resource = Resource::Alarm(wanted.alarm.unwrap_or("*"));
        self.auth()
            .authorize(principal, Action::Get, resource)
            .await?;
        let own = self.context.fresh().await?;
        let mut alarms: Vec<_> = match wanted.alarm {
            Some(name) => {
                let found = own.alarms.get(name).cloned();
                let missing = || lookup::missing("alarm", name, Refusal::AlarmNotFound);
                vec![found.ok_or_else(missing)?]
            }
            None => own.alarms.values().cloned().collect(),
        };
        let (first, object) = wanted.after.unwrap_or_default();
        alarms.retain(|alarm| alarm.name.as_str() >= first);
        let (first, object) = (first.to_owned(), object.to_owned());
        let (state, limit) = (wanted.state, wanted.limit + 1);
        let _turn = self.state.alarm_checks.acquire().await;
        let owned = self.overseen_by(principal);
        // Many queues take a moment.
        let looking = tokio::task::spawn_blocking(move || {
            let observe = owned.part();
            let account = observe.context.account();
            let (shares, catalog) = (observe.alarm_shares(), observe.context.log().catalog());
            let states = alarms.iter().flat_map(|alarm| {
                let is_first = alarm.name.as_str() == first;
                let config = &alarm.settings.config;
                let sees_all = observe.auth().may_get(principal, view::of(config));
                let sees = |name: &str| {
                    observe
                        .auth()
                        .may_get(principal, view::called(config, name))
                };
                let mut page = Page {
                    state,
                    after: if is_first { &object } else { "" },
                    limit,
                    is_seen: &|name| sees_all || sees(name),
                    found: BTreeMap::new(),
                };
                let most = shares.of(&alarm.name.full(account));
                observe.add_states(alarm, most, &catalog, &mut page);
                page.found.into_values()
            });
            AlarmStates {
                states: states.take(limit).collect(),
                is_partial: shares.is_partial(account),
            }
        });
        let states = looking.await;
        states.map_err(|_| ServiceError::bug("reading alarm states panicked"))
    }

    /// Adds the states of an alarm to a page.
    fn add_states(self, alarm: &Arc<Alarm>, most: usize, catalog: &Catalog, page: &mut Page<'_>) {
        let config = &alarm.settings.config;
        self.add_firing(alarm, catalog, page);
        // Without further periods, whatever holds fires.
        let is_known = match page.state {
            Some(AlarmState::Firing | AlarmState::Silenced) => true,
            Some(AlarmState::Ok) => false,
            Some(AlarmState::Pending) | None => config.consecutive == 1,
        };
        if config.enabled && !is_known {
            self.add_quiet(alarm, most, catalog, page);
        }
    }

    /// Adds the objects for which an alarm fires.
    fn add_firing(self, alarm: &Arc<Alarm>, catalog: &Catalog, page: &mut Page<'_>) {
        let now = self.context.clock().now();
        let standing = catalog.standing.get(&alarm.name);
        let firing = standing.into_iter().flat_map(|standing| &standing.firing);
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
    fn add_quiet(self, alarm: &Arc<Alarm>, most: usize, catalog: &Catalog, page: &mut Page<'_>) {
        let config = &alarm.settings.config;
        let end = last_period(config.period_seconds, self.context.clock().now());
        let view = View::at(self, config, end);
        let standing = catalog.standing.get(&alarm.name);
        let fires = |name: &str| standing.is_some_and(|it| it.firing.contains_key(name));
        let targets = Targets::seen(catalog, self.context.account());
        let objects = view::watched(self, config, most, &targets);
        let states = objects.filter(|it| !fires(&it.name)).map(|object| {
            let (state, value) = match view.verdict(&object, end, false) {
                Verdict::Fires(value) | Verdict::Pending(value) => {
                    (AlarmState::Pending, Some(value))
                }
                Verdict::Rests(value) => (AlarmState::Ok, Some(value)),
                Verdict::Unknown => (AlarmState::Ok, None),
            };
            AlarmView {
                alarm: Arc::clone(alarm),
                object: object.name,
                state,
                fired: None,
                value,
            }
        });
        states.for_each(|state| page.add(state));
    }

    /// Tells what alarms have said, the newest first: records with a smaller number than `before`.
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
    ) -> Result<Vec<Arc<Record>>, ServiceError> {
        let resource = Resource::Alarm(alarm.unwrap_or("*"));
        self.auth()
            .authorize(principal, Action::Get, resource)
            .await?;
        let catalog = self.context.fresh().await?;
        let records = catalog.alarm_log.range(..before.unwrap_or(u64::MAX));
        let records = records.rev().map(|(_, record)| record);
        let records = records.filter(|it| alarm.is_none_or(|alarm| it.alarm.as_str() == alarm));
        let records = records.take(limit);
        Ok(records.map(|it| self.shown(principal, it)).collect())
    }

    /// A record without the objects that `principal` may not see.
    fn shown(self, principal: Principal, record: &Arc<Record>) -> Arc<Record> {
        let rule = &record.rule;
        if self.auth().may_get(principal, view::of(rule)) {
            return Arc::clone(record);
        }
        let mut shown = Record::clone(record);
        let (news, all) = (&mut shown.news, record.news.objects.len());
        let is_seen = |name: &str| self.auth().may_get(principal, view::called(rule, name));
        news.objects.retain(|seen| is_seen(&seen.name));
        news.more += (all - news.objects.len()) as u64;
        Arc::new(shown)
    }
}
