//! Stores alarms, notifiers and silences, the status of each alarm, and the alarm log.

use std::collections::BTreeMap;
use std::sync::Arc;

use millrace_model::base::row;
use millrace_model::catalog::{self, Alarm, ByName, Notifier, SharedMap};
use millrace_model::config::subscription::{Destination, DestinationRef};
use millrace_model::log::command::Expect;
use millrace_model::observe::alarm::{
    self, AlarmChanges, AlarmConfig, AlarmDelivery, AlarmEvaluation, AlarmStatus, NewsKind,
    NotifierConfig, ObjectValue, Record, SilenceConfig,
};
use millrace_model::{
    Account, Catalog, Fault, FormatVersion, Name, Outcome, Refusal, Revision, Tables, Timestamp,
    Versioned, limit,
};
use serde::{Deserialize, Serialize};

use super::account::account_of;
use super::named::{self, NamedRules};
use super::{CatalogEdit, ChangeResult, check_precondition};
use crate::storage::keys;
use crate::storage::scan::each_tagged;

impl NamedRules for AlarmConfig {
    const IS_LIMITED_BY_ACCOUNT: bool = true;

    fn check(&self, catalog: &Catalog) -> Result<(), Refusal> {
        let exists = |name: &&Name| catalog.notifiers.contains_key(*name);
        match self.notify.iter().find(|name| !exists(name)) {
            Some(missing) => Err(Refusal::NotifierNotFound(missing.to_string())),
            None => Ok(()),
        }
    }
}

impl NamedRules for NotifierConfig {
    const IS_LIMITED_BY_ACCOUNT: bool = true;

    fn following(self, before: Option<&Self>) -> Self {
        self.with_secrets_of(before)
    }

    fn check(&self, catalog: &Catalog) -> Result<(), Refusal> {
        match self.inside() {
            Some(Destination::Queue(name)) if !catalog.queues.contains_key(&name) => {
                Err(Refusal::QueueNotFound((&name).into()))
            }
            Some(Destination::Topic(name)) if !catalog.topics.contains_key(&name) => {
                Err(Refusal::TopicNotFound(name.to_string()))
            }
            _ => Ok(()),
        }
    }

    fn check_unused(name: &Name, catalog: &Catalog) -> Result<(), Refusal> {
        let mut alarms = catalog.alarms.values();
        match alarms.find(|alarm| alarm.settings.config.notify.contains(name)) {
            Some(alarm) => Err(Refusal::InUse(format!(
                "notifier {name:?} is used by alarm {:?}; remove it from the alarm first",
                alarm.name
            ))),
            None => Ok(()),
        }
    }
}

impl NamedRules for SilenceConfig {
    const IS_LIMITED_BY_ACCOUNT: bool = true;
}

/// The row of an alarm's status.
#[derive(Serialize, Deserialize)]
struct StatusRow {
    alarm: Name,
    #[serde(rename = "standing")]
    status: AlarmStatus,
}

