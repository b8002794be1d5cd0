//! Configuration: named resources (see [`resource`]), subscriptions, plugins and lookups.
//!
//! A change is validated and authorized here against a fresh catalog, and is then committed as a
//! command. The state machine checks the command's precondition again, so a conditional change
//! cannot overwrite a concurrent one.
//!
//! The files fall into four groups:
//!
//! - `resource` implements list, get, put and delete once. `queues`, `topics`, `schedules`,
//!   `links`, `users` and `accounts` add the rules of their kinds.
//! - `subscriptions`, `plugins` and `lookups` have their own operations. `deployable` gives a
//!   subscription and a topic's admission one interface, and `versions` lists their versions.
//! - `pipeline`, `candidate`, `phase`, `timers` and `effects` check a write before it is committed.
//! - `moves` and `ties` move resources between groups, and `close` and `detach` help to delete a
//!   queue.

mod accounts;
pub(crate) mod candidate;
pub(crate) mod close;
pub(crate) mod deployable;
pub(crate) mod detach;
pub(crate) mod effects;
pub(crate) mod jq;
mod links;
pub(crate) mod lookups;
pub(crate) mod moves;
pub(crate) mod phase;
pub(crate) mod pipeline;
pub(crate) mod plugins;
pub(crate) mod pushes;
pub(crate) mod queues;
pub(crate) mod resource;
pub(crate) mod schedules;
pub(crate) mod subscriptions;
mod ties;
mod timers;
pub(crate) mod topics;
pub(crate) mod usage;
mod users;
pub(crate) mod versions;

use std::sync::Arc;

use millrace_model::{ClusterAdmin, NodeReports};

use crate::auth::AuthState;
use crate::messaging::MessagingState;
use crate::{Auth, Messaging, ServiceHandle};

/// Named resources (topics, queues, users, alarms and others), subscriptions and plugins.
pub type CatalogApi<'a> = ServiceHandle<'a, CatalogState>;

/// The state of [`CatalogApi`], and the handles that it uses.
pub struct CatalogState {
    auth: Arc<AuthState>,
    messaging: Arc<MessagingState>,
    reports: Arc<dyn NodeReports>,
    cluster: Arc<dyn ClusterAdmin>,
}

impl CatalogState {
    pub(crate) fn new(
        auth: &Arc<AuthState>,
        messaging: &Arc<MessagingState>,
        reports: &Arc<dyn NodeReports>,
        cluster: &Arc<dyn ClusterAdmin>,
    ) -> Arc<Self> {
        Arc::new(Self {
            auth: Arc::clone(auth),
            messaging: Arc::clone(messaging),
            reports: Arc::clone(reports),
            cluster: Arc::clone(cluster),
        })
    }
}

impl<'a> CatalogApi<'a> {
    pub(crate) fn auth(self) -> Auth<'a> {
        ServiceHandle::new(self.context, &self.state.auth)
    }

    fn messaging(self) -> Messaging<'a> {
        ServiceHandle::new(self.context, &self.state.messaging)
    }
}
