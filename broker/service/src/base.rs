//! Types that every part of the service uses: errors, the clock, randomness and catalog lookups.

pub(crate) mod backoff;
pub(crate) mod clock;
pub(crate) mod entropy;
pub(crate) mod error;
pub(crate) mod feature;
pub(crate) mod lookup;
pub(crate) mod precondition;
pub(crate) mod shipped;
pub(crate) mod spans;