impl CatalogEdit<'_> {
    /// Records an evaluation. Refuses it if the alarm's configuration or status has changed since
    /// it was evaluated.
    pub(super) fn note_alarm(&mut self, note: AlarmEvaluation) -> ChangeResult {
        let alarm = self.catalog.alarms.get(&note.alarm).cloned();
        let alarm = alarm.ok_or_else(|| Refusal::AlarmNotFound(note.alarm.to_string()))?;
        check_precondition(Expect::Version(note.version), Some(alarm.settings.version))?;
        let status = self.catalog.standing.get(&note.alarm);
        if status.map_or(0, |it| it.last) != note.last {
            return Err(Refusal::PreconditionFailed(Some(alarm.settings.version)));
        }
        let mut last = note.last;
        for changes in note.news {
            let rule = &alarm.settings.config;
            last = self.log(&note.alarm, rule, note.at, changes, &rule.notify);
        }
        let firing = note.firing;
        self.set_status(&note.alarm, Some(AlarmStatus { firing, last }));
        Ok(Outcome::AlarmNoted(last))
    }

    /// Deletes an alarm, and clears it if it fires. A built-in alarm returns to its default.
    pub(super) fn delete_alarm(&mut self, name: &Name, expect: Expect) -> ChangeResult {
        let before = self.catalog.alarms.get(name).cloned();
        let is_built_in = |alarm: &Arc<Alarm>| alarm.settings.version == Revision(0);
        if before.as_ref().is_some_and(is_built_in) {
            let detail =
                format!("alarm {name:?} is built in and cannot be deleted: set `enabled` to false");
            return Err(Refusal::AlreadyExists(detail));
        }
        let deleted = self.delete_named::<AlarmConfig>(name, expect)?;
        if let Some(alarm) = before {
            self.clear(&alarm);
        }
        let account = name.account().unwrap_or_default();
        let shipped =
            shipped(&alarm::shipped(self.catalog.version), account).find(|it| it.name == *name);
        let alarms = &mut Arc::make_mut(self.catalog).alarms;
        alarms.extend(shipped.map(|alarm| (name.clone(), alarm)));
        Ok(deleted)
    }

    /// Adds the built-in alarms to a new account.
    pub(super) fn add_built_in_alarms(&mut self, account: &Name) {
        let Ok(account) = account.as_str().parse() else {
            return;
        };
        let all = alarm::shipped(self.catalog.version);
        let shipped = shipped(&all, account).map(|alarm| (alarm.name.clone(), alarm));
        Arc::make_mut(self.catalog).alarms.extend(shipped);
    }

    /// Removes the statuses and log records of an account's alarms.
    pub(super) fn remove_alarm_state(&mut self, account: &Name) {
        let is_own = |name: &Name| account_of(name).as_deref() == Some(account.as_str());
        let status = self.catalog.standing.keys();
        let status: Vec<_> = status.filter(|name| is_own(name)).cloned().collect();
        status.iter().for_each(|alarm| self.set_status(alarm, None));
        let log = self.catalog.alarm_log.values();
        let log: Vec<_> = log
            .filter(|record| is_own(&record.alarm))
            .map(|record| record.number)
            .collect();
        log.into_iter()
            .for_each(|record| self.remove_alarm_record(record));
    }

    /// Removes an alarm's status. If notifiers were notified that it fires, logs that it has
    /// cleared.
    fn clear(&mut self, alarm: &Alarm) {
        let Some(status) = self.catalog.standing.get(&alarm.name).cloned() else {
            return;
        };
        let notified = status.firing.iter().filter(|(_, it)| it.told_at.is_some());
        let notified: Vec<_> = notified
            .map(|(name, fired)| ObjectValue::new(name, fired))
            .collect();
        if !notified.is_empty() {
            let changes = AlarmChanges::new(NewsKind::Cleared, false, notified);
            let rule = &alarm.settings.config;
            self.log(&alarm.name, rule, self.at(), changes, &rule.notify);
        }
        self.set_status(&alarm.name, None);
    }

    /// Logs a test notification for a notifier.
    pub(super) fn test_notifier(&mut self, name: &Name) -> ChangeResult {
        if !self.catalog.notifiers.contains_key(name) {
            return Err(Refusal::NotifierNotFound(name.to_string()));
        }
        let changes = AlarmChanges::new(NewsKind::Test, false, Vec::new());
        let notify = std::slice::from_ref(name);
        let number = self.log(name, &AlarmConfig::example(), self.at(), changes, notify);
        Ok(Outcome::AlarmNoted(number))
    }

    /// Records that a notification was delivered or has failed for good. Does nothing if it has
    /// already ended, or if its record has left the log.
    pub(super) fn end_notification(
        &mut self,
        number: u64,
        notifier: &Name,
        failure: Option<String>,
    ) -> Outcome {
        let record = self.catalog.alarm_log.get(&number);
        if let Some(mut record) = record.map(|record| Record::clone(record)) {
            let mut deliveries = record.telling.iter_mut();
            let pending = deliveries.find(|it| it.notifier == *notifier && it.waits());
            if let Some(delivery) = pending {
                delivery.ended_at = Some(self.at());
                delivery.failure = failure;
                self.write_record(record);
            }
        }
        Outcome::AlarmNoted(number)
    }

    /// Appends a record to the alarm log, and returns its number.
    fn log(
        &mut self,
        alarm: &Name,
        rule: &AlarmConfig,
        at: Timestamp,
        changes: AlarmChanges,
        notify: &[Name],
    ) -> u64 {
        let newest = self.catalog.alarm_log.get_max();
        let number = newest.map_or(0, |(number, _)| *number) + 1;
        let notify = notify.iter().filter(|_| !changes.silenced);
        let deliveries = notify.map(|notifier| AlarmDelivery {
            notifier: notifier.clone(),
            ended_at: None,
            failure: None,
        });
        self.write_record(Record {
            number,
            at,
            alarm: alarm.clone(),
            rule: rule.clone(),
            telling: deliveries.collect(),
            news: changes,
        });
        if self.catalog.alarm_log.len() > limit::ALARM_RECORDS_MAX {
            let last = record_to_drop(&self.catalog.alarm_log).unwrap_or(number);
            self.remove_alarm_record(last);
        }
        number
    }

    fn remove_alarm_record(&mut self, number: u64) {
        self.tables.remove(&keys::alarm_record(number));
        self.edit_alarm_state().alarm_log.remove(&number);
    }

    fn write_record(&mut self, record: Record) {
        let key = keys::alarm_record(record.number);
        self.tables.put(&key, row::encode_json(&record));
        let log = &mut self.edit_alarm_state().alarm_log;
        log.insert(record.number, Arc::new(record));
    }

    /// Stores an alarm's status, or removes it.
    fn set_status(&mut self, alarm: &Name, status: Option<AlarmStatus>) {
        let key = keys::named(keys::ALARM_STATUS, alarm);
        let Some(status) = status else {
            self.tables.remove(&key);
            self.edit_alarm_state().standing.remove(alarm);
            return;
        };
        let alarm = alarm.clone();
        let row = StatusRow { alarm, status };
        self.tables.put(&key, row::encode_json(&row));
        let all = &mut self.edit_alarm_state().standing;
        all.insert(row.alarm, Arc::new(row.status));
    }

    /// Returns the catalog for a change of alarm state. No plan depends on such a change, so it
    /// takes no revision.
    fn edit_alarm_state(&mut self) -> &mut Catalog {
        self.state.alarms += 1;
        Arc::make_mut(self.catalog)
    }

    /// Names a notifier that delivers to `to`, for an error message.
    pub(super) fn notifier_to(&self, to: DestinationRef<'_>) -> Option<String> {
        let mut notifiers = self.catalog.notifiers.values();
        let delivers_to = |notifier: &&Arc<Notifier>| {
            let inside = notifier.settings.config.inside();
            inside.is_some_and(|inside| inside.as_ref() == to)
        };
        notifiers
            .find(delivers_to)
            .map(|it| format!("notifier {:?}", it.name))
    }
}

