//! Commands that monitor a broker: alarms, notifiers, silences, `top` and `explain`.
//!
//! May use `resource`, `input` and `client`, but no other commands.

pub(crate) mod alarm;
pub(crate) mod explain;
pub(crate) mod notifier;
pub(crate) mod silence;
mod timeline;
pub(crate) mod top;
