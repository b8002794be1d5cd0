//! Background processing: subscription cursors, plugin state, parked events and redrives.

pub(crate) mod cursor;
pub(crate) mod erase;
pub(crate) mod parked;
pub(crate) mod plugin_state;
pub(crate) mod progress;
pub(crate) mod redrives;
