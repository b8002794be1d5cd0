//! Room on the disk, kept for the day when it is full.

use std::path::{Path, PathBuf};

use millrace_model::Fault;
use rustix::fs::FallocateFlags;
use rustix::io::Errno;

use crate::disk::{File, OpenOptions, fallocate, statvfs};

/// What a flush leaves free beyond twice its rows (once in fjall's journal, once in a sorted file):
/// fjall's own threads rewrite files behind our back, and one failed write of theirs stops the
/// node.
const SPARE_BYTES: u64 = 24 << 20;

/// The reserve of tables that hold little: enough for a last flush and for the removal of all that
/// they hold.
const FIRST_BYTES: u64 = 40 << 20;

/// Tables hold little until they take so many bytes, or so many were written to them since they
/// were opened.
const LITTLE_BYTES: u64 = 8 << 20;

/// By how much the reserve shrinks at least.
const STEP_BYTES: u64 = 1 << 20;

/// A file that takes up room next to the tables. fjall never recovers from a full disk, so nothing
/// is handed to it without room for it; when others have filled the disk, the reserve shrinks by
/// what a flush needs. Receives and acks go on that way. It never shrinks by more, or the log would
/// take the freed space for a new segment.
pub(crate) struct Room {
    dir: PathBuf,
    reserve: File,
    bytes: u64,
    /// The size that the reserve should have now.
    bytes_wanted: u64,
    bytes_max: u64,
    /// Bytes of rows that were written.
    written: u64,
}

impl Room {
    /// Beside the tables in `dir`; `bytes_max` is what it becomes when the tables are used. A disk
    /// without room for it is no error: the reserve fills up later.
    pub(crate) fn open(dir: &Path, bytes_max: u64) -> Result<Self, Fault> {
        let path = dir.with_extension("reserve");
        let failed = |error| Fault::new("open the reserve of tables", error);
        let reserve = OpenOptions::new()
            .write(true)
            .create(true)
            .truncate(false)
            .open(path)
            .map_err(failed)?;
        let bytes = reserve.metadata().map_err(failed)?.len().min(bytes_max);
        let has_grown = bytes > FIRST_BYTES;
        let first = FIRST_BYTES.min(bytes_max);
        reserve.set_len(bytes).map_err(failed)?;
        let dir = dir.to_path_buf();
        let mut room = Self {
            dir,
            reserve,
            bytes,
            bytes_wanted: if has_grown { bytes_max } else { first },
            bytes_max,
            written: 0,
        };
        room.refill()?;
        Ok(room)
    }

    /// Whether rows of `bytes` can be written, if need be with room from the reserve; `stored` is
    /// what there is on the disk.
    pub(crate) fn make(
        &mut self,
        bytes: usize,
        stored: impl FnOnce() -> u64,
    ) -> Result<bool, Fault> {
        self.written += bytes as u64;
        let is_first = self.bytes_wanted < self.bytes_max;
        if is_first && (self.written > LITTLE_BYTES || stored() > LITTLE_BYTES) {
            self.bytes_wanted = self.bytes_max;
        }
        self.refill()?;
        let needed = SPARE_BYTES + 2 * bytes as u64;
        let lacking = needed.saturating_sub(self.free()?);
        if lacking == 0 || self.bytes == 0 {
            return Ok(lacking == 0);
        }
        // File systems give back whole blocks.
        self.bytes = self
            .bytes
            .saturating_sub(lacking.next_multiple_of(STEP_BYTES));
        tracing::warn!(
            left = self.bytes,
            "the disk is full: the tables are using their reserve"
        );
        let failed = |error| Fault::new("use the reserve of tables", error);
        self.reserve.set_len(self.bytes).map_err(failed)?;
        // The program that has filled the disk may take this too. Rows then wait in memory.
        #[cfg(not(simulation))]
        std::thread::sleep(std::time::Duration::from_millis(250));
        Ok(self.free()? >= needed)
    }

    /// Whether the reserve has been used and could not be filled up again.
    pub(crate) fn is_short(&self) -> bool {
        self.bytes < self.bytes_wanted
    }

    /// Fills the reserve up, when that leaves room enough for a flush.
    pub(crate) fn refill(&mut self) -> Result<(), Fault> {
        let lacking = self.bytes_wanted - self.bytes;
        if lacking == 0 || self.free()? < lacking + 3 * SPARE_BYTES {
            return Ok(());
        }
        match fallocate(&self.reserve, FallocateFlags::empty(), 0, self.bytes_wanted) {
            Ok(()) => self.bytes = self.bytes_wanted,
            // The file system cannot keep a reserve, so none is wanted: flushes wait for room.
            Err(Errno::OPNOTSUPP) => (self.bytes_wanted, self.bytes_max) = (self.bytes, self.bytes),
            // Another writer took the space first: the reserve stays short.
            Err(_) => {
                let failed = |error| Fault::new("keep the reserve of tables", error);
                self.reserve.set_len(self.bytes).map_err(failed)?;
            }
        }
        Ok(())
    }

    fn free(&self) -> Result<u64, Fault> {
        free(&self.dir)
    }
}

/// Whether fjall may be given `bytes` beside what the flusher writes.
pub(crate) fn is_there(dir: &Path, bytes: usize) -> Result<bool, Fault> {
    Ok(free(dir)? >= SPARE_BYTES + 2 * bytes as u64)
}

fn free(dir: &Path) -> Result<u64, Fault> {
    let stat = statvfs(dir).map_err(|error| Fault::new("check free space for tables", error))?;
    Ok(stat.f_bavail.saturating_mul(stat.f_frsize))
}

#[cfg(not(simulation))]
#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_system_without_fallocate_does_not_count_as_full() {
        // The files of `/proc` answer `fallocate` with EOPNOTSUPP. Nothing is written to the file.
        let reserve = OpenOptions::new().write(true).open("/proc/self/comm");
        let mut room = Room {
            dir: std::env::temp_dir(),
            reserve: reserve.expect("a file of this process"),
            bytes: 0,
            bytes_wanted: STEP_BYTES,
            bytes_max: 2 * STEP_BYTES,
            written: 0,
        };
        room.refill().expect("no fault");
        assert!(!room.is_short());
        assert!(room.make(1, || 2 * LITTLE_BYTES).expect("no fault"));
        assert!(!room.is_short(), "tables that have grown want no reserve");
    }
}
