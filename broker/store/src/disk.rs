//! File operations for the log and the node's identity file: those of the standard library, or
//! under `cfg(simulation)` those of an in-memory disk.
//!
//! The choice is made at compile time instead of through a trait, so that the real broker makes
//! system calls directly and its types need no generic parameter.

#[cfg(not(simulation))]
mod real {
    use rustix::fs::{FsWord, IFlags, ioctl_getflags, ioctl_setflags};
    pub(crate) use rustix::fs::{fallocate, flock, statvfs};
    pub(crate) use rustix::io::pwritev;
    pub(crate) use std::fs::remove_dir_all;
    pub use std::fs::{
        File, OpenOptions, create_dir_all, metadata, read_dir, read_to_string, remove_file, rename,
    };
    pub(crate) use std::os::unix::fs::{FileExt, OpenOptionsExt};

    /// Reads from the page cache without waiting for the disk. If not all of the data is cached,
    /// returns fewer bytes or `WouldBlock`.
    pub(crate) fn read_cached(file: &File, buffer: &mut [u8], at: u64) -> std::io::Result<usize> {
        let mut parts = [std::io::IoSliceMut::new(buffer)];
        let read = rustix::io::preadv2(file, &mut parts, at, rustix::io::ReadWriteFlags::NOWAIT);
        Ok(read?)
    }

    /// Returns whether btrfs copies the blocks of this file on every write. For a directory, the
    /// result applies to new files in it.
    pub(crate) fn is_copy_on_write(path: &std::path::Path) -> bool {
        const BTRFS_MAGIC: FsWord = 0x9123_683e;
        let is_btrfs = rustix::fs::statfs(path).is_ok_and(|it| it.f_type == BTRFS_MAGIC);
        let flags = || File::open(path).and_then(|file| Ok(ioctl_getflags(file)?));
        is_btrfs && flags().is_ok_and(|flags| !flags.contains(IFlags::NOCOW))
    }

    /// Makes btrfs overwrite new files of `dir` in place, as `chattr +C` does.
    pub(crate) fn disable_copy_on_write(dir: &std::path::Path) -> std::io::Result<()> {
        let dir = File::open(dir)?;
        Ok(ioctl_setflags(&dir, ioctl_getflags(&dir)? | IFlags::NOCOW)?)
    }

    /// Returns whether a file or directory exists at `path`.
    pub fn exists(path: &std::path::Path) -> bool {
        path.exists()
    }
}

#[cfg(not(simulation))]
pub use real::*;

#[cfg(simulation)]
pub use crate::simulation::disk::*;
