//! The handlers, in the same feature folders as the service.

pub(crate) mod auth;
pub(crate) mod catalog;
pub(crate) mod cluster;
pub(crate) mod jobs;
pub(crate) mod observe;
mod param;
pub(crate) mod reply;
pub(crate) mod rollout;
