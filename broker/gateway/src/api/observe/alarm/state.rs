//! `GET /v1/alarm-states` and `GET /v1/alarm-log`: how alarms stand, and what they have said.

use http::StatusCode;
use millrace_model::alarm::{NewsKind, Record, Seen, Severity, Telling};
use millrace_model::{Name, Timestamp};
use millrace_service::{AlarmState, AlarmStatesQuery, AlarmView};
use serde::Serialize;
use serde_json::Number;
use utoipa::ToSchema;

use crate::api::observe::history::Value;
use crate::http::call::Call;
use crate::http::page::Page;
use crate::http::query::{Kind, LIMIT, Param, SEQUENCE_MAX};
use crate::http::{json, rfc3339};
use crate::problem::Failure;
use crate::response::Response;

const ALARM: Param = Param {
    name: "alarm",
    kind: Kind::Text,
    about: "Only this alarm.",
};

/// The parameters of the states.
pub(crate) const STATES_OF: &[Param] = &[
    ALARM,
    Param {
        name: "state",
        kind: Kind::Word(&["ok", "pending", "firing", "silenced"]),
        about: "Only this state; all but `ok` when absent.",
    },
    LIMIT,
    Param {
        name: "after",
        kind: Kind::Text,
        about: "Only states behind this one: the `next` of the page before.",
    },
];

/// The parameters of the log.
pub(crate) const LOG: &[Param] = &[
    ALARM,
    LIMIT,
    Param {
        name: "after",
        kind: Kind::Number(0, SEQUENCE_MAX),
        about: "Only older records than this one: the `next` of the page before.",
    },
];

/// The word for a state.
#[derive(Clone, Copy, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
#[schema(as = AlarmStateName)]
pub(crate) enum StateName {
    /// All is well.
    Ok,
    /// The rule holds, and not for long enough yet.
    Pending,
    /// The alarm fires.
    Firing,
    /// It fires, and nobody is told.
    Silenced,
}

impl From<AlarmState> for StateName {
    fn from(state: AlarmState) -> Self {
        match state {
            AlarmState::Ok => Self::Ok,
            AlarmState::Pending => Self::Pending,
            AlarmState::Firing => Self::Firing,
            AlarmState::Silenced => Self::Silenced,
        }
    }
}

/// How an alarm stands for an object.
#[derive(Serialize, ToSchema)]
#[schema(as = AlarmState)]
pub(crate) struct StateView<'a> {
    /// The alarm.
    alarm: &'a Name,
    /// The name of the object.
    object: &'a str,
    state: StateName,
    /// How bad it is.
    severity: Severity,
    /// The series that the alarm watches.
    metric: &'a str,
    /// The value of the last period; of an alarm that fires the one that was told last.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<f64>, nullable = false)]
    value: Option<Value>,
    /// Since when it fires.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(format = DateTime, nullable = false)]
    since: Option<String>,
    /// For when notifiers were told last.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(format = DateTime, nullable = false)]
    notified_at: Option<String>,
}

impl<'a> From<&'a AlarmView> for StateView<'a> {
    fn from(view: &'a AlarmView) -> Self {
        let config = &view.alarm.settings.config;
        let fired = view.fired.as_ref();
        Self {
            alarm: &view.alarm.name,
            object: &view.object,
            state: view.state.into(),
            severity: config.severity,
            metric: &config.metric,
            value: view.value.map(Value),
            since: fired.map(|fired| rfc3339::text(fired.since)),
            notified_at: fired.and_then(|fired| fired.told_at).map(rfc3339::text),
        }
    }
}

/// A page of states.
#[derive(Serialize, ToSchema)]
#[schema(as = AlarmStatePage)]
pub(crate) struct StatesPage<'a> {
    /// The states, by alarm and object.
    items: Vec<StateView<'a>>,
    /// What to pass as `after` for the next page; absent on the last.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    next: Option<String>,
    /// Whether alarms leave objects out: all rules together look at a million at most.
    partial: bool,
}

/// Lists how alarms stand.
pub(crate) async fn list(call: Call) -> Result<Response, Failure> {
    let query = call.query()?;
    let limit = query.limit() as usize;
    let state = query.get("state").and_then(|word| match word {
        "ok" => Some(AlarmState::Ok),
        "pending" => Some(AlarmState::Pending),
        "firing" => Some(AlarmState::Firing),
        "silenced" => Some(AlarmState::Silenced),
        _ => None,
    });
    let wanted = AlarmStatesQuery {
        alarm: query.get("alarm"),
        state,
        after: query.get("after").and_then(|after| after.split_once('/')),
        limit,
    };
    let found = call
        .service()
        .observe()
        .alarm_states(call.principal, wanted)
        .await?;
    let states = &found.states;
    let shown = &states[..states.len().min(limit)];
    let last = shown.last().filter(|_| states.len() > limit);
    let page = StatesPage {
        items: shown.iter().map(StateView::from).collect(),
        next: last.map(|last| format!("{}/{}", last.alarm.name, last.object)),
        partial: found.is_partial,
    };
    Ok(json::answer(StatusCode::OK, &page))
}

