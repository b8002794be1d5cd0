//! Limits the requests in flight, and the memory of their bodies and plans.

use std::sync::Arc;

use millrace_model::{Account, limit};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::shares::{Holder, Share, Shares};
use crate::ServiceError;

/// The memory for all uploads of components that are in progress, in bytes.
const COMPONENTS_BYTES_MAX: usize = 2 * limit::COMPONENT_BYTES_MAX;

/// The account that a request is charged to.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Payer {
    /// The broker has one account, which may use whole budgets.
    Sole,
    /// One of several accounts.
    Shared(Account),
}

/// The node's budgets for requests that bring data.
#[derive(Debug)]
pub(crate) struct RequestBudgets {
    requests: Budget,
    bytes: Budget,
    /// Separate from events, since a component stays in memory for the minutes of its compilation.
    components: Budget,
}

#[derive(Debug)]
struct Budget {
    units: Arc<Semaphore>,
    shares: Arc<Shares>,
}

/// What one request holds of a budget.
#[derive(Debug)]
struct Claim {
    budget: Arc<Semaphore>,
    units: Option<OwnedSemaphorePermit>,
    share: Option<Share>,
}

/// The share of the node's budgets that one request holds. It is released on drop.
#[derive(Debug, Default)]
pub struct Permit {
    /// For its bytes and for itself; `None` for requests that are never refused.
    claims: Option<(Claim, Claim)>,
    bytes: usize,
}

impl RequestBudgets {
    pub(crate) fn new(requests: usize, bytes: usize) -> Self {
        Self {
            requests: Budget::new(requests),
            bytes: Budget::new(bytes),
            components: Budget::new(COMPONENTS_BYTES_MAX),
        }
    }

    pub(crate) fn admit(&self, payer: Payer) -> Result<Permit, ServiceError> {
        self.admit_to(&self.bytes, payer)
    }

    pub(crate) fn admit_component(&self, payer: Payer) -> Result<Permit, ServiceError> {
        self.admit_to(&self.components, payer)
    }

    fn admit_to(&self, bytes: &Budget, payer: Payer) -> Result<Permit, ServiceError> {
        let mut request = self.requests.open(payer);
        if !request.try_grow(1) {
            let detail = "too many requests are in flight: retry later";
            return Err(ServiceError::Overloaded(detail));
        }
        Ok(Permit {
            claims: Some((bytes.open(payer), request)),
            bytes: 0,
        })
    }
}

impl Budget {
    fn new(units: usize) -> Self {
        Self {
            units: Arc::new(Semaphore::new(units)),
            shares: Shares::new(units),
        }
    }

    fn open(&self, payer: Payer) -> Claim {
        Claim {
            budget: Arc::clone(&self.units),
            units: None,
            share: match payer {
                Payer::Sole => None,
                Payer::Shared(account) => Some(self.shares.open(Holder::requests(account))),
            },
        }
    }
}

impl Claim {
    /// Takes `more` units, or none.
    fn try_grow(&mut self, more: usize) -> bool {
        let count = u32::try_from(more).unwrap_or(u32::MAX);
        let Ok(units) = Arc::clone(&self.budget).try_acquire_many_owned(count) else {
            return false;
        };
        if self
            .share
            .as_mut()
            .is_some_and(|share| !share.try_grow(more))
        {
            return false;
        }
        match &mut self.units {
            Some(taken) => taken.merge(units),
            none => *none = Some(units),
        }
        true
    }
}

impl Permit {
    /// The request's share, in bytes.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Grows the request's share to `bytes`.
    ///
    /// # Errors
    /// `overloaded`; the share stays as it was.
    pub fn grow_to(&mut self, bytes: usize) -> Result<(), ServiceError> {
        if bytes <= self.bytes {
            return Ok(());
        }
        if let Some((claim, _)) = &mut self.claims
            && !claim.try_grow(bytes - self.bytes)
        {
            let detail = "too many request bytes are in memory: retry later";
            return Err(ServiceError::Overloaded(detail));
        }
        self.bytes = bytes;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_requests_memory_is_released() {
        let admission = RequestBudgets::new(1, 10);
        let mut first = admission.admit(Payer::Sole).expect("room");
        assert!(admission.admit(Payer::Sole).is_err());
        first.grow_to(8).expect("fits");
        assert!(first.grow_to(11).is_err());
        first.grow_to(10).expect("a refusal takes nothing");
        let mut free = Permit::default();
        free.grow_to(99).expect("never held back");
        drop(first);
        let mut second = admission.admit(Payer::Sole).expect("room again");
        second.grow_to(10).expect("all of it");
    }

    #[test]
    fn one_account_leaves_a_fifth_of_the_requests_and_bytes() {
        let [greedy, other] =
            ["100000000001", "100000000002"].map(|it| Payer::Shared(it.parse().unwrap()));
        let admission = RequestBudgets::new(100, 100 << 20);
        let mut held = Vec::from_iter(std::iter::from_fn(|| admission.admit(greedy).ok()));
        assert_eq!(held.len(), 80);
        let grown = held.iter_mut().filter_map(|it| it.grow_to(2 << 20).ok());
        assert_eq!(grown.count(), 40);
        let mut permit = admission.admit(other).expect("a request of its own");
        permit.grow_to(16 << 20).expect("bytes of its own");
    }
}
