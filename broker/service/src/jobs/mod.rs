//! Background work: cursors, schedules, redrives and the deletion of idle queues.

pub(crate) mod cursor;
pub(crate) mod idle;
pub(crate) mod redrives;
pub(crate) mod schedules;
