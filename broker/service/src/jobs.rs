//! Background work: cursors, schedules, redrives and the deletion of idle queues.
//!
//! Each job runs on the leader of the group that owns its data. Around a change of leader it can
//! briefly run on two nodes, so its commands are idempotent, or conditional on a version or
//! position.

pub(crate) mod cursor;
mod handover;
pub(crate) mod idle;
pub(crate) mod redrives;
pub(crate) mod schedules;

use std::sync::Arc;

use crate::auth::AuthState;
use crate::catalog::CatalogState;
use crate::messaging::MessagingState;
use crate::messaging::metrics::Metrics;
use crate::rollout::RolloutState;
use crate::{Auth, CatalogApi, Messaging, Rollout, ServiceHandle};

/// Cursors, schedules, redrives and the deletion of idle queues.
pub type Jobs<'a> = ServiceHandle<'a, JobsState>;

/// The state of [`Jobs`], and the handles that it uses.
pub struct JobsState {
    auth: Arc<AuthState>,
    messaging: Arc<MessagingState>,
    catalog: Arc<CatalogState>,
    rollout: Arc<RolloutState>,
    metrics: Arc<Metrics>,
}

impl JobsState {
    pub(crate) fn new(
        auth: &Arc<AuthState>,
        messaging: &Arc<MessagingState>,
        catalog: &Arc<CatalogState>,
        rollout: &Arc<RolloutState>,
        metrics: &Arc<Metrics>,
    ) -> Arc<Self> {
        Arc::new(Self {
            auth: Arc::clone(auth),
            messaging: Arc::clone(messaging),
            catalog: Arc::clone(catalog),
            rollout: Arc::clone(rollout),
            metrics: Arc::clone(metrics),
        })
    }
}

impl<'a> Jobs<'a> {
    fn auth(self) -> Auth<'a> {
        ServiceHandle::new(self.context, &self.state.auth)
    }

    fn messaging(self) -> Messaging<'a> {
        ServiceHandle::new(self.context, &self.state.messaging)
    }

    fn catalog(self) -> CatalogApi<'a> {
        ServiceHandle::new(self.context, &self.state.catalog)
    }

    fn rollout(self) -> Rollout<'a> {
        ServiceHandle::new(self.context, &self.state.rollout)
    }
}
