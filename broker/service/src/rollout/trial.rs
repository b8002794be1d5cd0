//! Runs a plugin version on sample or stored events without delivering them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use millrace_model::config::plugin::{Description, World};
use millrace_model::config::subscription::PluginBinding;
use millrace_model::document::JsonDocument;
use millrace_model::exact::lossless;
use millrace_model::messaging::state::{self, Entry};
use millrace_model::rollout::trial::{StoredEvents, Trial, TrialCase, TrialOutcome, TrialRequest};
use millrace_model::router::ConfigureError;
use millrace_model::{Event, Name, Problem, Timestamp, limit, problem};
use serde_json::value::{RawValue, to_raw_value};
use serde_json::{Map, Value};

use crate::auth::access::{Action, Resource};
use crate::messaging::plugin_state::StepMemory;
use crate::{Charge, EventSelection, Principal, Rollout, ServiceError};

/// How long a trial may take.
const TRIAL_MAX: Duration = Duration::from_secs(5);

/// What a plugin made of one event of a trial.
#[derive(Debug)]
pub struct TrialResult {
    /// The name of the case.
    pub name: Option<String>,
    /// The id of the event.
    pub event: String,
    /// The answer.
    pub tried: TrialOutcome,
    /// Whether the answer is what the case expects; `None` when it expects nothing.
    pub is_expected: Option<bool>,
}

/// The events of a trial, each with its case.
type Events = Vec<(Event, Option<TrialCase>)>;

impl Rollout<'_> {
    /// Runs a plugin version on the events of a trial: all at once, and again one by one.
    ///
    /// # Errors
    /// `plugin_not_found`, `invalid_version`, what is wrong with the trial,
    /// `plugin_refused_config`, `out_of_range` when it takes too long, or what keeps the plugin
    /// from being run.
    pub async fn try_plugin(
        self,
        principal: Principal,
        (name, version): (&Name, &str),
        trial: Trial,
    ) -> Result<Vec<TrialResult>, ServiceError> {
        self.auth()
            .authorize(principal, Action::Use, Resource::Plugin(name.as_str()))
            .await?;
        let version = self
            .catalog()
            .plugin_version(principal, name, version)
            .await?;
        let config = trial.config.clone();
        let config = config.unwrap_or_else(|| JsonDocument(Value::Object(Map::new())));
        let problems = self.catalog().config_problems(&version, &config).await?;
        ServiceError::check(problem::below("/config", problems))?;
        let destinations: Vec<_> = trial.destinations.iter().map(Name::to_string).collect();
        let binding = PluginBinding {
            name: name.clone(),
            version: version.version.clone(),
            config: config.clone(),
        };
        let router = self.context.router();
        let configured = router.configure(version.clone(), binding, destinations.clone());
        configured.await.map_err(refused)?;
        let old_state = old_state(&version.description, &trial)?;
        let now = self.context.clock().now();
        let (accepted_at, events, _charge) = self.trial_events(principal, trial, now).await?;
        let (events, cases): (Vec<_>, Vec<_>) = events.into_iter().unzip();
        let remembers = version.description.world == World::Stateful;
        let request = TrialRequest {
            memory: remembers.then(|| Arc::new(StepMemory::empty()) as _),
            version,
            config,
            destinations,
            events: events.clone(),
            accepted_at,
            old_state,
        };
        let tried = tokio::time::timeout(TRIAL_MAX, router.trial(request)).await;
        let too_long = "the plugin took longer than 5 seconds: use fewer events";
        let tried =
            tried.map_err(|_| ServiceError::problem("/cases", "out_of_range", too_long))??;
        let results = tried.into_iter().zip(events).zip(cases);
        Ok(results
            .map(|((tried, event), case)| judge(tried, event, case))
            .collect())
    }

    /// The events with their room, and when they were accepted.
    async fn trial_events(
        self,
        principal: Principal,
        trial: Trial,
        now: Timestamp,
    ) -> Result<(Timestamp, Events, Option<Charge>), ServiceError> {
        let (pointer, code) = ("/accepted_at", "invalid_value");
        let read = |text: &str| {
            let wrong =
                || ServiceError::problem(pointer, code, "must be a time like 2026-01-31T12:00:00Z");
            Timestamp::read(text).ok_or_else(wrong)
        };
        let given = trial.accepted_at.as_deref().map(read).transpose()?;
        match trial.stored {
            Some(stored) if trial.cases.is_empty() => {
                let (accepted_at, events, charge) = self.stored_events(principal, &stored).await?;
                Ok((given.or(accepted_at).unwrap_or(now), events, Some(charge)))
            }
            Some(_) => {
                let detail = "a trial takes either cases or stored events, not both";
                Err(ServiceError::problem("/stored", "invalid_value", detail))
            }
            None => {
                let most = u64::from(limit::PAGE_ITEMS_MAX);
                ServiceError::check_range("/cases", trial.cases.len() as u64, 1, most)?;
                let events = trial.cases.into_iter().enumerate().map(read_case);
                Ok((
                    given.unwrap_or(now),
                    events.collect::<Result<_, _>>()?,
                    None,
                ))
            }
        }
    }

    /// Events that a topic keeps, and when the first of them was accepted.
    async fn stored_events(
        self,
        principal: Principal,
        stored: &StoredEvents,
    ) -> Result<(Option<Timestamp>, Events, Charge), ServiceError> {
        let limit = stored.limit.unwrap_or(limit::PAGE_ITEMS_DEFAULT);
        ServiceError::check_range(
            "/stored/limit",
            limit.into(),
            1,
            limit::PAGE_ITEMS_MAX.into(),
        )?;
        let wanted = EventSelection::From(stored.from_sequence);
        let found = self
            .messaging()
            .topic_events(principal, stored.topic.as_str(), wanted, limit);
        let found = found.await?;
        let accepted_at = found.items.first().map(|(kept, _)| kept.accepted_at);
        let events = found.items.into_iter().map(|(_, text)| {
            let event = Event::from_json(text);
            event
                .map(|event| (event, None))
                .map_err(|_| ServiceError::bug("a stored event cannot be read"))
        });
        Ok((accepted_at, events.collect::<Result<_, _>>()?, found.charge))
    }
}

