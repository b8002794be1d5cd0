//! The handlers of the HTTP API, in the same feature folders as the service. [`messaging`] is the
//! path of an event and imports none of the others.

pub(crate) mod auth;
pub(crate) mod catalog;
pub(crate) mod cluster;
pub(crate) mod jobs;
pub(crate) mod messaging;
pub(crate) mod observe;
pub(crate) mod rollout;
