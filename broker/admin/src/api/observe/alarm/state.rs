//! `GET /v1/alarm-states` and `GET /v1/alarm-log`: how alarms stand, and what they have said.

use millrace_gateway::http::call::Call;
use millrace_gateway::http::page::Page;
use millrace_gateway::http::query::{Kind, LIMIT, Param};
use millrace_gateway::http::rfc3339;
use millrace_model::observe::alarm::{
    AlarmDelivery, AlarmLogEntry, NewsKind, ObjectValue, Severity,
};
use millrace_model::{Name, Timestamp};
use millrace_service::{AlarmState, AlarmStatesQuery, AlarmView};
use serde::Serialize;
use serde_json::Number;
use utoipa::ToSchema;

use crate::api::observe::history::Value;
use crate::api::param;
use crate::api::reply::{Reply, ok};

const ALARM: Param = param::text("alarm", "Only this alarm.");

/// The parameters of the states.
pub(crate) const STATES_OF: &[Param] = &[
    ALARM,
    Param {
        name: "state",
        kind: Kind::Word(&["ok", "pending", "firing", "silenced"]),
        about: "Only this state; all but `ok` when absent.",
    },
    LIMIT,
    param::text(
        "after",
        "Only states after this one; use `next` from the previous page.",
    ),
];

/// The parameters of the log.
pub(crate) const LOG: &[Param] = &[ALARM, LIMIT, param::OLDER];

/// The state of an alarm.
#[derive(Clone, Copy, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
#[schema(as = AlarmStateName)]
pub(crate) enum StateName {
    /// The condition is not met.
    Ok,
    /// The condition is met, but not yet for long enough.
    Pending,
    /// The alarm is firing.
    Firing,
    /// The alarm is firing, but notifications are silenced.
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

/// The state of an alarm for one object.
#[derive(Serialize, ToSchema)]
#[schema(as = AlarmState)]
pub(crate) struct StateView<'a> {
    /// The alarm.
    alarm: &'a Name,
    /// The name of the object.
    object: &'a str,
    state: StateName,
    /// The severity of the alarm.
    severity: Severity,
    /// The series that the alarm watches.
    metric: &'a str,
    /// The value of the last period; for a firing alarm, the last value notified.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<f64>)]
    value: Option<Value>,
    /// When it started firing.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(format = DateTime)]
    since: Option<String>,
    /// The time of the last notification.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(format = DateTime)]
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
            notified_at: fired.and_then(|fired| fired.notified_at).map(rfc3339::text),
        }
    }
}

/// A page of states.
#[derive(Serialize, ToSchema)]
#[schema(as = AlarmStatePage)]
pub(crate) struct StatesPage<'a> {
    /// The states, by alarm and object.
    items: Vec<StateView<'a>>,
    /// The value of `after` for the next page; absent on the last page.
    #[serde(skip_serializing_if = "Option::is_none")]
    next: Option<String>,
    /// Whether objects were omitted: all rules together evaluate at most a million.
    partial: bool,
}

/// Lists the states of alarms.
pub(crate) async fn list(call: Call) -> Reply {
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

    let observe = call.service().observe();
    let listed = observe.alarm_states(call.principal, wanted).await?;

    let (shown, last) = cut_page(&listed.states, limit);
    let page = StatesPage {
        items: shown.iter().map(StateView::from).collect(),
        next: last.map(|last| format!("{}/{}", last.alarm.name, last.object)),
        partial: listed.is_partial,
    };
    Ok(ok(&page))
}

/// Returns the first `limit` items, and the last of them if more follow.
fn cut_page<T>(items: &[T], limit: usize) -> (&[T], Option<&T>) {
    if items.len() <= limit {
        return (items, None);
    }
    let shown = &items[..limit];
    (shown, shown.last())
}

