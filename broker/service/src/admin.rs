//! Cluster administration: readiness, membership, backups and scrubs.

pub(crate) mod backup;
pub(crate) mod members;
pub(crate) mod scrub;
mod time;

use std::sync::Arc;

use millrace_model::ClusterAdmin;
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use crate::auth::AuthState;
use crate::{Auth, ServiceHandle};

/// Readiness, cluster membership and backups.
pub type Admin<'a> = ServiceHandle<'a, AdminState>;

/// The state of [`Admin`], and the handles that it uses.
pub struct AdminState {
    auth: Arc<AuthState>,
    cluster: Arc<dyn ClusterAdmin>,
    /// A node sends one backup at a time.
    backups: Arc<Semaphore>,
    /// Why the node reports that it is not ready, although it serves requests.
    unready_reason: Mutex<Option<&'static str>>,
}

impl AdminState {
    pub(crate) fn new(auth: &Arc<AuthState>, cluster: &Arc<dyn ClusterAdmin>) -> Arc<Self> {
        Arc::new(Self {
            auth: Arc::clone(auth),
            cluster: Arc::clone(cluster),
            backups: Arc::new(Semaphore::new(1)),
            unready_reason: Mutex::default(),
        })
    }
}

impl<'a> Admin<'a> {
    fn auth(self) -> Auth<'a> {
        ServiceHandle::new(self.context, &self.state.auth)
    }
}
