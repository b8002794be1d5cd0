//! The implementation for other Unix systems. It is slower, and its limits are less exact.

use std::alloc::{Layout, handle_alloc_error};
use std::fs::{self, File};
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{self, Command};
use std::time::Duration;
use std::{io, thread};

use rustix::net::sockopt::{set_socket_keepalive, set_tcp_keepidle};

use crate::usage::Usage;

const MEMORY_POLL_INTERVAL: Duration = Duration::from_millis(250);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// Writes go through the page cache.
pub const DIRECT_IO_FLAGS: i32 = 0;

/// Whether [`change_thread_priority`] has an effect.
pub const HAS_THREAD_PRIORITIES: bool = false;

/// Always returns `WouldBlock`, so the caller reads on a thread that may wait for the disk.
pub fn read_cached(_file: &File, _buffer: &mut [u8], _at: u64) -> io::Result<usize> {
    Err(io::ErrorKind::WouldBlock.into())
}

/// Returns false, since only btrfs can turn that off.
pub fn is_copy_on_write(_path: &Path) -> bool {
    false
}

/// Always returns `Unsupported`.
pub fn disable_copy_on_write(_dir: &Path) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

/// Closes the connection if the peer has vanished. One that only stops reading is not detected.
pub fn close_when_stalled(stream: &TcpStream, timeout: Duration) -> io::Result<()> {
    set_socket_keepalive(stream, true)?;
    Ok(set_tcp_keepidle(stream, timeout)?)
}

/// Makes a blocking `accept` return, with a connection that is already closed.
pub fn interrupt_accept(listener: &TcpListener) -> io::Result<()> {
    let mut address = listener.local_addr()?;
    if address.ip().is_unspecified() {
        address.set_ip(match address {
            SocketAddr::V4(_) => Ipv4Addr::LOCALHOST.into(),
            SocketAddr::V6(_) => Ipv6Addr::LOCALHOST.into(),
        });
    }
    TcpStream::connect_timeout(&address, CONNECT_TIMEOUT).map(drop)
}

/// Always returns `Unsupported`, since `nice` would change the whole process.
pub fn change_thread_priority(_niceness: i32) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

/// Aborts this process, as after a failed allocation, soon after its resident memory has grown by
/// `further_bytes`. macOS does not enforce resource limits on mapped memory.
pub fn limit_memory(further_bytes: u64) -> io::Result<()> {
    let resident_bytes = || Some(usage(process::id())?.resident_bytes);
    let used_bytes = resident_bytes().ok_or_else(|| io::Error::other("cannot run /bin/ps"))?;

    let watch = move || {
        while resident_bytes().is_none_or(|bytes| bytes <= used_bytes + further_bytes) {
            thread::sleep(MEMORY_POLL_INTERVAL);
        }
        handle_alloc_error(Layout::new::<u8>());
    };
    thread::Builder::new().spawn(watch).map(drop)
}

/// Does nothing: there are no transparent huge pages.
pub fn disable_huge_pages() -> io::Result<()> {
    Ok(())
}

/// Returns `None`: page faults are not counted by thread.
pub fn faulted_bytes() -> Option<usize> {
    None
}

/// Returns `None`: there is no such limit.
pub fn mappings_max() -> Option<usize> {
    None
}

/// Returns the path of the running program. A rebuild replaces what it starts.
pub fn own_executable() -> io::Result<PathBuf> {
    std::env::current_exe()
}

/// Returns the name of this machine.
pub fn host_name() -> Option<String> {
    output_of("uname", &["-n"])
}

/// Counts the open files of this process.
pub fn open_files() -> Option<u64> {
    Some(fs::read_dir("/dev/fd").ok()?.count() as u64)
}

/// Returns what a process uses, unless it has exited.
pub fn usage(process_id: u32) -> Option<Usage> {
    let arguments = ["-o", "rss=", "-o", "time=", "-p", &process_id.to_string()];
    let line = output_of("/bin/ps", &arguments)?;

    let (resident_kib, time) = line.split_once(' ')?;
    Some(Usage {
        cpu_time: parse_time(time.trim())?,
        resident_bytes: resident_kib.parse::<u64>().ok()? * 1024,
    })
}

/// Parses `[DAYS-]HOURS:MINUTES:SECONDS`, or the `MINUTES:SECONDS.FRACTION` of macOS.
fn parse_time(text: &str) -> Option<Duration> {
    let mut seconds = 0.0;
    for (part, unit) in text.rsplit([':', '-']).zip([1.0, 60.0, 3_600.0, 86_400.0]) {
        seconds += part.parse::<f64>().ok()? * unit;
    }
    Duration::try_from_secs_f64(seconds).ok()
}

fn output_of(program: &str, arguments: &[&str]) -> Option<String> {
    let mut command = Command::new(program);
    let output = command.args(arguments).env("LC_ALL", "C").output().ok()?;
    let text = String::from_utf8(output.stdout).ok()?;
    output.status.success().then(|| text.trim().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_forms_of_cpu_time_are_parsed() {
        assert_eq!(
            parse_time("61:02.50"),
            Some(Duration::from_millis(3_662_500))
        );
        assert_eq!(parse_time("1-01:00:03"), Some(Duration::from_secs(90_003)));
        assert_eq!(parse_time("soon"), None);
    }
}
