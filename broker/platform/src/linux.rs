//! The implementation for Linux.

use std::fs::{self, File};
use std::io::{self, IoSliceMut};
use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::time::Duration;

use nix::sys::resource::{UsageWho, getrusage};
use rustix::fs::{FsWord, IFlags, OFlags, ioctl_getflags, ioctl_setflags, statfs};
use rustix::io::{ReadWriteFlags, preadv2};
use rustix::net::sockopt::set_tcp_user_timeout;
use rustix::net::{Shutdown, shutdown};
use rustix::param::{clock_ticks_per_second, page_size};
use rustix::process::{Resource, Rlimit, nice, setrlimit};

use crate::usage::Usage;

/// The flags of `open` with which writes bypass the page cache.
pub const DIRECT_IO_FLAGS: i32 = OFlags::DIRECT.bits().cast_signed();

/// Whether [`change_thread_priority`] has an effect.
pub const HAS_THREAD_PRIORITIES: bool = true;

/// Reads from the page cache without waiting for the disk. If not all of the data is cached,
/// returns fewer bytes or `WouldBlock`.
pub fn read_cached(file: &File, buffer: &mut [u8], at: u64) -> io::Result<usize> {
    let mut parts = [IoSliceMut::new(buffer)];
    Ok(preadv2(file, &mut parts, at, ReadWriteFlags::NOWAIT)?)
}

/// Returns whether btrfs copies the blocks of this file on every write. For a directory, the result
/// applies to new files in it.
pub fn is_copy_on_write(path: &Path) -> bool {
    const BTRFS_MAGIC: FsWord = 0x9123_683e;

    let is_btrfs = statfs(path).is_ok_and(|stats| stats.f_type == BTRFS_MAGIC);
    let flags = || File::open(path).and_then(|file| Ok(ioctl_getflags(file)?));
    is_btrfs && flags().is_ok_and(|flags| !flags.contains(IFlags::NOCOW))
}

/// Makes btrfs overwrite new files of `dir` in place, as `chattr +C` does.
pub fn disable_copy_on_write(dir: &Path) -> io::Result<()> {
    let dir = File::open(dir)?;
    Ok(ioctl_setflags(&dir, ioctl_getflags(&dir)? | IFlags::NOCOW)?)
}

/// Closes the connection if sent bytes stay unacknowledged, or the peer's window stays zero.
pub fn close_when_stalled(stream: &TcpStream, timeout: Duration) -> io::Result<()> {
    let ms = u32::try_from(timeout.as_millis()).unwrap_or(u32::MAX);
    Ok(set_tcp_user_timeout(stream, ms)?)
}

/// Makes a blocking `accept` return. The listener must not be used afterwards.
pub fn interrupt_accept(listener: &TcpListener) -> io::Result<()> {
    Ok(shutdown(listener, Shutdown::Both)?)
}

/// Adds to the niceness of this thread, and of the threads that it starts.
pub fn change_thread_priority(niceness: i32) -> io::Result<()> {
    nice(niceness)?;
    Ok(())
}

/// Lets this process allocate only `further_bytes` more. Beyond that, it aborts as after any failed
/// allocation.
pub fn limit_memory(further_bytes: u64) -> io::Result<()> {
    let status = fs::read_to_string("/proc/self/status")?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmData:"));
    let used_kib = line.and_then(|line| line.trim().strip_suffix(" kB")?.parse::<u64>().ok());
    let used_kib = used_kib.ok_or_else(|| io::Error::other("/proc/self/status has no VmData"))?;

    let bytes = Some(used_kib * 1024 + further_bytes);
    let limit = Rlimit {
        current: bytes,
        maximum: bytes,
    };
    setrlimit(Resource::Data, limit)?;

    // When the machine has no memory left, the kernel kills this process before others.
    fs::write("/proc/self/oom_score_adj", "1000")
}

/// Makes each page fault of this process add one ordinary page at most.
pub fn disable_huge_pages() -> io::Result<()> {
    Ok(nix::sys::prctl::set_thp_disable(true)?)
}

/// Returns the page faults of this thread so far, times the page size. After
/// [`disable_huge_pages`], that bounds the private memory which it has made resident.
pub fn faulted_bytes() -> Option<usize> {
    let usage = getrusage(UsageWho::RUSAGE_THREAD).ok()?;
    let faults = usize::try_from(usage.minor_page_faults() + usage.major_page_faults()).ok()?;
    // Some sandboxes count none.
    (faults > 0).then(|| faults * page_size())
}

/// Returns how many memory mappings a process may have.
pub fn mappings_max() -> Option<usize> {
    let line = fs::read_to_string("/proc/sys/vm/max_map_count").ok()?;
    line.trim().parse().ok()
}

/// Returns a path that starts the running program, even after its file was replaced.
pub fn own_executable() -> io::Result<PathBuf> {
    Ok(PathBuf::from("/proc/self/exe"))
}

/// Returns the name of this machine.
pub fn host_name() -> Option<String> {
    let line = fs::read_to_string("/proc/sys/kernel/hostname").ok()?;
    Some(line.trim().to_owned())
}

/// Counts the open files of this process.
pub fn open_files() -> Option<u64> {
    const FILES: &str = "/proc/self/fd";

    // Since Linux 6.2 the size of the folder is their number; before, it is 0.
    match fs::metadata(FILES).ok()?.len() {
        0 => Some(fs::read_dir(FILES).ok()?.count() as u64),
        count => Some(count),
    }
}

/// Returns what a process uses, unless it has exited.
pub fn usage(process_id: u32) -> Option<Usage> {
    parse_stat(&fs::read_to_string(format!("/proc/{process_id}/stat")).ok()?)
}

/// Parses fields 14, 15 and 24 of proc_pid_stat(5). The name in field 2 may contain spaces, so
/// counting starts after its closing parenthesis.
fn parse_stat(stat: &str) -> Option<Usage> {
    let (_, rest) = stat.rsplit_once(')')?;
    let fields = Vec::from_iter(rest.split_whitespace());
    let field = |number: usize| fields.get(number - 3)?.parse::<u64>().ok();

    let ticks = field(14)? + field(15)?;
    Some(Usage {
        cpu_time: Duration::from_millis(ticks * 1000 / clock_ticks_per_second()),
        resident_bytes: field(24)? * page_size() as u64,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_with_blanks_and_brackets_is_skipped() {
        let stat = "7 (a) b) S 1 1 1 0 -1 4194560 1 2 3 4 150 50 0 0 20 0 1 0 100 4096 321 9";
        let expected = Usage {
            cpu_time: Duration::from_secs(2),
            resident_bytes: 321 * page_size() as u64,
        };
        assert_eq!(parse_stat(stat), Some(expected));
    }
}
