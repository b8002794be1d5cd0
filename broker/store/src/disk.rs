//! The file operations of log and identity: the standard library's, or under `cfg(simulation)`
//! those of a disk in memory.
//!
//! A switch at compile time and not a trait: the real broker calls the system directly, and its
//! types need no generic parameter.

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

    /// Reads what the page cache has, and waits for no disk: `WouldBlock`, or fewer bytes, when
    /// that is not all.
    pub(crate) fn read_cached(file: &File, buffer: &mut [u8], at: u64) -> std::io::Result<usize> {
        let mut parts = [std::io::IoSliceMut::new(buffer)];
        let read = rustix::io::preadv2(file, &mut parts, at, rustix::io::ReadWriteFlags::NOWAIT);
        Ok(read?)
    }

    /// Whether btrfs copies the blocks of this file on every write. For a directory: whether it
    /// does so for new files in it.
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

    /// Whether there is anything at `path`.
    pub fn exists(path: &std::path::Path) -> bool {
        path.exists()
    }
}

#[cfg(not(simulation))]
pub use real::*;

#[cfg(simulation)]
pub use crate::simulation::disk::*;