/// What the version has to migrate before its events come.
fn old_state(description: &Description, trial: &Trial) -> Result<Vec<Entry>, ServiceError> {
    if !trial.old_state.is_empty() && !description.migrates {
        let detail = "the version has no `migrate`";
        return Err(ServiceError::problem(
            "/old_state",
            "conflicting_settings",
            detail,
        ));
    }
    let entry = |(key, text): (&String, &String)| {
        let value = state::Value {
            bytes: Bytes::from(text.clone()),
            expires_at: None,
        };
        (key.clone(), value)
    };
    Ok(trial.old_state.iter().map(entry).collect())
}

/// A plugin that does not take its configuration, in the words of a trial.
fn refused(error: ConfigureError) -> ServiceError {
    let ConfigureError::Refused(problems) = error else {
        return error.into();
    };
    let first = problems.first();
    let detail = first.map_or_else(String::new, |one| {
        format!("{}: {}", one.pointer, one.detail)
    });
    let detail = format!("the plugin refuses its configuration: {detail}");
    ServiceError::problem("/config", "plugin_refused_config", detail)
}

/// The event of a case. The attributes that every event has need not be written.
fn read_case((at, case): (usize, TrialCase)) -> Result<(Event, Option<TrialCase>), ServiceError> {
    let pointer = format!("/cases/{at}/event");
    let text = lossless::compact(case.event.get());
    let Ok(mut event) = serde_json::from_str::<BTreeMap<String, Box<RawValue>>>(&text) else {
        let detail = "an event must be a JSON object, with its data in the member `data`";
        return Err(ServiceError::problem(&pointer, "invalid_value", detail));
    };
    let id = at.to_string();
    let defaults = [
        ("specversion", "1.0"),
        ("id", id.as_str()),
        ("source", "/trial"),
        ("type", "trial"),
    ];
    for (name, value) in defaults {
        let value = to_raw_value(value).expect("a string is JSON");
        event.entry(name.to_owned()).or_insert(value);
    }
    let event = serde_json::to_vec(&event).expect("all member names are strings");
    let event = Event::from_json(Bytes::from(event));
    let event = event.map_err(|problems: Vec<Problem>| {
        ServiceError::Problems(problem::below(&pointer, problems))
    })?;
    Ok((event, Some(case)))
}

fn judge(tried: TrialOutcome, event: Event, case: Option<TrialCase>) -> TrialResult {
    let (name, expect) = case.map_or((None, None), |case| (case.name, case.expect));
    let is_met = |expect: Box<RawValue>| {
        let answer = serde_json::to_vec(&tried.answer).unwrap_or_default();
        let values = lossless::value(expect.get().as_bytes()).zip(lossless::value(&answer));
        values.is_some_and(|(expected, answer)| fits(&expected, &answer)) && tried.alone.is_none()
    };
    let is_expected = expect.map(is_met);
    TrialResult {
        name,
        event: event.id,
        is_expected,
        tried,
    }
}

/// Whether an answer contains everything that the case expects. For a rejection, the case may give
/// the code alone.
fn fits(expected: &Value, answer: &Value) -> bool {
    match (expected, answer) {
        (Value::Object(expected), Value::Object(answer)) => expected
            .iter()
            .all(|(name, value)| answer.get(name).is_some_and(|answer| fits(value, answer))),
        (Value::Array(expected), Value::Array(answer)) => {
            expected.len() == answer.len()
                && expected
                    .iter()
                    .zip(answer)
                    .all(|(one, answer)| fits(one, answer))
        }
        (Value::String(code), Value::Object(reason)) => {
            reason.get("code").is_some_and(|own| own == code)
        }
        _ => expected == answer,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn what_is_not_expected_does_not_matter() {
        let output =
            json!({"to": ["eu"], "attributes": {"tenant": "a"}, "data": {"n": 3, "m": [1, 2]}});
        let answer = json!({"outputs": [output]});
        for fine in [
            json!({"outputs": [{"to": ["eu"]}]}),
            json!({"outputs": [{"data": {"n": 3}}]}),
            json!({}),
        ] {
            assert!(fits(&fine, &answer), "{fine}");
        }
        for wrong in [
            json!({"outputs": []}),
            json!({"outputs": [{"data": {"m": [1]}}]}),
            json!({"outputs": [{"data": {"n": 4}}]}),
            json!({"keep": true}),
        ] {
            assert!(!fits(&wrong, &answer), "{wrong}");
        }
        let rejected = json!({"reject": {"code": "bad_order", "detail": "no total"}});
        assert!(fits(&json!({"reject": "bad_order"}), &rejected));
        assert!(!fits(&json!({"reject": "no_luck"}), &rejected));
    }
}
