//! [`PlanBudget`]: the memory budget for planning one request.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use millrace_model::router::PlanError;

/// A request reserves memory from the node in units of this many bytes. Most requests stay below
/// one unit, and reserve nothing.
const PART_BYTES: usize = 64 * 1024;

/// The memory budget for the plans of all requests on the node.
#[derive(Debug)]
pub(crate) struct NodePlanBudget {
    bytes_max: usize,
    taken: AtomicUsize,
}

/// The memory budget for the plans of one request. The plugins of a topic run concurrently but in
/// one task, so reading and then updating a counter is not a race.
#[derive(Debug)]
pub(crate) struct PlanBudget<'n> {
    node: &'n NodePlanBudget,
    bytes_max: usize,
    taken: AtomicUsize,
    /// The part of `taken` that is reserved from the node, a multiple of [`PART_BYTES`].
    counted: AtomicUsize,
}

impl NodePlanBudget {
    /// A budget of `bytes_max` bytes.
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
    /// A budget of `bytes_max` bytes for a request, drawn from the node's budget.
    pub(crate) fn new(node: &'n NodePlanBudget, bytes_max: usize) -> Self {
        Self {
            node,
            bytes_max,
            taken: AtomicUsize::new(0),
            counted: AtomicUsize::new(0),
        }
    }

    /// Reserves `bytes`. Returns `false` if they exceed the request's budget.
    ///
    /// # Errors
    /// [`PlanError::Overloaded`] when they exceed the node's budget.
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

    /// Releases reserved bytes. The node counts them until the request is planned.
    pub(crate) fn give_back(&self, bytes: usize) {
        let taken = self.taken().checked_sub(bytes);
        self.taken
            .store(taken.expect("it was taken before"), Relaxed);
    }

    /// The reserved bytes.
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
