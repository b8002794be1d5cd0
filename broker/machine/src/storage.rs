//! The layout of rows in the tables: their keys, bounded scans, and rows that are cached in memory.
//!
//! The kinds of rows and their keys are part of the stored format, and never change their meaning.
//! This folder uses no other part of the crate.

pub(crate) mod gaps;
pub(crate) mod keys;
pub(crate) mod memory;
pub(crate) mod records;
pub(crate) mod scan;
