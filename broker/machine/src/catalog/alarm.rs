//! Stores alarms, notifiers and silences, the status of each alarm, and the alarm log.
//!
//! The service evaluates the alarms, and delivers the notifications that each log record lists.
//! The catalog holds the statuses in its field `alarm_states`. Built-in alarms have version 0, and
//! no row until a user changes them.

use std::collections::BTreeMap;
use std::sync::Arc;

use millrace_model::base::row;
use millrace_model::catalog::{self, Alarm, ByName, SharedMap};
use millrace_model::config::subscription::DestinationRef;
use millrace_model::log::command::Expect;
use millrace_model::observe::alarm::{
    self, AlarmChanges, AlarmConfig, AlarmDelivery, AlarmEvaluation, AlarmLogEntry, AlarmStatus,
    NewsKind, NotifierConfig, ObjectValue, SilenceConfig,
};
use millrace_model::{
    Account, Catalog, Fault, FormatVersion, Name, Outcome, Refusal, Revision, Tables, Timestamp,
    Versioned, limit,
};
use serde::{Deserialize, Serialize};

use super::account::belongs_to;
use super::named::{self, NamedRules};
use super::{CatalogEdit, ChangeResult, check_precondition};
use crate::storage::keys;
use crate::storage::scan::each_tagged;

impl NamedRules for AlarmConfig {
    const IS_LIMITED_BY_ACCOUNT: bool = true;

    fn check(&self, catalog: &Catalog) -> Result<(), Refusal> {
        let mut notifiers = self.notify.iter();
        match notifiers.find(|name| !catalog.notifiers.contains_key(*name)) {
            Some(missing) => Err(Refusal::NotifierNotFound(missing.to_string())),
            None => Ok(()),
        }
    }
}

impl NamedRules for NotifierConfig {
    const IS_LIMITED_BY_ACCOUNT: bool = true;

    fn inherit_from(self, before: Option<&Self>) -> Self {
        self.with_secrets_of(before)
    }

