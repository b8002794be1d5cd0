//! Runs a version without delivering anything: trials and state migrations.
//!
//! It may use all other folders.

pub(crate) mod migration;
pub(crate) mod trial;
