//! Decides whether a publish is planned again after a failed attempt.

use std::sync::Arc;

use millrace_model::catalog::TopicRoute;
use millrace_model::router::PlanError;
use millrace_model::{Refusal, limit};
use tokio::time::Instant;

use crate::ServiceError;
use crate::context::locate::MOVE_MAX;

/// The state that a publish keeps from one attempt to the next.
#[derive(Default)]
pub(super) struct Retries {
    /// The number of the current attempt, from 1.
    attempt: usize,
    /// When the publish stops waiting for a move. Set by the first `TopicMoving` refusal.
    move_deadline: Option<Instant>,
    last_route: Option<Arc<TopicRoute>>,
}

impl Retries {
    /// Starts an attempt. Returns whether the previous one ran the same plugin versions.
    pub(super) fn begin(&mut self, route: &Arc<TopicRoute>) -> bool {
        self.attempt += 1;
        let previous = self.last_route.replace(Arc::clone(route));
        previous.is_some_and(|it| has_same_versions(&it, route))
    }

    /// Returns whether to retry at once after a planning error. On a later attempt, the request's
    /// own outdated plan may have spent the plugin's fuel.
    pub(super) fn allows_replanning(&self, error: &ServiceError) -> bool {
        matches!(error, ServiceError::Planning(PlanError::FuelSpent(_)))
            && (2..limit::PLAN_ATTEMPTS_MAX).contains(&self.attempt)
    }

    /// Returns the attempt number to back off by, or the refusal if it is final.
    pub(super) fn after_refusal(&mut self, refusal: Refusal) -> Result<usize, Refusal> {
        match refusal {
            Refusal::StalePlan(_) if self.attempt < limit::PLAN_ATTEMPTS_MAX => {}
            Refusal::TopicMoving if self.may_wait_for_move() => {
                // A long wait must leave attempts for the revision that ends the move.
                self.attempt = self.attempt.min(limit::PLAN_ATTEMPTS_MAX / 2);
            }
            refusal => return Err(refusal),
        }
        Ok(self.attempt)
    }

    fn may_wait_for_move(&mut self) -> bool {
        let now = Instant::now();
        now < *self.move_deadline.get_or_insert(now + MOVE_MAX)
    }
}

/// Returns whether two routes have the same topic and subscription versions, in whichever group.
fn has_same_versions(one: &TopicRoute, other: &TopicRoute) -> bool {
    let versions = |route: &TopicRoute| {
        let subscriptions = route.subscriptions.values();
        Vec::from_iter(subscriptions.map(|it| it.settings.version))
    };
    one.topic.settings.version == other.topic.settings.version && versions(one) == versions(other)
}
