//! Decides whether a publish is planned again after a failed attempt.

use std::sync::Arc;

use millrace_model::catalog::{Subscription, TopicRoute};
use millrace_model::router::PlanError;
use millrace_model::{Refusal, limit};
use tokio::time::Instant;

use crate::base::backoff;
use crate::context::locate::MOVE_MAX;
use crate::{Context, ServiceError};

/// The state that a publish keeps from one attempt to the next.
#[derive(Default)]
pub(super) struct Retries {
    /// The number of the current attempt, from 1.
    attempt: usize,
    /// When the publish stops waiting for a move. Set by the first `TopicMoving` refusal.
    move_deadline: Option<Instant>,
    /// When the current attempt began, unless it is the first.
    began: Option<Instant>,
    last_route: Option<Arc<TopicRoute>>,
}

impl Retries {
    /// Starts an attempt. Returns whether the previous one ran the same plugin versions.
    pub(super) fn begin(&mut self, route: &Arc<TopicRoute>) -> bool {
        self.attempt += 1;
        let previous = self.last_route.replace(Arc::clone(route));
        previous.is_some_and(|previous| has_same_versions(&previous, route))
    }

    /// Returns whether to retry at once after a planning error. On a later attempt, the request's
    /// own outdated plan may have spent the plugin's fuel.
    pub(super) fn allows_replanning(&self, error: &ServiceError) -> bool {
        matches!(error, ServiceError::Planning(PlanError::FuelSpent(_)))
            && (2..limit::PLAN_ATTEMPTS_MAX).contains(&self.attempt)
    }

    /// Waits for the next attempt, or returns the refusal if it is final.
    pub(super) async fn after_refusal(
        &mut self,
        context: &Context,
        refusal: Refusal,
    ) -> Result<(), Refusal> {
        match refusal {
            Refusal::StalePlan(_) if self.attempt < limit::PLAN_ATTEMPTS_MAX => {
                let took = self.began.map(|began| began.elapsed()).unwrap_or_default();
                context.after_stale_plan(self.attempt, took).await;
            }
            Refusal::TopicMoving if self.may_wait_for_move() => {
                // A long wait must leave attempts for the revision that ends the move.
                self.attempt = self.attempt.min(limit::PLAN_ATTEMPTS_MAX / 2);
                backoff::wait(self.attempt).await;
            }
            refusal => return Err(refusal),
        }
        self.began = Some(Instant::now());
        Ok(())
    }

    fn may_wait_for_move(&mut self) -> bool {
        let now = Instant::now();
        now < *self.move_deadline.get_or_insert(now + MOVE_MAX)
    }
}

/// Returns whether two routes have the same topic and subscription versions, in whichever group.
fn has_same_versions(previous: &TopicRoute, current: &TopicRoute) -> bool {
    let is_same_version = |[old, new]: [Option<&Arc<Subscription>>; 2]| {
        old.zip(new)
            .is_some_and(|(old, new)| old.settings.version == new.settings.version)
    };
    previous.topic.settings.version == current.topic.settings.version
        && previous.changed_subscriptions(current).all(is_same_version)
}
