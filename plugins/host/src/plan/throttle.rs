//! [`Throttle`]: applies `fuel_per_second` to the plans of cursors.
//!
//! A cursor holds a turn while it plans, so it does not wait for fuel: its step ends instead. Each
//! subscription is checked once per plan, or one version's fuel could block the other for good.

use std::time::Duration;

use millrace_model::SubscriptionId;
use millrace_model::router::{PlanError, PlanScope};

use crate::plan::ready::CompiledSubscription;

/// The fuel-limited subscriptions that a plan has already checked.
#[derive(Default)]
pub(crate) struct Throttle(Vec<SubscriptionId>);

impl Throttle {
    /// Checks that a subscription owes no fuel. A redrive waits up to `wait_max` for that.
    /// Publishes always pass, since they wait at the plugin instead.
    ///
    /// # Errors
    /// [`PlanError::FuelSpent`].
    pub(crate) async fn pass(
        &mut self,
        ready: &CompiledSubscription,
        scope: &PlanScope,
        wait_max: Duration,
    ) -> Result<(), PlanError> {
        let subscription = &ready.subscription;
        let wait_max = match scope {
            PlanScope::Follow(_) | PlanScope::Repeat(_) => Duration::ZERO,
            _ if subscription.is_asynchronous() => wait_max,
            _ => return Ok(()),
        };
        let is_limited = subscription.settings.config.fuel_per_second.is_some();
        if !is_limited || self.0.contains(&subscription.id) {
            return Ok(());
        }
        self.0.push(subscription.id);
        if ready.account.settle(wait_max).await {
            return Ok(());
        }
        let mut versions = ready.chain.iter().chain(&ready.canary);
        let version = versions.find(|chain| !chain.is_empty());
        let label = version.map(|chain| chain.label.clone());
        Err(PlanError::FuelSpent(label.unwrap_or_default()))
    }
}