/// A record of the alarm log.
#[derive(Serialize, ToSchema)]
#[schema(as = AlarmRecord)]
pub(crate) struct AlarmRecordView<'a> {
    /// The sequence of the record, in increasing order.
    sequence: u64,
    /// The end of the period it covers.
    #[schema(format = DateTime)]
    at: String,
    /// The kind of the change.
    kind: NewsKind,
    /// The alarm, or the notifier for a test notification.
    alarm: &'a Name,
    /// The severity of the alarm.
    severity: Severity,
    /// The series that the alarm watches.
    metric: &'a str,
    /// Up to 100 of the affected objects.
    objects: Vec<SeenView<'a>>,
    /// Number of further objects.
    more: u64,
    /// Whether a silence suppressed the notifications.
    silenced: bool,
    /// The notifications for this record.
    notified: Vec<TellingView<'a>>,
}

/// An object as evaluated by an alarm.
#[derive(Serialize, ToSchema)]
#[schema(as = AlarmObject)]
pub(crate) struct SeenView<'a> {
    /// The name.
    name: &'a str,
    /// The value of the period.
    #[schema(value_type = f64)]
    value: &'a Number,
    /// When the alarm started firing for it.
    #[schema(format = DateTime)]
    since: String,
    /// The diagnosis, for a queue.
    #[serde(skip_serializing_if = "Option::is_none")]
    diagnosis: Option<&'a str>,
}

/// The delivery state of a notification.
#[derive(Clone, Copy, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
#[schema(as = AlarmTellingState)]
pub(crate) enum TellingState {
    /// Not yet delivered.
    Waiting,
    /// Delivered.
    Told,
    /// Not delivered, and no longer retried.
    GivenUp,
}

/// The notification of one notifier about a record.
#[derive(Serialize, ToSchema)]
#[schema(as = AlarmTelling)]
pub(crate) struct TellingView<'a> {
    /// The notifier.
    notifier: &'a Name,
    state: TellingState,
    /// When it was delivered or abandoned.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(format = DateTime)]
    at: Option<String>,
    /// Why it was abandoned.
    #[serde(skip_serializing_if = "Option::is_none")]
    reason: Option<&'a str>,
}

impl<'a> From<&'a AlarmLogEntry> for AlarmRecordView<'a> {
    fn from(record: &'a AlarmLogEntry) -> Self {
        let news = &record.transition;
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
            notified: record.notifications.iter().map(TellingView::from).collect(),
        }
    }
}

impl<'a> From<&'a ObjectValue> for SeenView<'a> {
    fn from(seen: &'a ObjectValue) -> Self {
        Self {
            name: &seen.name,
            value: &seen.value,
            since: rfc3339::text(seen.since),
            diagnosis: seen.diagnosis.as_deref(),
        }
    }
}

impl<'a> From<&'a AlarmDelivery> for TellingView<'a> {
    fn from(notifications: &'a AlarmDelivery) -> Self {
        let at: Option<Timestamp> = notifications.ended_at;
        Self {
            notifier: &notifications.notifier,
            state: match (at, &notifications.failure) {
                (None, _) => TellingState::Waiting,
                (_, None) => TellingState::Told,
                (_, Some(_)) => TellingState::GivenUp,
            },
            at: at.map(rfc3339::text),
            reason: notifications.failure.as_deref(),
        }
    }
}

/// Lists the entries of the alarm log, the newest first.
pub(crate) async fn log(call: Call) -> Reply {
    let query = call.query()?;
    let limit = query.limit() as usize;
    let alarm = query.get("alarm");
    let before = query.number("after");

    let observe = call.service().observe();
    let records = observe.alarm_log(call.principal, alarm, before, limit + 1);
    let records = records.await?;

    let (shown, last) = cut_page(&records, limit);
    let page = Page {
        items: shown
            .iter()
            .map(|record| AlarmRecordView::from(&**record))
            .collect(),
        next: last.map(|last| last.number.to_string()),
    };
    Ok(ok(&page))
}
