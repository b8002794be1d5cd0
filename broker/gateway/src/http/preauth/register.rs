//! [`Register`]: limits the number of unauthenticated connections by evicting the oldest.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use parking_lot::Mutex;
use tokio::task::AbortHandle;

use super::network::Network;

/// Maximum number of unauthenticated connections from one network.
const PER_NETWORK_MAX: usize = 1_000;

#[derive(Debug)]
pub(super) struct Register {
    capacity: usize,
    connections: Mutex<Connections>,
}

#[derive(Debug, Default)]
struct Connections {
    /// The last id that was assigned. Ids increase, so the smallest belongs to the oldest
    /// connection.
    last_id: u64,
    by_id: BTreeMap<u64, Connection>,
    by_network: HashMap<Network, BTreeSet<u64>>,
}

#[derive(Debug)]
struct Connection {
    network: Network,
    /// The task that serves the connection; `None` until it has been spawned.
    task: Option<AbortHandle>,
}

impl Register {
    pub(super) fn new(capacity: usize) -> Self {
        Self {
            capacity,
            connections: Mutex::default(),
        }
    }

    /// Registers a connection, and returns its id. If the network is at its limit, its oldest
    /// connection is closed. Otherwise, if the node is at its limit, the oldest of all is closed.
    pub(super) fn add(&self, network: Network) -> u64 {
        let mut connections = self.connections.lock();
        let same_network = connections.by_network.get(&network);
        let full_network = same_network.filter(|ids| ids.len() >= PER_NETWORK_MAX);
        let mut oldest = full_network.and_then(|ids| ids.first().copied());
        if oldest.is_none() && connections.by_id.len() >= self.capacity {
            oldest = connections.by_id.keys().next().copied();
        }
        let evicted = oldest.and_then(|id| connections.remove(id));
        let id = connections.add(network);
        drop(connections);
        if let Some(task) = evicted.and_then(|connection| connection.task) {
            task.abort();
        }
        id
    }

    /// Records the task that serves a connection, if the connection is still registered.
    pub(super) fn set_task(&self, id: u64, task: AbortHandle) {
        if let Some(connection) = self.connections.lock().by_id.get_mut(&id) {
            connection.task = Some(task);
        }
    }

    /// Removes a connection that has closed or authenticated.
    pub(super) fn remove(&self, id: u64) {
        self.connections.lock().remove(id);
    }
}

impl Connections {
    fn add(&mut self, network: Network) -> u64 {
        self.last_id += 1;
        let id = self.last_id;
        let task = None;
        self.by_id.insert(id, Connection { network, task });
        self.by_network.entry(network).or_default().insert(id);
        id
    }

    fn remove(&mut self, id: u64) -> Option<Connection> {
        let connection = self.by_id.remove(&id)?;
        if let Some(ids) = self.by_network.get_mut(&connection.network) {
            ids.remove(&id);
            if ids.is_empty() {
                self.by_network.remove(&connection.network);
            }
        }
        Some(connection)
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;
    use std::net::Ipv4Addr;

    use tokio::task::JoinHandle;

    use super::*;

    fn network(id: u32) -> Network {
        Network::containing(Ipv4Addr::from_bits(id).into())
    }

    #[tokio::test]
    async fn the_oldest_connection_is_evicted() {
        let register = Register::new(3);
        let tasks: Vec<_> = (1..=5)
            .map(|at| {
                let id = register.add(network(at));
                let task = tokio::spawn(pending::<()>());
                register.set_task(id, task.abort_handle());
                if at == 2 {
                    // An authenticated connection neither counts nor is evicted.
                    register.remove(id);
                }
                task
            })
            .collect();
        tokio::task::yield_now().await;
        let ended: Vec<_> = tasks.iter().map(JoinHandle::is_finished).collect();
        assert_eq!(ended, [true, false, false, false, false]);
    }

    #[test]
    fn a_full_network_evicts_only_its_own_connections() {
        let register = Register::new(10 * PER_NETWORK_MAX);
        let other = register.add(network(1));
        for _ in 0..3 * PER_NETWORK_MAX {
            register.add(network(2));
        }
        let connections = register.connections.lock();
        assert_eq!(connections.by_id.len(), 1 + PER_NETWORK_MAX);
        assert!(connections.by_id.contains_key(&other));
    }
}
