//! Backtests: a subscription with its own plugin and with another one, on the same events. Nothing
//! is carried out.
//!
//! Both versions agree on most events. Such events are neither planned nor reported: comparing two
//! decisions costs far less than planning them.

use std::sync::Arc;
use std::time::Duration;

use millrace_model::router::{BacktestRequest, Compared, PlanError, PlanRequest, Scope};
use millrace_model::score::Both;
use millrace_model::{Event, Timestamp};

use crate::binding::Verdict;
use crate::comparison;
use crate::instance::Decision;
use crate::planner::Planner;
use crate::ready_route::{ReadyRoute, Routes};
use crate::room::Room;
use crate::shared::Shared;
use crate::sight::Matcher;

/// Runs both versions on the events that the filter takes.
///
/// # Errors
/// [`PlanError`] when there is no instance or no component now.
pub(crate) async fn run(
    shared: &Arc<Shared>,
    routes: &Routes,
    asked: BacktestRequest,
) -> Result<Vec<Compared>, PlanError> {
    let [own, other] = &asked.versions;
    let ready = |one| ReadyRoute::in_backtest(shared, &asked.route, one, &asked.catalog);
    let (own, other) = (Arc::new(ready(own)?), ready(other)?);
    let names = own.subscriptions[0].targets.names();
    let request = rehearsal(&asked);
    let mut planner = Planner::new(shared, routes, &request);
    planner.keeps = false;
    let mut all = vec![Compared::default(); asked.events.len()];
    let taken = taken(&own, &asked.events).await?;
    for places in taken.chunks(shared.sandbox.limits.batch_events_max) {
        let events: Vec<&Event> = places.iter().map(|at| &asked.events[*at]).collect();
        let answers = shared.room();
        let said = said(&own, &events, asked.accepted_at, &answers).await?;
        let others = self::said(&other, &events, asked.accepted_at, &answers).await?;
        for ((at, one), two) in places.iter().zip(said).zip(others) {
            let mut compared = costs(&one, &two);
            if !is_alike(&one, &two, &names) {
                let plans = [(&*own, one), (&other, two)];
                let [one, two] = plans.map(|(route, said)| planner.rehearse(route, *at, said));
                compared.plans = Some(Box::new([one?, two?]));
            }
            all[*at] = compared;
        }
        // Lets waiting publishes run.
        tokio::task::yield_now().await;
    }
    Ok(all)
}

/// The request that plans the events on which the versions disagree.
fn rehearsal(asked: &BacktestRequest) -> PlanRequest {
    PlanRequest {
        catalog: Arc::clone(&asked.catalog),
        route: Arc::clone(&asked.route),
        scope: Scope::Redrive(Arc::clone(&asked.versions[0])),
        events: Arc::clone(&asked.events),
        accepted_at: asked.accepted_at,
        explain: true,
        memory: None,
    }
}

/// Indexes of the events that the filter of the subscription takes. As in a publish, an event over
/// the filter budget reaches no plugin.
async fn taken(route: &Arc<ReadyRoute>, events: &[Event]) -> Result<Vec<usize>, PlanError> {
    let ready = &route.subscriptions[0];
    let mut taken = Vec::new();
    for (at, event) in events.iter().enumerate() {
        let matches = Matcher::default().run(route, event, &mut 0).await?;
        if matches.is_ok_and(|matches| matches.sight(0).is_taken_by(ready)) {
            taken.push(at);
        }
        tokio::task::coop::consume_budget().await;
    }
    Ok(taken)
}

/// What the plugin of a subscription says of events. Without a plugin all of them go on.
async fn said(
    route: &ReadyRoute,
    events: &[&Event],
    accepted_at: Timestamp,
    room: &Room<'_>,
) -> Result<Vec<Verdict>, PlanError> {
    if let Some(chain) = &route.subscriptions[0].chain {
        return chain.run(events, accepted_at, room).await;
    }
    let goes_on = |_| Verdict::of(Ok(Decision::Keep(true)));
    Ok(events.iter().map(goes_on).collect())
}

/// Whether two versions do the same with an event. Two failures count as the same.
fn is_alike(one: &Verdict, other: &Verdict, names: &[String]) -> bool {
    match (&one.said, &other.said) {
        // An answer that was too large to keep is known only after the event is planned again in a
        // smaller batch.
        (Ok(Decision::NoRoom), _) | (_, Ok(Decision::NoRoom)) => false,
        (Ok(one), Ok(other)) => comparison::is_same(one, other, names),
        (one, other) => one.is_err() && other.is_err(),
    }
}

fn costs(one: &Verdict, other: &Verdict) -> Compared {
    let nanoseconds = |time: Duration| u64::try_from(time.as_nanos()).unwrap_or(u64::MAX);
    Compared {
        is_taken: true,
        fuel: Both {
            from: one.fuel,
            to: other.fuel,
        },
        time_ns: Both {
            from: nanoseconds(one.time),
            to: nanoseconds(other.time),
        },
        plans: None,
    }
}
