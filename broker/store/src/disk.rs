//! File operations for the log and the node's identity file: those of the standard library, or
//! under `cfg(simulation)` those of an in-memory disk.
//!
//! The choice is made at compile time instead of through a trait, so that the real broker makes
//! system calls directly and its types need no generic parameter.

#[cfg(not(simulation))]
mod real {
    pub(crate) use millrace_platform::{disable_copy_on_write, is_copy_on_write, read_cached};
    pub(crate) use rustix::fs::{fallocate, flock, statvfs};
    pub(crate) use rustix::io::pwritev;
    pub(crate) use std::fs::remove_dir_all;
    pub use std::fs::{
        File, OpenOptions, create_dir_all, metadata, read_dir, read_to_string, remove_file, rename,
    };
    pub(crate) use std::os::unix::fs::{FileExt, OpenOptionsExt};

    /// Returns whether a file or directory exists at `path`.
    pub fn exists(path: &std::path::Path) -> bool {
        path.exists()
    }
}

#[cfg(not(simulation))]
pub use real::*;

#[cfg(simulation)]
pub use crate::simulation::disk::*;
