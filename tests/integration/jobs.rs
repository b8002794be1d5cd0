//! Work that the broker does by itself: cursors, schedules, redrives, pushes and links.

pub(crate) mod cursors;
pub(crate) mod feeds;
pub(crate) mod links;
pub(crate) mod outgoing;
pub(crate) mod push;
pub(crate) mod redrives;
pub(crate) mod schedules;
pub(crate) mod webhooks;
