//! Work that proceeds in bounded steps: asynchronous subscriptions, redrives, links and imports.
//! Owns the cursors and the redrive tasks.
//!
//! A job stores its position in the same log entry as the effects of a step, so a change of leader
//! neither repeats nor skips work.
//!
//! Uses `messaging` and the folders below it.

pub(crate) mod cursor;
mod import;
mod link;
mod redrive;
mod redrive_parked;
pub(crate) mod redrive_task;
