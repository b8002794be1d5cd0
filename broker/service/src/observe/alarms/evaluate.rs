//! Evaluates alarms at the end of each period, and records state changes.
//!
//! The catalog leader does this, from the history that every node keeps. A record is committed
//! before notifications are sent (`broker/push`), and is accepted only if it follows the previous
//! record. So even if a leader fails, each change is recorded once and reaches every notifier.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use millrace_model::catalog::Alarm;
use millrace_model::log::command::{CatalogCommand, Expect};
use millrace_model::observe::alarm::{AlarmEvaluation, AlarmStatus, NewsKind};
use millrace_model::observe::metric::Object;
use millrace_model::{
    Account, Catalog, Command, GroupId, Name, Outcome, Proposal, Revision, Timestamp, limit,
};

use super::changes::Changes;
use super::targets::Targets;
use super::view::{self, View};
use crate::context::part::OwnedPart;
use crate::observe::ObserveState;
use crate::{Leadership, Observe, Principal, ServiceError, Supervisor, Task};

/// How often the node checks whether a period has ended.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The sample at the end of a period is available this many seconds later.
const GRACE: u64 = 2;

/// A sample may be this many seconds late.
const LATE_MAX: u64 = 60;

/// How long the diagnosis of a queue may take.
const DIAGNOSIS_MAX: Duration = Duration::from_secs(2);

/// A silence is forgotten so long after its end, in milliseconds: a day.
const SILENCE_KEPT_MS: u64 = 86_400_000;

async fn run(observe: OwnedPart<ObserveState>, task: Task) {
    let observe = observe.part();
    let metrics = &observe.state.metrics;

    // For each alarm, the version and the end of the period that were evaluated last.
    let mut evaluated = BTreeMap::<Name, (Revision, u64)>::new();
    while task.pause(POLL_INTERVAL).await {
        let catalog = observe.context.log().catalog();
        evaluated.retain(|name, _| catalog.alarms.contains_key(name));

        let shares = observe.alarm_shares();
        for alarm in catalog.alarms.values() {
            let objects_max = shares.of(&alarm.name);
            if !is_idle(alarm, objects_max, &catalog) {
                observe
                    .evaluate_if_due(alarm, objects_max, &catalog, &mut evaluated)
                    .await;
            }
        }

        observe.delete_expired_silences(&catalog).await;
        metrics.set_alarms_firing(count_firing(&observe.context.log().catalog()));
    }
    metrics.set_alarms_firing([0; 3]);
}

