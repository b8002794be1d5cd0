//! Commands for the operator of a cluster: membership, placement and `doctor`.
//!
//! May use `config`, whose export is part of a diagnostic bundle.

pub(crate) mod cluster;
pub(crate) mod doctor;
