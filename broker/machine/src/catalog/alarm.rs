//! Alarms, notifiers and silences of the catalog, how each alarm stands, and the log of what they
//! have said.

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
use super::named::{self, Plain};
use super::{Changed, Changing, check};
use crate::storage::keys;
use crate::storage::scan::each_tagged;

impl Plain for AlarmConfig {
    const IS_LIMITED_BY_ACCOUNT: bool = true;

    fn check(&self, catalog: &Catalog) -> Result<(), Refusal> {
        let is_there = |name: &&Name| catalog.notifiers.contains_key(*name);
        match self.notify.iter().find(|name| !is_there(name)) {
            Some(missing) => Err(Refusal::NotifierNotFound(missing.to_string())),
            None => Ok(()),
        }
    }
}

impl Plain for NotifierConfig {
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

impl Plain for SilenceConfig {
    const IS_LIMITED_BY_ACCOUNT: bool = true;
}

/// The row of how an alarm stands.
#[derive(Serialize, Deserialize)]
struct Row {
    alarm: Name,
    standing: AlarmStatus,
}

impl Changing<'_> {
    /// Notes what an alarm says, unless it was changed, or has said something else, since it was
    /// looked at.
    pub(super) fn note_alarm(&mut self, note: AlarmEvaluation) -> Changed {
        let alarm = self.catalog.alarms.get(&note.alarm).cloned();
        let alarm = alarm.ok_or_else(|| Refusal::AlarmNotFound(note.alarm.to_string()))?;
        check(Expect::Version(note.version), Some(alarm.settings.version))?;
        let standing = self.catalog.standing.get(&note.alarm);
        if standing.map_or(0, |it| it.last) != note.last {
            return Err(Refusal::PreconditionFailed(Some(alarm.settings.version)));
        }
        let mut last = note.last;
        for news in note.news {
            let rule = &alarm.settings.config;
            last = self.log(&note.alarm, rule, (note.at, news), &rule.notify);
        }
        let firing = note.firing;
        self.stand(&note.alarm, Some(AlarmStatus { firing, last }));
        Ok(Outcome::AlarmNoted(last))
    }