impl Observe<'_> {
    /// Evaluates the alarms of all accounts while this node leads the catalog.
    pub fn run_alarms(self, supervisor: &Supervisor) {
        supervisor.spawn_while("alarms", Leadership::leads_catalog, self.owned(), run);
    }

    /// Evaluates an alarm if a period has ended since its last evaluation.
    async fn evaluate_if_due(
        self,
        alarm: &Arc<Alarm>,
        objects_max: usize,
        catalog: &Arc<Catalog>,
        evaluated: &mut BTreeMap<Name, (Revision, u64)>,
    ) {
        let end = last_period(
            alarm.settings.config.period_seconds,
            self.context.clock().now(),
        );
        // After a start, the node must not clear what it has yet to find again.
        let config = &alarm.settings.config;
        let start = end.saturating_sub(config.period_seconds);
        if config.metric == "topic.changed_fields" && !self.state.field_changes.were_known_at(start)
        {
            return;
        }

        let evaluation = (alarm.settings.version, end);
        if evaluated.get(&alarm.name) == Some(&evaluation) {
            return;
        }

        match self
            .evaluate_and_record(alarm, objects_max, catalog, end)
            .await
        {
            Ok(true) => drop(evaluated.insert(alarm.name.clone(), evaluation)),
            // Retried in a second: the sample is late, or there is no majority.
            Ok(false) | Err(ServiceError::Unavailable(_)) => {}
            Err(denied) => {
                let alarm = &alarm.name;
                let code = denied.code();
                tracing::warn!(%alarm, code, %denied, "cannot record the state of an alarm");
            }
        }
    }

    /// Evaluates an alarm for the period that ends at `end`, and commits any change of its state.
    /// Returns false if the period must be evaluated again.
    async fn evaluate_and_record(
        self,
        alarm: &Arc<Alarm>,
        objects_max: usize,
        catalog: &Arc<Catalog>,
        end: u64,
    ) -> Result<bool, ServiceError> {
        let is_on_queues = alarm.settings.config.object() == Some(Object::Queue);
        let metric = alarm.settings.config.metric.clone();
        let account = alarm.name.account().unwrap_or_default();

        // With many queues this takes a moment, so it runs on a blocking thread.
        let owned = self.owned();
        let alarm = Arc::clone(alarm);
        let catalog = Arc::clone(catalog);
        let evaluation = tokio::task::spawn_blocking(move || {
            owned.part().evaluate(&alarm, objects_max, &catalog, end)
        })
        .await
        .map_err(|_| ServiceError::bug("an alarm evaluation panicked"))?;
        let Some(mut note) = evaluation else {
            // Give up on a sample that is still missing long after the end of the period.
            return Ok(self.context.clock().now().0 / 1_000 > end + LATE_MAX);
        };
        if note.transitions.is_empty() {
            return Ok(true);
        }

        if is_on_queues {
            self.diagnose_all(account, &mut note).await;
        } else {
            self.name_causes(&metric, account, &mut note);
        }

        let proposal = Proposal::bare(Command::from(CatalogCommand::NoteAlarm(note)));
        let read = |outcome| matches!(outcome, Outcome::AlarmNoted(_)).then_some(());
        let noted = self.context.commit_any(GroupId::CATALOG, proposal, read);
        // A refusal means that the note was based on a stale state: the alarm is evaluated again.
        Ok(noted.await?.is_ok())
    }

    /// Adds the cause to the objects of a series that only says that something has happened.
    fn name_causes(self, metric: &str, account: Account, note: &mut AlarmEvaluation) {
        let cause = |name: &str| match metric {
            "node.sick" => {
                let health = self.context.log().status().health;
                Some(health.sickness(name.parse().ok()?)?.text.clone())
            }
            "node.scrub_overdue" => {
                let node = name.parse().ok()?;
                Some(self.node_scrubs().get(&node)?.describe_delay(node))
            }
            "topic.dropped_early" => {
                let drops = self.state.early_drops.by_topic();
                Some(drops.get(&*account.full(name))?.describe(name))
            }
            "topic.changed_fields" => {
                let catalog = self.context.log().catalog();
                let topic = catalog.topics.get(&*account.full(name))?.topic.id;
                let changes = self.state.field_changes.of(topic);
                Some(
                    changes
                        .iter()
                        .find(|change| !change.is_answered())?
                        .describe(),
                )
            }
            _ => None,
        };

        let firing = note
            .transitions
            .iter_mut()
            .filter(|transition| transition.kind == NewsKind::Firing);
        for object in firing
            .flat_map(|transition| &mut transition.objects)
            .take(limit::ALARM_DIAGNOSES_MAX)
        {
            object.diagnosis = cause(&object.name);
        }
    }

    /// Adds a diagnosis to the queues for which an alarm begins to fire, if one comes in time.
    async fn diagnose_all(self, account: Account, note: &mut AlarmEvaluation) {
        let context = if account.is_default() {
            self.context.clone()
        } else {
            self.context.within(account)
        };
        let observe = self.with(&context);

        let queues = note
            .transitions
            .iter_mut()
            .filter(|transition| transition.kind == NewsKind::Firing && !transition.silenced)
            .flat_map(|transition| &mut transition.objects)
            .take(limit::ALARM_DIAGNOSES_MAX);
        let diagnoses = queues.map(|queue| async {
            let diagnosis = observe.diagnose_alone(&queue.name);
            let findings = tokio::time::timeout(DIAGNOSIS_MAX, diagnosis).await;

            // The alarm fires even if the queue is gone, or its diagnosis takes too long.
            let worst = match findings {
                Ok(Ok(findings)) => findings.into_iter().next(),
                _ => None,
            };
            queue.diagnosis = worst.map(|finding| finding.text);
        });
        join_all(diagnoses).await;
    }

    /// Evaluates an alarm for the period that ends at `end`. Returns `None` if this node lacks the
    /// sample of that time.
    fn evaluate(
        self,
        alarm: &Alarm,
        objects_max: usize,
        catalog: &Catalog,
        end: u64,
    ) -> Option<AlarmEvaluation> {
        let config = &alarm.settings.config;
        let at = Timestamp(end * 1_000);
        let status = catalog.alarm_states.get(&alarm.name);
        let AlarmStatus { firing, last } =
            status.map_or_else(Default::default, |status| (**status).clone());
        let mut changes = Changes::new(config, at, &firing);
        let mut fired_before = firing;

        if config.enabled {
            let view = View::at(self, config, end);
            if !view.knows(end) {
                return None;
            }
            let targets = Targets::of(alarm.name.account().unwrap_or_default(), catalog);
            for object in view::watched(self, config, objects_max, &targets) {
                let fired = fired_before.remove(&object.name);
                let verdict = view.verdict(&object, end, fired.is_some());
                changes.note(&object.name, fired.as_ref(), verdict, || {
                    catalog.silence_of(&alarm.name, &object.name, at).is_some()
                });
            }
        }

        // An object that is gone, or no longer watched, stops firing.
        for (name, fired) in &fired_before {
            changes.clear(name, fired, fired.value.clone());
        }

        let (firing, transitions) = changes.news();
        Some(AlarmEvaluation {
            alarm: alarm.name.clone(),
            version: alarm.settings.version,
            last,
            at,
            firing,
            transitions,
        })
    }

    /// Deletes silences that ended long ago.
    async fn delete_expired_silences(self, catalog: &Catalog) {
        let now = self.context.clock().now();
        let silences = catalog.silences.values();
        for silence in
            silences.filter(|silence| silence.settings.config.to.plus_ms(SILENCE_KEPT_MS) < now)
        {
            let command = CatalogCommand::DeleteSilence {
                name: silence.name.clone(),
                expect: Expect::Version(silence.settings.version),
            };
            if let Err(denied) = self.auth().delete(Principal::BROKER, command).await {
                let silence = &silence.name;
                let code = denied.code();
                tracing::debug!(%silence, code, "cannot delete an expired silence yet");
            }
        }
    }
}

/// The end of the last period whose samples should be complete, in seconds since 1970.
pub(super) fn last_period(seconds: u64, now: Timestamp) -> u64 {
    (now.0 / 1_000).saturating_sub(GRACE) / seconds * seconds
}

/// Whether an alarm needs no evaluation: it is an unchanged built-in one, and its account has none
/// of the resources that it watches. So unused accounts cost nothing.
fn is_idle(alarm: &Alarm, objects_max: usize, catalog: &Catalog) -> bool {
    let is_shipped = alarm.settings.version == Revision(0);
    is_shipped && objects_max == 0 && !catalog.alarm_states.contains_key(&alarm.name)
}

/// For how many objects the alarms of the default account fire, by severity. Operators watch this
/// metric, and critical alarms of other accounts must not wake them.
fn count_firing(catalog: &Catalog) -> [i64; 3] {
    let mut counts = [0; 3];
    let statuses = catalog.alarm_states.iter();
    for (name, status) in statuses.filter(|(name, _)| name.account().is_none()) {
        if let Some(alarm) = catalog.alarms.get(name) {
            let count = i64::try_from(status.firing.len()).unwrap_or(i64::MAX);
            counts[alarm.settings.config.severity as usize] += count;
        }
    }
    counts
}
