//! [`Budget`]: bounds the work of filters on one event.

/// The steps that filters may still take. A step is about one comparison of a short value.
#[derive(Debug)]
pub struct Budget {
    steps: u64,
    spent: u64,
}

/// The budget ran out before the result was known. This never means that a filter does not match.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Exhausted;

impl Budget {
    /// Creates a budget of `steps` steps.
    #[must_use]
    pub fn new(steps: u64) -> Self {
        Self { steps, spent: 0 }
    }

    /// A budget that never runs out.
    #[must_use]
    pub fn unlimited() -> Self {
        Self::new(u64::MAX)
    }

    /// The steps taken so far.
    #[must_use]
    pub fn spent(&self) -> u64 {
        self.spent.min(self.steps)
    }

    /// Charges work before it is done.
    ///
    /// # Errors
    /// When fewer steps are left.
    #[inline]
    pub fn spend(&mut self, steps: usize) -> Result<(), Exhausted> {
        self.spent = self.spent.saturating_add(steps as u64);
        if self.spent > self.steps {
            return Err(Exhausted);
        }
        Ok(())
    }
}

/// The steps that conditions take for one value.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct Cost {
    /// Steps for any value.
    pub(super) steps: usize,
    /// How often the whole text of the value is read.
    pub(super) scans: usize,
}

impl Cost {
    /// Bytes that are scanned in one step.
    const STEP_BYTES: usize = 16;

    /// Returns the steps for a value with `bytes` bytes of text.
    pub(super) fn of(self, bytes: usize) -> usize {
        self.steps + self.scans * (bytes / Self::STEP_BYTES)
    }
}

impl std::iter::Sum for Cost {
    fn sum<I: Iterator<Item = Self>>(costs: I) -> Self {
        costs.fold(Self::default(), |sum, cost| Self {
            steps: sum.steps + cost.steps,
            scans: sum.scans + cost.scans,
        })
    }
}
