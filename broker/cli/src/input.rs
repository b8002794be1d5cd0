//! Parses what users give to several commands: option values, JSON files, plugin pipelines and
//! cloud credentials.
//!
//! An option that only one command has stays with that command. May use `client`.

pub(crate) mod credentials;
pub(crate) mod destination;
pub(crate) mod json_error;
pub(crate) mod json_file;
pub(crate) mod stages;
pub(crate) mod table;
pub(crate) mod trial;
pub(crate) mod values;