/// Selects the record to drop from a full log: in the account with the most records, the oldest one
/// without pending notifications, or else the oldest.
fn record_to_drop(log: &SharedMap<u64, Arc<Record>>) -> Option<u64> {
    let mut counts = BTreeMap::<_, usize>::new();
    for record in log.values() {
        *counts.entry(record.alarm.account()).or_default() += 1;
    }
    let (account, _) = counts.into_iter().max_by_key(|(_, count)| *count)?;
    let own = || log.values().filter(move |it| it.alarm.account() == account);
    let ended = own().find(|record| !record.waits());
    ended.or_else(|| own().next()).map(|record| record.number)
}

/// Returns an account's instances of the built-in alarms `all`.
fn shipped(all: &[(Name, AlarmConfig)], account: Account) -> impl Iterator<Item = Arc<Alarm>> {
    let own = all
        .iter()
        .filter(move |(_, config)| account.is_default() || !config.is_on_broker());
    own.map(move |(name, config)| {
        let settings = Versioned {
            version: Revision(0),
            created_at: Timestamp(0),
            updated_at: Timestamp(0),
            project: None,
            config: config.clone(),
        };
        let name = name.full(account);
        Arc::new(Alarm { name, settings })
    })
}

/// Loads the alarms. A stored alarm overrides the built-in one of the same name.
pub(super) fn open(
    tables: &dyn Tables,
    accounts: &SharedMap<Name, Arc<catalog::Account>>,
    format: FormatVersion,
) -> Result<ByName<AlarmConfig>, Fault> {
    let all = alarm::shipped(format);
    let others = accounts
        .keys()
        .filter_map(|name| name.as_str().parse().ok());
    let accounts = others.chain([Account::DEFAULT]);
    let shipped = accounts.flat_map(|account| shipped(&all, account));
    let mut alarms: ByName<AlarmConfig> =
        shipped.map(|alarm| (alarm.name.clone(), alarm)).collect();
    alarms.extend(named::open::<AlarmConfig>(tables)?);
    Ok(alarms)
}

pub(super) fn open_statuses(
    tables: &dyn Tables,
) -> Result<SharedMap<Name, Arc<AlarmStatus>>, Fault> {
    let mut all = SharedMap::new();
    each_tagged(tables, keys::ALARM_STATUS, |_, value| {
        let row: StatusRow = row::decode_json("the state of an alarm", value)?;
        all.insert(row.alarm, Arc::new(row.status));
        Ok(())
    })?;
    Ok(all)
}

/// Checks the references of alarms, notifiers and statuses.
pub(super) fn audit(catalog: &Catalog, violations: &mut Vec<String>) {
    for alarm in catalog.alarms.values() {
        if let Err(missing) = alarm.settings.config.check(catalog) {
            violations.push(format!("alarm {}: {missing}", alarm.name));
        }
    }
    for notifier in catalog.notifiers.values() {
        if let Err(missing) = notifier.settings.config.check(catalog) {
            violations.push(format!("notifier {}: {missing}", notifier.name));
        }
    }
    let mut status = catalog.standing.keys();
    if let Some(name) = status.find(|name| !catalog.alarms.contains_key(*name)) {
        violations.push(format!("alarm {name} is firing but does not exist"));
    }
}
