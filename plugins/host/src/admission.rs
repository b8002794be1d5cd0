//! Admission: a plugin changes or refuses events before their topic takes them in.

use std::iter;
use std::sync::Arc;

use millrace_model::Event;
use millrace_model::decision::Verdict as Word;
use millrace_model::router::{Admitted, PlanError, PlanRequest, Rejection};

use crate::edit;
use crate::failure::Failure;
use crate::instance::Decision;
use crate::planner::decide;
use crate::ready_route::Routes;
use crate::shared::Shared;

/// Asks the plugin of the topic about all events.
///
/// # Errors
/// [`PlanError`] when there is no instance or no component now: no event is admitted then.
pub(crate) async fn run(
    shared: &Arc<Shared>,
    routes: &Routes,
    request: &PlanRequest,
) -> Result<Vec<Admitted>, PlanError> {
    let route = routes.get(shared, &request.route, &request.catalog).await?;
    let events: Vec<&Event> = request.events.iter().collect();
    let Some(chain) = &route.admission else {
        return Ok(iter::repeat_n(Ok(None), events.len()).collect());
    };
    let room = shared.room();
    let verdicts = decide(chain, &events, (request.accepted_at, None), &room).await?;
    let admitted = events.into_iter().zip(verdicts).map(|(event, verdict)| {
        let admitted = follow(event, verdict.said);
        chain.count(
            0,
            match admitted {
                Ok(_) => Word::Delivered,
                Err(_) => Word::Rejected,
            },
        );
        admitted
    });
    Ok(admitted.collect())
}

/// Applies the plugin's answer to an event. Everything but a clear yes refuses the event.
fn follow(event: &Event, said: Result<Decision, Failure>) -> Admitted {
    let changed = match said {
        Ok(Decision::Keep(true)) => return Ok(None),
        Ok(Decision::Refuse(why)) => return Err(Rejection::ByAdmission(why)),
        Ok(Decision::NoRoom) => return Err(Rejection::PlansTooLarge),
        Ok(Decision::Outputs(outputs)) => match <[_; 1]>::try_from(outputs) {
            Ok([output]) if edit::is_untouched(&output) => return Ok(None),
            Ok([output]) => edit::edited(event, output, None),
            Err(_) => Err(Failure::contract(
                "an admission plugin must return exactly one event",
            )),
        },
        Ok(Decision::Keep(false) | Decision::To(_) | Decision::Handled(..)) => {
            Err(Failure::contract("the plugin is not an admission plugin"))
        }
        Err(failure) => Err(failure),
    };
    changed.map(Some).map_err(|failure| {
        let Failure { code, detail, .. } = failure;
        Rejection::AdmissionFailed { code, detail }
    })
}
