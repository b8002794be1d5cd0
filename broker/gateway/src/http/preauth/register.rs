//! [`Register`]: the unauthenticated connections, oldest first.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::{Mutex, MutexGuard, PoisonError};

use tokio::task::AbortHandle;

use super::network::Network;

/// Most unauthenticated clients from one network at one time.
const OF_A_NETWORK_MAX: usize = 1_000;

/// The connections of unauthenticated clients.
#[derive(Debug)]
pub(super) struct Register {
    most: usize,
    present: Mutex<Present>,
}

#[derive(Debug, Default)]
struct Present {
    /// How many have come.
    count: u64,
    /// The connections that are open, by their numbers.
    all: BTreeMap<u64, Connection>,
    /// The numbers of those from each network.
    of: HashMap<Network, BTreeSet<u64>>,
}

#[derive(Debug)]
struct Connection {
    network: Network,
    /// What serves it.
    task: Option<AbortHandle>,
}

impl Register {
    /// Nobody yet, and room for so many.
    pub(super) fn new(most: usize) -> Self {
        Self {
            most,
            present: Mutex::default(),
        }
    }

    /// Notes a new connection, and gives its number. If it is one too many, the first one is
    /// closed: of its network, or of all.
    pub(super) fn enter(&self, network: Network) -> u64 {
        let mut present = self.lock();
        let own = present.of.get(&network);
        let own = own.filter(|own| own.len() >= OF_A_NETWORK_MAX);
        let mut first = own.and_then(|own| own.first().copied());
        if first.is_none() && present.all.len() >= self.most {
            first = present.all.keys().next().copied();
        }
        let first = first.and_then(|first| present.remove(first));
        let number = present.add(network);
        drop(present);
        if let Some(task) = first.and_then(|first| first.task) {
            task.abort();
        }
        number
    }

    /// Notes what serves a connection, if it is still here.
    pub(super) fn served_by(&self, number: u64, task: AbortHandle) {
        if let Some(connection) = self.lock().all.get_mut(&number) {
            connection.task = Some(task);
        }
    }

    /// Notes that a connection has ended, or is none of an unauthenticated client any more.
    pub(super) fn leave(&self, number: u64) {
        self.lock().remove(number);
    }

    fn lock(&self) -> MutexGuard<'_, Present> {
        // No step under the lock can panic half-way.
        self.present.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Present {
    fn add(&mut self, network: Network) -> u64 {
        self.count += 1;
        let number = self.count;
        let task = None;
        self.all.insert(number, Connection { network, task });
        self.of.entry(network).or_default().insert(number);
        number
    }

    fn remove(&mut self, number: u64) -> Option<Connection> {
        let connection = self.all.remove(&number)?;
        if let Some(own) = self.of.get_mut(&connection.network) {
            own.remove(&number);
            if own.is_empty() {
                self.of.remove(&connection.network);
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

    fn network(number: u32) -> Network {
        Network::of(Ipv4Addr::from_bits(number).into())
    }

    #[tokio::test]
    async fn the_first_to_come_goes_first() {
        let register = Register::new(3);
        let tasks: Vec<_> = (1..=5)
            .map(|at| {
                let number = register.enter(network(at));
                let task = tokio::spawn(pending::<()>());
                register.served_by(number, task.abort_handle());
                if at == 2 {
                    // Known: it does not count, and stays.
                    register.leave(number);
                }
                task
            })
            .collect();
        tokio::task::yield_now().await;
        let ended: Vec<_> = tasks.iter().map(JoinHandle::is_finished).collect();
        assert_eq!(ended, [true, false, false, false, false]);
    }

    #[test]
    fn a_network_makes_room_for_its_own() {
        let register = Register::new(10 * OF_A_NETWORK_MAX);
        let other = register.enter(network(1));
        for _ in 0..3 * OF_A_NETWORK_MAX {
            register.enter(network(2));
        }
        let present = register.lock();
        assert_eq!(present.all.len(), 1 + OF_A_NETWORK_MAX);
        assert!(present.all.contains_key(&other));
    }
}
