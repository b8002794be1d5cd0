//! Runs a plugin version on sample or stored events without delivering them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use millrace_model::config::lookup::pins_problem;
use millrace_model::config::plugin::{Description, World};
use millrace_model::config::subscription::PluginBinding;
use millrace_model::document::JsonDocument;
use millrace_model::exact::lossless;
use millrace_model::messaging::state::{self, Entry};
use millrace_model::observe::printout::{Printed, Printout};
use millrace_model::rollout::trial::{
    SetupCost, StoredEvents, Trial, TrialCase, TrialOutcome, TrialRequest,
};
use millrace_model::router::ConfigureError;
use millrace_model::{Event, Name, PluginVersion, Problem, Timestamp, limit, problem};
use serde_json::value::{RawValue, to_raw_value};
use serde_json::{Map, Value};

use crate::auth::access::{Action, Resource};
use crate::catalog::jq;
use crate::messaging::plugin_state::StepMemory;
use crate::{EventSelection, MemoryReservation, Principal, Rollout, ServiceError};

/// How long a trial may take.
const TRIAL_MAX: Duration = Duration::from_secs(30);

/// The result of a plugin for one event of a trial.
#[derive(Debug)]
pub struct TrialResult {
    /// The name of the case.
    pub name: Option<String>,
    /// The id of the event.
    pub event: String,
    /// The plugin's result.
    pub tried: TrialOutcome,
    /// Whether the result meets the case's expectation; `None` if the case has none.
    pub is_expected: Option<bool>,
}

/// The results of a trial.
#[derive(Debug)]
pub struct TrialReport {
    /// One for each event, in order.
    pub results: Vec<TrialResult>,
    /// Resource usage of the setup. `None` if no instance started.
    pub setup: Option<SetupCost>,
    /// What the plugin has printed in the first pass.
    pub printed: Printed,
}

/// The events of a test run.
struct TrialInput {
    accepted_at: Timestamp,
    /// Each event with its case. Retained events have none.
    events: Vec<(Event, Option<TrialCase>)>,
    /// Keeps the memory of retained events reserved until the trial ends.
    _charge: Option<MemoryReservation>,
}

impl Rollout<'_> {
    /// Runs a plugin version on the events of a trial: all at once, and again one by one.
    ///
    /// # Errors
    /// `plugin_not_found`, `invalid_version`, a validation error, `plugin_refused_config`,
    /// `out_of_range` if the trial takes too long, or a planning error.
    pub async fn try_plugin(
        self,
        principal: Principal,
        name: &Name,
        version: &str,
        trial: Trial,
    ) -> Result<TrialReport, ServiceError> {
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
            lookups: trial.lookups.clone(),
        };
        self.check_trial_pins(principal, &version, &binding).await?;

        let router = self.context.router();
        router
            .configure(version.clone(), binding.clone(), destinations.clone())
            .await
            .map_err(|error| refused(jq::explain_version(&binding, error)))?;
        let old_state = old_state(&version.description, &trial)?;
        let now = self.context.clock().now();
        let input = self.trial_events(principal, trial, now).await?;
        let (events, cases): (Vec<_>, Vec<_>) = input.events.into_iter().unzip();
        let is_stateful = version.description.world == World::Stateful;
        let printout = Printout::default();
        let request = TrialRequest {
            memory: is_stateful.then(|| Arc::new(StepMemory::empty()) as _),
            version,
            config,
            lookups: binding.lookups,
            destinations,
            events: events.clone(),
            accepted_at: input.accepted_at,
            old_state,
            printout: Some(printout.clone()),
        };
        let tried = tokio::time::timeout(TRIAL_MAX, router.trial(request)).await;
        let too_long = "the plugin took longer than 30 seconds: use fewer events";
        let tried =
            tried.map_err(|_| ServiceError::problem("/cases", "out_of_range", too_long))??;
        let results = tried.outcomes.into_iter().zip(events).zip(cases);
        let results = results.map(|((tried, event), case)| to_result(tried, event, case));
        Ok(TrialReport {
            results: results.collect(),
            setup: tried.setup,
            printed: printout.printed(),
        })
    }

    /// Checks the lookups of a trial. Without any, the plugin runs at every format, since it runs
    /// only on this node.
    async fn check_trial_pins(
        self,
        principal: Principal,
        version: &PluginVersion,
        stage: &PluginBinding,
    ) -> Result<(), ServiceError> {
        if stage.lookups.is_empty() {
            return Ok(());
        }
        ServiceError::check(Vec::from_iter(pins_problem(&stage.lookups, "/lookups")))?;

        let api = self.catalog();
        api.authorize_pins(principal, std::slice::from_ref(stage))
            .await?;
        api.check_pins(&*self.context.fresh().await?, version, stage, "")
    }

    /// Reads the events of a trial, from its cases or from a topic.
    async fn trial_events(
        self,
        principal: Principal,
        trial: Trial,
        now: Timestamp,
    ) -> Result<TrialInput, ServiceError> {
        let parse_time = |text: &str| {
            let detail = "must be a time like 2026-01-31T12:00:00Z";
            Timestamp::read(text)
                .ok_or_else(|| ServiceError::problem("/accepted_at", "invalid_value", detail))
        };
        let given = trial.accepted_at.as_deref().map(parse_time).transpose()?;

        match trial.stored {
            Some(stored) if trial.cases.is_empty() => {
                let mut input = self.stored_events(principal, &stored, now).await?;
                input.accepted_at = given.unwrap_or(input.accepted_at);
                Ok(input)
            }
            Some(_) => {
                let detail = "a trial takes either cases or stored events, not both";
                Err(ServiceError::problem("/stored", "invalid_value", detail))
            }
            None => {
                let max = u64::from(limit::PAGE_ITEMS_MAX);
                ServiceError::check_range("/cases", trial.cases.len() as u64, 1, max)?;
                let events = trial
                    .cases
                    .into_iter()
                    .enumerate()
                    .map(|(index, case)| read_case(index, case));
                Ok(TrialInput {
                    accepted_at: given.unwrap_or(now),
                    events: events.collect::<Result<_, _>>()?,
                    _charge: None,
                })
            }
        }
    }

    /// Reads retained events. They count as accepted when the first was, or `now` if there are
    /// none.
    async fn stored_events(
        self,
        principal: Principal,
        stored: &StoredEvents,
        now: Timestamp,
    ) -> Result<TrialInput, ServiceError> {
        let limit = stored.limit.unwrap_or(limit::PAGE_ITEMS_DEFAULT);
        ServiceError::check_range(
            "/stored/limit",
            limit.into(),
            1,
            limit::PAGE_ITEMS_MAX.into(),
        )?;

        let wanted = EventSelection::From(stored.from_sequence);
        let page = self
            .messaging()
            .topic_events(principal, stored.topic.as_str(), wanted, limit);
        let page = page.await?;

        let accepted_at = page.items.first().map(|(kept, _)| kept.accepted_at);
        let events = page.items.into_iter().map(|(_, text)| {
            let event = Event::from_json(text);
            event
                .map(|event| (event, None))
                .map_err(|_| ServiceError::bug("a stored event cannot be read"))
        });
        Ok(TrialInput {
            accepted_at: accepted_at.unwrap_or(now),
            events: events.collect::<Result<_, _>>()?,
            _charge: Some(page.charge),
        })
    }
}