/// What an alarm has said at one time.
#[derive(Serialize, ToSchema)]
#[schema(as = AlarmRecord)]
pub(crate) struct AlarmRecordView<'a> {
    /// The number of the record: larger than those before.
    sequence: u64,
    /// The end of the period that it is about.
    #[schema(format = DateTime)]
    at: String,
    /// The kind of the change.
    kind: NewsKind,
    /// The alarm; of a test the notifier.
    alarm: &'a Name,
    /// How bad it is.
    severity: Severity,
    /// The series that the alarm watches.
    metric: &'a str,
    /// Up to 100 of the objects that it is about.
    objects: Vec<SeenView<'a>>,
    /// How many others there are.
    more: u64,
    /// Whether nobody is told, because of a silence.
    silenced: bool,
    /// The notifiers that are told.
    notified: Vec<TellingView<'a>>,
}

/// An object as an alarm saw it.
#[derive(Serialize, ToSchema)]
#[schema(as = AlarmObject)]
pub(crate) struct SeenView<'a> {
    /// Its name.
    name: &'a str,
    /// The value of the period.
    #[schema(value_type = f64)]
    value: &'a Number,
    /// Since when the alarm fires, or had fired, for it.
    #[schema(format = DateTime)]
    since: String,
    /// Why a queue was as it was.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    diagnosis: Option<&'a str>,
}

/// Whether a notifier knows of a record.
#[derive(Clone, Copy, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
#[schema(as = AlarmTellingState)]
pub(crate) enum TellingState {
    /// Not yet.
    Waiting,
    /// It does.
    Told,
    /// It was not told, and will not be.
    GivenUp,
}

/// A notifier that is told of a record.
#[derive(Serialize, ToSchema)]
#[schema(as = AlarmTelling)]
pub(crate) struct TellingView<'a> {
    /// The notifier.
    notifier: &'a Name,
    state: TellingState,
    /// When it was told, or given up.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(format = DateTime, nullable = false)]
    at: Option<String>,
    /// Why it was given up.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    reason: Option<&'a str>,
}

impl<'a> From<&'a Record> for AlarmRecordView<'a> {
    fn from(record: &'a Record) -> Self {
        let news = &record.news;
        Self {
            sequence: record.number,
            at: rfc3339::text(record.at),
            kind: news.kind,
            alarm: &record.alarm,
            severity: record.rule.severity,
            metric: &record.rule.metric,
            objects: news.objects.iter().map(SeenView::from).collect(),
            more: news.more,
            silenced: news.silenced,
            notified: record.telling.iter().map(TellingView::from).collect(),
        }
    }
}

impl<'a> From<&'a Seen> for SeenView<'a> {
    fn from(seen: &'a Seen) -> Self {
        Self {
            name: &seen.name,
            value: &seen.value,
            since: rfc3339::text(seen.since),
            diagnosis: seen.diagnosis.as_deref(),
        }
    }
}

impl<'a> From<&'a Telling> for TellingView<'a> {
    fn from(telling: &'a Telling) -> Self {
        let at: Option<Timestamp> = telling.ended_at;
        Self {
            notifier: &telling.notifier,
            state: match (at, &telling.failure) {
                (None, _) => TellingState::Waiting,
                (_, None) => TellingState::Told,
                (_, Some(_)) => TellingState::GivenUp,
            },
            at: at.map(rfc3339::text),
            reason: telling.failure.as_deref(),
        }
    }
}

/// Lists what alarms have said, the newest first.
pub(crate) async fn log(call: Call) -> Result<Response, Failure> {
    let query = call.query()?;
    let limit = query.limit() as usize;
    let (alarm, before) = (query.get("alarm"), query.number("after"));
    let records = call
        .service()
        .observe()
        .alarm_log(call.principal, alarm, before, limit + 1);
    let records = records.await?;
    let shown = &records[..records.len().min(limit)];
    let last = shown.last().filter(|_| records.len() > limit);
    let page = Page {
        items: shown
            .iter()
            .map(|it| AlarmRecordView::from(&**it))
            .collect(),
        next: last.map(|last| last.number.to_string()),
    };
    Ok(json::answer(StatusCode::OK, &page))
}
