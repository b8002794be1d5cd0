//! What one account sees of the catalog, and the names that it gives to things: short ones for its
//! own.
//!
//! This folder may use `log`, `catalog` and the folders below that.

mod names;
mod seen;

pub use names::{Foreign, Names, Role};
