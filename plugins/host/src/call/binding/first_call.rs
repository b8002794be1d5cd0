//! Repeats a first call that ran out of time, with an allowance for the setup of libraries.

use millrace_model::event::Event;
use millrace_model::observe::plugin_log::Level;
use millrace_model::time::Timestamp;
use tokio::sync::SemaphorePermit;

use super::{Binding, NotReady, PluginResult};
use crate::call::setups;
use crate::runtime::failure::Failure;

/// The verdict of one event, or the failure of its call.
type Called = Result<PluginResult, Failure>;

impl Binding {
    /// Runs an event on which a new instance had the timeout `failure`. The event may be in an
    /// endless loop, so other publishes get its turn meanwhile. The caller holds no instance.
    pub(super) async fn repeat_first_call<'b>(
        &'b self,
        turn: &mut Option<SemaphorePermit<'b>>,
        event: &Event,
        accepted_at: Timestamp,
        failure: Failure,
    ) -> Result<Called, NotReady> {
        if !self.setups.may_grant() {
            return Ok(Err(setups::lacking(failure)));
        }

        *turn = None;
        let called = self.call_with_setup(event, accepted_at, failure).await;
        *turn = self.turns.acquire().await.ok();
        called
    }

    async fn call_with_setup(
        &self,
        event: &Event,
        accepted_at: Timestamp,
        failure: Failure,
    ) -> Result<Called, NotReady> {
        let grant = self.setups.grant(&self.shared.sandbox.limits).await;
        let Some(grant) = grant.map_err(NotReady::Now)? else {
            return Ok(Err(setups::lacking(failure)));
        };

        // Another run may have set an instance up meanwhile.
        if self.setups.proven().is_some()
            && let Some(mut instance) = self.idle_instance()
            && let Ok(verdict) = self.call_seeded(&mut instance, event, accepted_at).await?
        {
            self.release(instance);
            grant.return_unused();
            return Ok(Ok(verdict));
        }

        let mut instance = self.fresh().await?;
        instance.allow_setup(grant.extra);
        let called = self.call_seeded(&mut instance, event, accepted_at).await?;

        // The instance becomes idle before the grant ends, so that the next waiter finds it.
        let used = instance.used();
        let is_whole = grant.is_whole();
        if called.is_ok() {
            self.release(instance);
        }
        grant.end(used, called.as_ref().err());

        Ok(called.map_err(|failure| {
            if failure.is_timeout() && !is_whole {
                return setups::lacking(failure);
            }
            failure
        }))
    }

    /// Logs the timeout of an event, which a plugin cannot do itself.
    pub(super) fn log_timeout(&self, event: &Event, failure: &Failure) {
        if failure.is_timeout() && self.log.is_live() {
            let line = (Level::Error, failure.detail.clone());
            self.log.write(vec![line], 0, &[event]);
        }
    }
}