/// Returns the state that the version must migrate before it gets the events.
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

/// Converts a plugin's refusal of its configuration to an error that points into the trial.
fn refused(error: ConfigureError) -> ServiceError {
    let ConfigureError::Refused(problems) = error else {
        return error.into();
    };
    let first = problems.first();
    let detail = first.map_or_else(String::new, |problem| {
        format!("{}: {}", problem.pointer, problem.detail)
    });
    let detail = format!("the plugin refuses its configuration: {detail}");
    ServiceError::problem("/config", "plugin_refused_config", detail)
}

/// Parses the event of a case, and fills in the required attributes that it omits.
fn read_case(index: usize, case: TrialCase) -> Result<(Event, Option<TrialCase>), ServiceError> {
    let pointer = format!("/cases/{index}/event");
    let text = lossless::compact(case.event.get());
    let Ok(mut event) = serde_json::from_str::<BTreeMap<String, Box<RawValue>>>(&text) else {
        let detail = "an event must be a JSON object, with its data in the member `data`";
        return Err(ServiceError::problem(&pointer, "invalid_value", detail));
    };

    let id = index.to_string();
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

fn to_result(tried: TrialOutcome, event: Event, case: Option<TrialCase>) -> TrialResult {
    let (name, expect) = case.map_or((None, None), |case| (case.name, case.expect));
    let is_met = |expect: Box<RawValue>| {
        let actual = serde_json::to_vec(&tried.answer).unwrap_or_default();
        let values = lossless::parse(expect.get().as_bytes()).zip(lossless::parse(&actual));
        values.is_some_and(|(expected, actual)| fits(&expected, &actual)) && tried.alone.is_none()
    };
    let is_expected = expect.map(is_met);
    TrialResult {
        name,
        event: event.id,
        is_expected,
        tried,
    }
}

/// Returns whether a result contains everything that the case expects. For a rejection, the case
/// may give the code alone.
fn fits(expected: &Value, actual: &Value) -> bool {
    match (expected, actual) {
        (Value::Object(expected), Value::Object(actual)) => expected
            .iter()
            .all(|(name, value)| actual.get(name).is_some_and(|actual| fits(value, actual))),
        (Value::Array(expected), Value::Array(actual)) => {
            expected.len() == actual.len()
                && expected
                    .iter()
                    .zip(actual)
                    .all(|(expected, actual)| fits(expected, actual))
        }
        (Value::String(code), Value::Object(reason)) => {
            reason.get("code").is_some_and(|actual| actual == code)
        }
        _ => expected == actual,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn fields_without_an_expectation_are_ignored() {
        let output =
            json!({"to": ["eu"], "attributes": {"tenant": "a"}, "data": {"n": 3, "m": [1, 2]}});
        let actual = json!({"outputs": [output]});
        for fine in [
            json!({"outputs": [{"to": ["eu"]}]}),
            json!({"outputs": [{"data": {"n": 3}}]}),
            json!({}),
        ] {
            assert!(fits(&fine, &actual), "{fine}");
        }
        for wrong in [
            json!({"outputs": []}),
            json!({"outputs": [{"data": {"m": [1]}}]}),
            json!({"outputs": [{"data": {"n": 4}}]}),
            json!({"keep": true}),
        ] {
            assert!(!fits(&wrong, &actual), "{wrong}");
        }
        let rejected = json!({"reject": {"code": "bad_order", "detail": "no total"}});
        assert!(fits(&json!({"reject": "bad_order"}), &rejected));
        assert!(!fits(&json!({"reject": "no_luck"}), &rejected));
    }
}