    fn check(&self, catalog: &Catalog) -> Result<(), Refusal> {
        match self.inside() {
            Some(destination) => super::check_exists(catalog, destination.as_ref()),
            None => Ok(()),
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
    pub(super) fn record_evaluation(&mut self, evaluation: AlarmEvaluation) -> ChangeResult {
        let alarm = self.catalog.alarms.get(&evaluation.alarm).cloned();
        let alarm = alarm.ok_or_else(|| Refusal::AlarmNotFound(evaluation.alarm.to_string()))?;
        check_precondition(
            Expect::Version(evaluation.version),
            Some(alarm.settings.version),
        )?;
        let status = self.catalog.alarm_states.get(&evaluation.alarm);
        if status.map_or(0, |status| status.last) != evaluation.last {
            return Err(Refusal::PreconditionFailed(Some(alarm.settings.version)));
        }

        let name = &evaluation.alarm;
        let rule = &alarm.settings.config;
        let firing = evaluation.firing;
        let mut last = evaluation.last;
        let notifiers = self.notifiers_of(&alarm);
        for changes in evaluation.transitions {
            last = self.append_record(name, rule, evaluation.at, changes, &notifiers);
        }
        self.set_status(name, Some(AlarmStatus { firing, last }));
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
        let defaults = alarm::shipped(self.catalog.version);
        if let Some(default) = built_in_alarms(&defaults, account).find(|alarm| alarm.name == *name)
        {
            let alarms = &mut Arc::make_mut(self.catalog).alarms;
            alarms.insert(name.clone(), default);
        }
        Ok(deleted)
    }

    /// Adds the built-in alarms to a new account.
    pub(super) fn add_built_in_alarms(&mut self, account: &Name) {
        let Ok(account) = account.as_str().parse() else {
            return;
        };
        let defaults = alarm::shipped(self.catalog.version);
        let alarms = built_in_alarms(&defaults, account).map(|alarm| (alarm.name.clone(), alarm));
        Arc::make_mut(self.catalog).alarms.extend(alarms);
    }

    /// Removes the statuses and log records of an account's alarms.
    pub(super) fn remove_alarm_state(&mut self, account: &Name) {
        let mut alarms: Vec<_> = self.catalog.alarm_states.keys().cloned().collect();
        alarms.retain(|alarm| belongs_to(alarm, account));
        for alarm in &alarms {
            self.set_status(alarm, None);
        }

        let records = self.catalog.alarm_log.values();
        let records = records.filter(|record| belongs_to(&record.alarm, account));
        for number in Vec::from_iter(records.map(|record| record.number)) {
            self.remove_alarm_record(number);
        }
    }

    /// Removes an alarm's status. Logs that the alarm has cleared, if its firing was announced.
    fn clear(&mut self, alarm: &Alarm) {
        let Some(status) = self.catalog.alarm_states.get(&alarm.name).cloned() else {
            return;
        };

        let announced = status
            .firing
            .iter()
            .filter(|(_, firing)| firing.notified_at.is_some());
        let objects =
            Vec::from_iter(announced.map(|(name, firing)| ObjectValue::new(name, firing)));
        if !objects.is_empty() {
            let changes = AlarmChanges::new(NewsKind::Cleared, false, objects);
            let rule = &alarm.settings.config;
            let notifiers = self.notifiers_of(alarm);
            self.append_record(&alarm.name, rule, self.at(), changes, &notifiers);
        }

        self.set_status(&alarm.name, None);
    }

    /// The notifiers that an alarm lists, and for a built-in one, those that get all of these.
    fn notifiers_of(&self, alarm: &Alarm) -> Vec<Name> {
        let mut names = alarm.settings.config.notify.clone();
        let account = alarm.name.account();
        let notifiers = self.catalog.notifiers.values();
        let general = Vec::from_iter(notifiers.filter(|notifier| {
            notifier.settings.config.built_in_alarms
                && notifier.name.account() == account
                && !names.contains(&notifier.name)
        }));
        if general.is_empty() {
            return names;
        }

        let defaults = alarm::shipped(self.catalog.version);
        let mut built_in = built_in_alarms(&defaults, account.unwrap_or_default());
        if built_in.any(|default| default.name == alarm.name) {
            names.extend(general.iter().map(|notifier| notifier.name.clone()));
        }
        names
    }

    /// Logs a test notification for a notifier.
    pub(super) fn test_notifier(&mut self, name: &Name) -> ChangeResult {
        if !self.catalog.notifiers.contains_key(name) {
            return Err(Refusal::NotifierNotFound(name.to_string()));
        }
        let changes = AlarmChanges::new(NewsKind::Test, false, Vec::new());
        let notify = std::slice::from_ref(name);
        let number = self.append_record(name, &AlarmConfig::example(), self.at(), changes, notify);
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
        if let Some(mut record) = record.map(|record| AlarmLogEntry::clone(record)) {
            let mut deliveries = record.notifications.iter_mut();
            let pending =
                deliveries.find(|delivery| delivery.notifier == *notifier && delivery.waits());
            if let Some(delivery) = pending {
                delivery.ended_at = Some(self.at());
                delivery.failure = failure;
                self.write_record(record);
            }
        }
        Outcome::AlarmNoted(number)
    }

    /// Appends a record to the alarm log, and returns its number.
    fn append_record(
        &mut self,
        alarm: &Name,
        rule: &AlarmConfig,
        at: Timestamp,
        changes: AlarmChanges,
        notify: &[Name],
    ) -> u64 {
        let newest = self.catalog.alarm_log.get_max();
        let number = newest.map_or(0, |(number, _)| *number) + 1;

        let notifiers = if changes.silenced { &[] } else { notify };
        let deliveries = notifiers.iter().map(|notifier| AlarmDelivery {
            notifier: notifier.clone(),
            ended_at: None,
            failure: None,
        });
        self.write_record(AlarmLogEntry {
            number,
            at,
            alarm: alarm.clone(),
            rule: rule.clone(),
            notifications: deliveries.collect(),
            transition: changes,
        });

        if self.catalog.alarm_log.len() > limit::ALARM_RECORDS_MAX {
            self.remove_alarm_record(record_to_drop(&self.catalog.alarm_log).unwrap_or(number));
        }
        number
    }

    fn remove_alarm_record(&mut self, number: u64) {
        self.tables.remove(&keys::alarm_record(number));
        self.edit_alarm_state().alarm_log.remove(&number);
    }

    fn write_record(&mut self, record: AlarmLogEntry) {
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
            self.edit_alarm_state().alarm_states.remove(alarm);
            return;
        };

        let alarm = alarm.clone();
        let row = StatusRow { alarm, status };
        self.tables.put(&key, row::encode_json(&row));
        let statuses = &mut self.edit_alarm_state().alarm_states;
        statuses.insert(row.alarm, Arc::new(row.status));
    }

    /// Returns the catalog for a change of alarm state. No plan depends on such a change, so it
    /// takes no revision.
    fn edit_alarm_state(&mut self) -> &mut Catalog {
        self.state.unrevised_changes += 1;
        Arc::make_mut(self.catalog)
    }

    /// Names a notifier that delivers to `to`, for an error message.
    pub(super) fn notifier_to(&self, to: DestinationRef<'_>) -> Option<String> {
        let notifier = self.catalog.notifiers.values().find(|notifier| {
            let destination = notifier.settings.config.inside();
            destination.is_some_and(|destination| destination.as_ref() == to)
        })?;
        Some(format!("notifier {:?}", notifier.name))
    }
}

/// Selects the record to drop from a full log: in the account with the most records, the oldest one
/// without pending notifications, or else the oldest.
fn record_to_drop(log: &SharedMap<u64, Arc<AlarmLogEntry>>) -> Option<u64> {
    let mut counts = BTreeMap::<_, usize>::new();
    for record in log.values() {
        *counts.entry(record.alarm.account()).or_default() += 1;
    }
    let (account, _) = counts.into_iter().max_by_key(|(_, count)| *count)?;

    let records = || {
        log.values()
            .filter(move |record| record.alarm.account() == account)
    };
    let finished = records().find(|record| !record.waits());
    finished
        .or_else(|| records().next())
        .map(|record| record.number)
}

/// Returns an account's built-in alarms. Only the default account gets those on the broker itself.
fn built_in_alarms(
    defaults: &[(Name, AlarmConfig)],
    account: Account,
) -> impl Iterator<Item = Arc<Alarm>> {
    let applies = move |config: &AlarmConfig| account.is_default() || !config.is_on_broker();
    let defaults = defaults.iter().filter(move |(_, config)| applies(config));
    defaults.map(move |(name, config)| {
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
    let defaults = alarm::shipped(format);
    let accounts = accounts
        .keys()
        .filter_map(|name| name.as_str().parse().ok());
    let accounts = accounts.chain([Account::DEFAULT]);
    let built_in = accounts.flat_map(|account| built_in_alarms(&defaults, account));
    let mut alarms: ByName<AlarmConfig> =
        built_in.map(|alarm| (alarm.name.clone(), alarm)).collect();

    alarms.extend(named::open::<AlarmConfig>(tables)?);
    Ok(alarms)
}

pub(super) fn open_statuses(
    tables: &dyn Tables,
) -> Result<SharedMap<Name, Arc<AlarmStatus>>, Fault> {
    let mut statuses = SharedMap::new();
    each_tagged(tables, keys::ALARM_STATUS, |_, value| {
        let row: StatusRow = row::decode_json("the state of an alarm", value)?;
        statuses.insert(row.alarm, Arc::new(row.status));
        Ok(())
    })?;
    Ok(statuses)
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

    let mut with_status = catalog.alarm_states.keys();
    if let Some(name) = with_status.find(|name| !catalog.alarms.contains_key(*name)) {
        violations.push(format!("alarm {name} is firing but does not exist"));
    }
}
