//! The handlers on the path of an event. All others are in `millrace-admin`.

pub(crate) mod messaging;
