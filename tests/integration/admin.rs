//! The process and the cluster: starts, growth, backups, restores, damage and imports.

pub(crate) mod backups;
pub(crate) mod containers;
pub(crate) mod damage;
mod damaged_rows;
pub(crate) mod growth;
pub(crate) mod health;
mod import;
pub(crate) mod process;
pub(crate) mod proxy;
mod replicas;
pub(crate) mod restores;
pub(crate) mod scrub;
