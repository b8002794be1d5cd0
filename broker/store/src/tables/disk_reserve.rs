//! Reserves disk space for the tables, so that they can still be flushed when the disk is full.

use std::path::{Path, PathBuf};

use millrace_model::Fault;
use rustix::fs::FallocateFlags;
use rustix::io::Errno;

use crate::disk::{File, OpenOptions, fallocate, statvfs};

/// The free space that a flush needs in addition to twice its rows (once in fjall's journal, once
/// in a sorted file). fjall's workers rewrite files in the background, and a single failed write
/// stops the node.
const MARGIN_BYTES: u64 = 24 << 20;

/// The free space that must remain after the reserve has grown, so that flushes still fit.
const REFILL_MARGIN_BYTES: u64 = 3 * MARGIN_BYTES;

/// The reserve of small tables. It is enough for a last flush and for removing all their rows.
const INITIAL_BYTES: u64 = 40 << 20;

/// Tables count as small until they store this many bytes, or this many were written since they
/// were opened.
const SMALL_TABLES_BYTES: u64 = 8 << 20;

/// The reserve shrinks in multiples of this size.
const STEP_BYTES: u64 = 1 << 20;

/// A file next to the tables that holds their reserved space.
///
/// fjall never recovers from a full disk, so it only gets writes that fit. When the disk is full,
/// the reserve shrinks by the space that a flush needs, which lets receives and acks continue. It
/// never shrinks by more, or the log would take the freed space for a new segment.
pub(crate) struct DiskReserve {
    dir: PathBuf,
    file: File,
    /// The current size of the file.
    bytes: u64,
    /// The size that the reserve should have now.
    target_bytes: u64,
    bytes_max: u64,
    /// The bytes of rows written since the tables were opened.
    written_bytes: u64,
}

impl DiskReserve {
    /// Opens the reserve next to the tables in `dir`. It grows to `bytes_max` once the tables are
    /// no longer small. A lack of space is not an error: the reserve is filled later.
    pub(crate) fn open(dir: &Path, bytes_max: u64) -> Result<Self, Fault> {
        let path = dir.with_extension("reserve");
        let failed = |error| Fault::new("open the reserve of tables", error);
        let file = OpenOptions::new()
            .write(true)
            .create(true)
            .truncate(false)
            .open(path)
            .map_err(failed)?;
        let bytes = file.metadata().map_err(failed)?.len().min(bytes_max);
        let has_grown = bytes > INITIAL_BYTES;
        let initial_bytes = INITIAL_BYTES.min(bytes_max);
        file.set_len(bytes).map_err(failed)?;
        let mut reserve = Self {
            dir: dir.to_path_buf(),
            file,
            bytes,
            target_bytes: if has_grown { bytes_max } else { initial_bytes },
            bytes_max,
            written_bytes: 0,
        };
        reserve.refill()?;
        Ok(reserve)
    }

    /// Returns whether `bytes` of rows can be written, shrinking the reserve if necessary.
    /// `stored_bytes` returns the tables' current size on disk.
    pub(crate) fn make_space(
        &mut self,
        bytes: usize,
        stored_bytes: impl FnOnce() -> u64,
    ) -> Result<bool, Fault> {
        self.written_bytes += bytes as u64;
        let is_initial = self.target_bytes < self.bytes_max;
        if is_initial
            && (self.written_bytes > SMALL_TABLES_BYTES || stored_bytes() > SMALL_TABLES_BYTES)
        {
            self.target_bytes = self.bytes_max;
        }
        self.refill()?;

        let needed_bytes = flush_bytes(bytes);
        let missing_bytes = needed_bytes.saturating_sub(free_bytes(&self.dir)?);
        if missing_bytes == 0 || self.bytes == 0 {
            return Ok(missing_bytes == 0);
        }

        // File systems free only whole blocks.
        let released_bytes = missing_bytes.next_multiple_of(STEP_BYTES);
        self.bytes = self.bytes.saturating_sub(released_bytes);
        tracing::warn!(
            left = self.bytes,
            "the disk is full: the tables are using their reserve"
        );
        let failed = |error| Fault::new("use the reserve of tables", error);
        self.file.set_len(self.bytes).map_err(failed)?;

        // The program that filled the disk may take the freed space too, so wait before checking.
        // If it does, the rows stay in memory.
        #[cfg(not(simulation))]
        std::thread::sleep(std::time::Duration::from_millis(250));
        Ok(free_bytes(&self.dir)? >= needed_bytes)
    }

    /// Returns whether the reserve is below its target size.
    pub(crate) fn is_depleted(&self) -> bool {
        self.bytes < self.target_bytes
    }

    /// Grows the reserve to its target size, if that leaves enough space for a flush.
    pub(crate) fn refill(&mut self) -> Result<(), Fault> {
        let missing_bytes = self.target_bytes - self.bytes;
        if missing_bytes == 0 || free_bytes(&self.dir)? < missing_bytes + REFILL_MARGIN_BYTES {
            return Ok(());
        }
        match fallocate(&self.file, FallocateFlags::empty(), 0, self.target_bytes) {
            Ok(()) => self.bytes = self.target_bytes,
            // This file system cannot reserve space. Without a reserve, flushes wait for free
            // space.
            Err(Errno::OPNOTSUPP) => (self.target_bytes, self.bytes_max) = (self.bytes, self.bytes),
            // Another writer took the space first: the reserve stays short.
            Err(_) => {
                let failed = |error| Fault::new("keep the reserve of tables", error);
                self.file.set_len(self.bytes).map_err(failed)?;
            }
        }
        Ok(())
    }
}

/// Returns whether the disk has space for writing `bytes` to fjall without using the reserve.
pub(crate) fn has_space(dir: &Path, bytes: usize) -> Result<bool, Fault> {
    Ok(free_bytes(dir)? >= flush_bytes(bytes))
}

/// Returns the free space that is needed to flush `row_bytes`. See [`MARGIN_BYTES`].
fn flush_bytes(row_bytes: usize) -> u64 {
    MARGIN_BYTES + 2 * row_bytes as u64
}

/// Returns the free space of the file system of `dir`.
pub(crate) fn free_bytes(dir: &Path) -> Result<u64, Fault> {
    let stat = statvfs(dir).map_err(|error| Fault::new("check free space for tables", error))?;
    Ok(stat.f_bavail.saturating_mul(stat.f_frsize))
}

#[cfg(not(simulation))]
#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_system_without_fallocate_does_not_count_as_full() {
        // Files in `/proc` fail `fallocate` with EOPNOTSUPP. Nothing is written to the file.
        let file = OpenOptions::new().write(true).open("/proc/self/comm");
        let mut reserve = DiskReserve {
            dir: std::env::temp_dir(),
            file: file.expect("a file of this process"),
            bytes: 0,
            target_bytes: STEP_BYTES,
            bytes_max: 2 * STEP_BYTES,
            written_bytes: 0,
        };
        reserve.refill().expect("no fault");
        assert!(!reserve.is_depleted());
        assert!(
            reserve
                .make_space(1, || 2 * SMALL_TABLES_BYTES)
                .expect("no fault")
        );
        assert!(
            !reserve.is_depleted(),
            "tables that have grown want no reserve"
        );
    }
}
