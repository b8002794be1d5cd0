//! Changes of routing, from their plan to their repair. The folders go by job:
//!
//! | folder | job |
//! |---|---|
//! | `rehearse` | runs stored events through a routing, and delivers nothing |
//! | `judge` | gives the verdicts of plans, guards and rollbacks |
//! | `changes` | opens, promotes and rolls back changes, and deployments of one subscription |
//! | `repair` | redoes the events that a mistake has routed, and resends events to a queue |
//! | `released` | remains only for released commands |

pub(crate) mod changes;
pub(crate) mod judge;
mod lookup_changes;
pub(crate) mod rehearse;
pub(crate) mod released;
mod repair;
mod wrong_messages;

use std::sync::Arc;

use millrace_lane::Background;
use millrace_model::{NodeReports, Watch};

use self::rehearse::rehearsal::Slots;
use crate::auth::AuthState;
use crate::catalog::CatalogState;
use crate::messaging::MessagingState;
use crate::{Auth, Backtests, CatalogApi, Messaging, ServiceHandle};

/// Trials, backtests, deployments and redos of plugin versions.
pub type Rollout<'a> = ServiceHandle<'a, RolloutState>;

/// The state of [`Rollout`], and the handles that it uses.
pub struct RolloutState {
    auth: Arc<AuthState>,
    messaging: Arc<MessagingState>,
    catalog: Arc<CatalogState>,
    reports: Arc<dyn NodeReports>,
    watch: Arc<dyn Watch>,
    backtests: Arc<Backtests>,
    /// Schedules the pages of all backtests fairly.
    backtest_turns: Background,
    rehearsals: Slots,
    paused: repair::PausedRepairs,
}

impl RolloutState {
    pub(crate) fn new(
        auth: &Arc<AuthState>,
        messaging: &Arc<MessagingState>,
        catalog: &Arc<CatalogState>,
        reports: &Arc<dyn NodeReports>,
        watch: &Arc<dyn Watch>,
        backtests: &Arc<Backtests>,
    ) -> Arc<Self> {
        Arc::new(Self {
            auth: Arc::clone(auth),
            messaging: Arc::clone(messaging),
            catalog: Arc::clone(catalog),
            reports: Arc::clone(reports),
            backtests: Arc::clone(backtests),
            backtest_turns: Background::default(),
            watch: Arc::clone(watch),
            rehearsals: Slots::default(),
            paused: repair::PausedRepairs::default(),
        })
    }
}

impl<'a> Rollout<'a> {
    fn auth(self) -> Auth<'a> {
        ServiceHandle::new(self.context, &self.state.auth)
    }

    fn messaging(self) -> Messaging<'a> {
        ServiceHandle::new(self.context, &self.state.messaging)
    }

    fn catalog(self) -> CatalogApi<'a> {
        ServiceHandle::new(self.context, &self.state.catalog)
    }
}
