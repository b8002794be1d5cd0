//! Topics, subscriptions, plugin versions, and configuration files.

pub(crate) mod compiled;
pub(crate) mod components;
pub(crate) mod config_file;
pub(crate) mod configuration;
mod named;
pub(crate) mod patterns;
mod projects;
pub(crate) mod shipped_plugins;
pub(crate) mod topics;
pub(crate) mod updates;