    /// Deletes an alarm, and clears it if it fires. A built-in alarm returns to its default.
    pub(super) fn delete_alarm(&mut self, name: &Name, expect: Expect) -> Changed {
        let before = self.catalog.alarms.get(name).cloned();
        let is_own = |alarm: &Arc<Alarm>| alarm.settings.version == Revision(0);
        if before.as_ref().is_some_and(is_own) {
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

    /// Gives a new account the alarms that every account has.
    pub(super) fn ship_alarms(&mut self, account: &Name) {
        let Ok(account) = account.as_str().parse() else {
            return;
        };
        let all = alarm::shipped(self.catalog.version);
        let shipped = shipped(&all, account).map(|alarm| (alarm.name.clone(), alarm));
        Arc::make_mut(self.catalog).alarms.extend(shipped);
    }

    /// Forgets the alarms of an account, whom they tell, and all that they have said.
    pub(super) fn forget_alarms(&mut self, account: &Name) {
        let is_own = |name: &Name| account_of(name).as_deref() == Some(account.as_str());
        let standing = self.catalog.standing.keys();
        let standing: Vec<_> = standing.filter(|name| is_own(name)).cloned().collect();
        standing.iter().for_each(|alarm| self.stand(alarm, None));
        let log = self.catalog.alarm_log.values();
        let log: Vec<_> = log
            .filter(|record| is_own(&record.alarm))
            .map(|record| record.number)
            .collect();
        log.into_iter()
            .for_each(|record| self.forget_record(record));
    }

    /// Forgets the state of an alarm, and logs that it has cleared if notifiers were told that it
    /// fires.
    fn clear(&mut self, alarm: &Alarm) {
        let Some(standing) = self.catalog.standing.get(&alarm.name).cloned() else {
            return;
        };
        let told = standing
            .firing
            .iter()
            .filter(|(_, it)| it.told_at.is_some());
        let told: Vec<_> = told
            .map(|(name, fired)| ObjectValue::new(name, fired))
            .collect();
        if !told.is_empty() {
            let news = AlarmChanges::new(NewsKind::Cleared, false, told);
            let rule = &alarm.settings.config;
            self.log(&alarm.name, rule, (self.at(), news), &rule.notify);
        }
        self.stand(&alarm.name, None);
    }

    /// Logs a test notification for a notifier.
    pub(super) fn test_notifier(&mut self, name: &Name) -> Changed {
        if !self.catalog.notifiers.contains_key(name) {
            return Err(Refusal::NotifierNotFound(name.to_string()));
        }
        let news = AlarmChanges::new(NewsKind::Test, false, Vec::new());
        let notify = std::slice::from_ref(name);
        let number = self.log(name, &AlarmConfig::example(), (self.at(), news), notify);
        Ok(Outcome::AlarmNoted(number))
    }

    /// Notes that a notifier was told of a record, or given up. Nothing changes if that is known,
    /// or if the record is forgotten.
    pub(super) fn end_telling(
        &mut self,
        number: u64,
        notifier: &Name,
        failure: Option<String>,
    ) -> Outcome {
        let record = self.catalog.alarm_log.get(&number);
        if let Some(mut record) = record.map(|record| Record::clone(record)) {
            let mut telling = record.telling.iter_mut();
            let telling = telling.find(|it| it.notifier == *notifier && it.waits());
            if let Some(telling) = telling {
                telling.ended_at = Some(self.at());
                telling.failure = failure;
                self.write_record(record);
            }
        }
        Outcome::AlarmNoted(number)
    }

    /// Adds a record, and gives its number.
    fn log(
        &mut self,
        alarm: &Name,
        rule: &AlarmConfig,
        (at, news): (Timestamp, AlarmChanges),
        notify: &[Name],
    ) -> u64 {
        let newest = self.catalog.alarm_log.get_max();
        let number = newest.map_or(0, |(number, _)| *number) + 1;
        let notify = notify.iter().filter(|_| !news.silenced);
        let telling = notify.map(|notifier| AlarmDelivery {
            notifier: notifier.clone(),
            ended_at: None,
            failure: None,
        });
        self.write_record(Record {
            number,
            at,
            alarm: alarm.clone(),
            rule: rule.clone(),
            telling: telling.collect(),
            news,
        });
        if self.catalog.alarm_log.len() > limit::ALARM_RECORDS_MAX {
            let last = superfluous(&self.catalog.alarm_log).unwrap_or(number);
            self.forget_record(last);
        }
        number
    }

    fn forget_record(&mut self, number: u64) {
        self.tables.remove(&keys::alarm_record(number));
        self.alarms_changed().alarm_log.remove(&number);
    }

    fn write_record(&mut self, record: Record) {
        let key = keys::alarm_record(record.number);
        self.tables.put(&key, row::encode_json(&record));
        let log = &mut self.alarms_changed().alarm_log;
        log.insert(record.number, Arc::new(record));
    }

    /// Keeps how an alarm stands, or forgets it.
    fn stand(&mut self, alarm: &Name, standing: Option<AlarmStatus>) {
        let key = keys::named(keys::STANDING, alarm);
        let Some(standing) = standing else {
            self.tables.remove(&key);
            self.alarms_changed().standing.remove(alarm);
            return;
        };
        let alarm = alarm.clone();
        let row = Row { alarm, standing };
        self.tables.put(&key, row::encode_json(&row));
        let all = &mut self.alarms_changed().standing;
        all.insert(row.alarm, Arc::new(row.standing));
    }

    /// The catalog, for a change that is no revision: no plan follows from it.
    fn alarms_changed(&mut self) -> &mut Catalog {
        self.state.alarms += 1;
        Arc::make_mut(self.catalog)
    }

    /// The notifier that tells a queue or topic, in words, if there is one.
    pub(super) fn notifier_to(&self, to: DestinationRef<'_>) -> Option<String> {
        let mut notifiers = self.catalog.notifiers.values();
        let tells = |it: &&Arc<Notifier>| {
            let inside = it.settings.config.inside();
            inside.is_some_and(|inside| inside.as_ref() == to)
        };
        notifiers
            .find(tells)
            .map(|it| format!("notifier {:?}", it.name))
    }
}

/// The record to drop when the log is full. It is from the account with the most records: the
/// oldest that no notifier waits for, or else the oldest.
fn superfluous(log: &SharedMap<u64, Arc<Record>>) -> Option<u64> {
    let mut counts = BTreeMap::<_, usize>::new();
    for record in log.values() {
        *counts.entry(record.alarm.account()).or_default() += 1;
    }
    let (account, _) = counts.into_iter().max_by_key(|(_, count)| *count)?;
    let own = || log.values().filter(move |it| it.alarm.account() == account);
    let ended = own().find(|record| !record.waits());
    ended.or_else(|| own().next()).map(|record| record.number)
}

/// The alarms `all` as an account has them before anybody changes them.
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

/// Reads the alarms, with those that every account has.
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

/// Reads how alarms stand.
pub(super) fn open_standing(
    tables: &dyn Tables,
) -> Result<SharedMap<Name, Arc<AlarmStatus>>, Fault> {
    let mut all = SharedMap::new();
    each_tagged(tables, keys::STANDING, |_, value| {
        let row: Row = row::decode_json("the state of an alarm", value)?;
        all.insert(row.alarm, Arc::new(row.standing));
        Ok(())
    })?;
    Ok(all)
}

/// What alarms and notifiers refer to is there, and so is each alarm that stands somehow.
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
    let mut standing = catalog.standing.keys();
    if let Some(name) = standing.find(|name| !catalog.alarms.contains_key(*name)) {
        violations.push(format!("alarm {name} is firing but does not exist"));
    }
}
