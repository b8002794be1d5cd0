//! The values and timers of stateful plugins, and imports of them.
//!
//! Each state, and each set of timers, lives in its own *space*: a numbered range of keys. A space
//! is never reused. A reset takes a new one, and ticks sweep the old one. The owner of a space
//! stores its `Size`, which always matches the rows.
//!
//! Uses `messaging` to deliver the output of timers.

mod commands;
pub(crate) mod import;
pub(crate) mod timers;
pub(crate) mod values;
