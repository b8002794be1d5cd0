//! The simulated client, and helpers for random choices.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use millrace_cluster::Cluster;
use millrace_model::Name;
use millrace_service::{Principal, PrincipalId, Service};
use millrace_store::simulation;

use crate::scene::{Phase, SimulationState};

/// A client of one node. It lives until that node stops or crashes.
pub(crate) struct Client {
    pub(crate) scene: Rc<SimulationState>,
    pub(crate) cluster: Arc<Cluster>,
    pub(crate) service: Service,
    pub(crate) node: u64,
}

/// The principal that all clients use.
pub(crate) const CLIENT: Principal = Principal::new(PrincipalId::Anybody, None);

/// A random number below `end`.
pub(crate) fn below(end: u64) -> u64 {
    simulation::random() % end
}

/// Returns true with the given probability.
pub(crate) fn percent(probability: u64) -> bool {
    below(100) < probability
}

/// Sleeps for up to `ms`.
pub(crate) async fn pause(ms: u64) {
    tokio::time::sleep(Duration::from_millis(1 + below(ms))).await;
}

impl Client {
    pub(crate) fn phase(&self) -> Phase {
        self.scene.phase.get()
    }
}

pub(crate) fn name(text: &str) -> Name {
    Name::new(text).unwrap()
}
