//! Remembers the splits that failed after they may have stored records.
//!
//! Two requests can have the same body without being repeats, so a body is recognized only while an
//! attempt with it is unfinished, and only once. If another sender's request takes that place, the
//! repeat then stores its records, and the total is still right.

use std::collections::VecDeque;

use millrace_model::KeyScope;
use parking_lot::{Mutex, MutexGuard};

use super::{REPEAT_WINDOW_MS, SplitSeed};
use crate::Context;

/// The most unfinished splits of a node. The oldest are forgotten first.
const UNFINISHED_MAX: usize = 4_096;

/// The target and the digest of a request.
type Request = (KeyScope, u64);

/// The unfinished splits of a node, oldest first.
#[derive(Default)]
pub(in crate::messaging) struct UnfinishedSplits(Mutex<VecDeque<(Request, SplitSeed)>>);

/// An attempt in progress. If it is dropped while unfinished, its repeat gets the same seed.
pub(super) struct Attempt<'a> {
    splits: &'a UnfinishedSplits,
    request: Request,
    seed: SplitSeed,
    is_repeat: bool,
    is_unfinished: bool,
}

impl UnfinishedSplits {
    pub(super) fn begin(&self, context: &Context, request: Request) -> Attempt<'_> {
        let now = context.clock().now();
        let earlier = {
            let mut splits = self.lock();
            splits.retain(|(_, seed)| now.since(seed.began_at) < REPEAT_WINDOW_MS);
            let position = splits.iter().position(|(known, _)| *known == request);
            position.and_then(|position| splits.remove(position))
        };

        let fresh_seed = || {
            let [high, low] = [(); 2].map(|()| u128::from(context.entropy().number()));
            SplitSeed {
                began_at: now,
                nonce: (high << 64 | low).to_le_bytes(),
            }
        };
        Attempt {
            splits: self,
            request,
            seed: earlier.map_or_else(fresh_seed, |(_, seed)| seed),
            is_repeat: earlier.is_some(),
            is_unfinished: earlier.is_some(),
        }
    }

    fn lock(&self) -> MutexGuard<'_, VecDeque<(Request, SplitSeed)>> {
        self.0.lock()
    }
}

impl Attempt<'_> {
    pub(super) fn seed(&self) -> SplitSeed {
        self.seed
    }

    pub(super) fn is_repeat(&self) -> bool {
        self.is_repeat
    }

    pub(super) fn set_unfinished(&mut self, is_unfinished: bool) {
        self.is_unfinished = is_unfinished;
    }
}

impl Drop for Attempt<'_> {
    fn drop(&mut self) {
        if !self.is_unfinished {
            return;
        }

        let mut splits = self.splits.lock();
        if splits.len() >= UNFINISHED_MAX {
            splits.pop_front();
        }
        splits.push_back((self.request, self.seed));
    }
}
