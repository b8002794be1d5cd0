//! The data group's part in a change of plugin version: state migrations and redos. Owns the last
//! redo of each subscription.
//!
//! Each step names the position that it was planned for, and is refused at any other.
//!
//! Uses `jobs` and the folders below it.

mod migration;
pub(crate) mod redo;
