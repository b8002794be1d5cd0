//! [`PlanBudget`]: how many bytes the plans of one request may hold while they are made.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use millrace_model::router::PlanError;

/// A request reserves room from the node in units of this many bytes. Most requests stay below one
/// unit, and reserve nothing.
const PART_BYTES: usize = 64 * 1024;

/// What the plans of all requests of the node may hold.
#[derive(Debug)]
pub(crate) struct NodePlanBudget {
    bytes_max: usize,
    taken: AtomicUsize,
}

/// What the plans of one request may hold. The plugins of a stop run at the same time but on one
/// task, so that nothing happens between a look at a counter and its change.
#[derive(Debug)]
pub(crate) struct PlanBudget<'n> {
    node: &'n NodePlanBudget,
    bytes_max: usize,
    taken: AtomicUsize,
    /// The part of `taken` that is reserved from the node, a multiple of [`PART_BYTES`].
    counted: AtomicUsize,
}

impl NodePlanBudget {
    /// Room for `bytes_max` bytes.
    pub(crate) fn new(bytes_max: usize) -> Self {
        Self {
            bytes_max,
            taken: AtomicUsize::new(0),
        }
    }

    fn take(&self, bytes: usize) -> Result<(), PlanError> {
        let before = self.taken.fetch_add(bytes, Relaxed);
        if before.saturating_add(bytes) > self.bytes_max {
            self.taken.fetch_sub(bytes, Relaxed);
            return Err(PlanError::Overloaded);
        }
        Ok(())
    }
}

impl<'n> PlanBudget<'n> {
    /// Room for a request: `bytes_max` bytes, as long as the node has them.
    pub(crate) fn new(node: &'n NodePlanBudget, bytes_max: usize) -> Self {
        Self {
            node,
            bytes_max,
            taken: AtomicUsize::new(0),
            counted: AtomicUsize::new(0),
        }
    }

    /// Takes room; `false` when the request has none left.
    ///
    /// # Errors
    /// [`PlanError::Overloaded`] when the node has none left.
    pub(crate) fn take(&self, bytes: usize) -> Result<bool, PlanError> {
        let taken = self.taken().saturating_add(bytes);
        if taken > self.bytes_max {
            return Ok(false);
        }
        let counted = self.counted.load(Relaxed);
        if taken > counted + PART_BYTES {
            let more = (taken - counted - 1) / PART_BYTES * PART_BYTES;
            self.node.take(more)?;
            self.counted.store(counted + more, Relaxed);
        }
        self.taken.store(taken, Relaxed);
        Ok(true)
    }

    /// Gives room back that was taken. The node counts it until the request is planned.
    pub(crate) fn give_back(&self, bytes: usize) {
        let taken = self.taken().checked_sub(bytes);
        self.taken
            .store(taken.expect("it was taken before"), Relaxed);
    }

    /// How much is taken.
    pub(crate) fn taken(&self) -> usize {
        self.taken.load(Relaxed)
    }
}

impl Drop for PlanBudget<'_> {
    fn drop(&mut self) {
        let counted = self.counted.load(Relaxed);
        if counted > 0 {
            self.node.taken.fetch_sub(counted, Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_has_its_own_limit_and_the_node_has_one_for_all() -> Result<(), PlanError> {
        let node = NodePlanBudget::new(4 * PART_BYTES);
        let one = PlanBudget::new(&node, 3 * PART_BYTES);
        assert!(one.take(PART_BYTES)?, "the first part is free");
        assert_eq!(node.taken.load(Relaxed), 0);
        assert!(one.take(2 * PART_BYTES)?);
        assert_eq!(node.taken.load(Relaxed), 2 * PART_BYTES);
        assert!(!one.take(1)?, "the request has no more");
        let two = PlanBudget::new(&node, 9 * PART_BYTES);
        assert!(two.take(3 * PART_BYTES)?);
        assert!(matches!(two.take(1), Err(PlanError::Overloaded)));
        drop(one);
        assert!(two.take(1)?, "the first one gave back what it had");
        two.give_back(3 * PART_BYTES + 1);
        drop(two);
        assert_eq!(node.taken.load(Relaxed), 0);
        Ok(())
    }
}
