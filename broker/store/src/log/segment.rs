//! Segment files: a 64-byte header followed by records. A file is reused under a new segment id and
//! with a new checksum salt.

use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};

use rustix::fs::FallocateFlags;

use crate::disk::{self, File, OpenOptions};
#[cfg(not(simulation))]
use crate::disk::{FileExt as _, OpenOptionsExt as _};
use crate::fault::IoFault;
use crate::log::format;
use crate::log::record::{Salt, u32_at, u64_at};
use crate::log::{LogError, SegmentId};

/// The offset of a segment's first record.
pub(crate) const FIRST_RECORD: u32 = 64;

/// The last byte is the format version. It covers the file, all kinds of records, and all bodies
/// except those of entries.
const MAGIC: &[u8; 8] = b"millrlg1";
/// The length of the header's fields, which its checksum follows.
const SUMMED_BYTES: usize = 36;
/// Bytes written at once when a file is filled with zeros.
const ZERO_BYTES: usize = 128 << 10;
/// A file is synced after this many zeros, because one large sync would delay the writer's syncs.
const PACE_BYTES: usize = 4 << 20;
/// The alignment of buffers and offsets for direct writes. It is at least the block size of common
/// disks and file systems, and the page size of Linux.
pub(crate) const PAGE_BYTES: usize = 4096;
/// The most `IoSlice`s that Linux accepts in one call.
const SLICES_MAX: usize = 1024;

/// A file that can become a segment.
#[derive(Debug)]
pub(crate) struct Spare {
    pub(crate) path: PathBuf,
    pub(crate) size: u32,
}

/// An open segment.
#[derive(Debug)]
pub(crate) struct SegmentFile {
    pub(crate) id: SegmentId,
    /// The random id of the log that the segment belongs to.
    pub(crate) log: u64,
    pub(crate) salt: Salt,
    /// The usable size in bytes, including the header.
    pub(crate) size: u32,
    pub(crate) path: PathBuf,
    file: File,
}

impl SegmentFile {
    /// Turns the spare file at `free` into segment `id`. Returns the segment and its encoded
    /// header. The caller must write the header, and sync the file and its directory.
    pub(crate) fn begin(
        free: &Path,
        id: SegmentId,
        log: u64,
        size: u32,
    ) -> Result<(Self, [u8; 64]), IoFault> {
        let dir = free
            .parent()
            .expect("a free segment lies in the log's folder");
        let path = dir.join(live_name(id));
        disk::rename(free, &path).map_err(IoFault::at("activate", free))?;
        let file = open_read_write(&path)?;
        let nonce = random();
        let segment = Self {
            id,
            log,
            salt: Salt::new(id.0, nonce),
            size,
            path,
            file,
        };
        let header = segment.header(nonce);
        Ok((segment, header))
    }

    /// Opens a segment. Returns `None` if its header is incomplete or invalid.
    ///
    /// # Errors
    /// `Io`, or `Newer` if a newer broker wrote the segment.
    pub(crate) fn open(path: &Path, id: SegmentId) -> Result<Option<Self>, LogError> {
        let file = open_read_write(path)?;
        let mut header = [0; FIRST_RECORD as usize];
        match file.read_exact_at(&mut header, 0) {
            Err(e) if e.kind() == io::ErrorKind::UnexpectedEof => return Ok(None),
            other => other.map_err(IoFault::at("read", path))?,
        }
        if crc32c::crc32c(&header[..SUMMED_BYTES]) != u32_at(&header, SUMMED_BYTES) {
            return Ok(None);
        }
        format::refuse_newer(path, &header, MAGIC)?;
        if header[..8] != *MAGIC || u64_at(&header, 8) != id.0 {
            return Ok(None);
        }
        let log = u64_at(&header, 16);
        let nonce = u64_at(&header, 24);
        let size = u32_at(&header, 32);
        Ok(Some(Self {
            id,
            log,
            salt: Salt::new(id.0, nonce),
            size,
            path: path.to_path_buf(),
            file,
        }))
    }

    fn header(&self, nonce: u64) -> [u8; 64] {
        let mut header = [0; 64];
        header[..8].copy_from_slice(MAGIC);
        header[8..16].copy_from_slice(&self.id.0.to_le_bytes());
        header[16..24].copy_from_slice(&self.log.to_le_bytes());
        header[24..32].copy_from_slice(&nonce.to_le_bytes());
        header[32..36].copy_from_slice(&self.size.to_le_bytes());
        let sum = crc32c::crc32c(&header[..SUMMED_BYTES]);
        header[SUMMED_BYTES..SUMMED_BYTES + 4].copy_from_slice(&sum.to_le_bytes());
        header
    }

    /// Fills `buffer` from `offset`, using only the page cache.
    ///
    /// # Errors
    /// Some of the data is not cached, or the file system does not support non-blocking reads.
    pub(crate) fn read_cached(&self, buffer: &mut [u8], offset: u32) -> Result<(), IoFault> {
        let error = match disk::read_cached(&self.file, buffer, offset.into()) {
            Ok(count) if count == buffer.len() => return Ok(()),
            Ok(_) => io::ErrorKind::WouldBlock.into(),
            Err(error) => error,
        };
        Err(IoFault::at("read", &self.path)(error))
    }

    /// Fills `buffer` from `offset`. Bytes beyond the end of the file read as zeros.
    pub(crate) fn read_at(&self, buffer: &mut [u8], offset: u32) -> Result<(), IoFault> {
        let mut filled = 0;
        while filled < buffer.len() {
            let position = u64::from(offset) + filled as u64;
            match self.file.read_at(&mut buffer[filled..], position) {
                Ok(0) => {
                    buffer[filled..].fill(0);
                    break;
                }
                Ok(n) => filled += n,
                Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
                Err(e) => return Err(IoFault::at("read", &self.path)(e)),
            }
        }
        Ok(())
    }

    /// Writes all of `slices` at `offset`, in as few system calls as possible.
    pub(crate) fn write_at(
        &self,
        mut slices: &mut [IoSlice<'_>],
        offset: u32,
    ) -> Result<(), IoFault> {
        let mut offset = u64::from(offset);
        // Skip leading empty slices, so that writing only those is not mistaken for `WriteZero`.
        IoSlice::advance_slices(&mut slices, 0);
        while !slices.is_empty() {
            let batch = &slices[..slices.len().min(SLICES_MAX)];
            match disk::pwritev(&self.file, batch, offset) {
                Ok(0) => return Err(IoFault::at("write", &self.path)(io::ErrorKind::WriteZero)),
                Ok(n) => {
                    offset += n as u64;
                    IoSlice::advance_slices(&mut slices, n);
                }
                Err(rustix::io::Errno::INTR) => {}
                Err(e) => return Err(IoFault::at("write", &self.path)(e)),
            }
        }
        Ok(())
    }

    pub(crate) fn write_bytes_at(&self, bytes: &[u8], offset: u32) -> Result<(), IoFault> {
        self.write_at(&mut [IoSlice::new(bytes)], offset)
    }

    /// Calls fdatasync.
    pub(crate) fn sync(&self) -> Result<(), IoFault> {
        self.file
            .sync_data()
            .map_err(IoFault::at("sync", &self.path))
    }
}

fn open_read_write(path: &Path) -> Result<File, IoFault> {
    let file = OpenOptions::new().read(true).write(true).open(path);
    file.map_err(IoFault::at("open", path))
}

/// Creates a file of `size` zeros at `path`. The zeros are written explicitly, so that a later
/// fdatasync need not update metadata, as it must for blocks that are only allocated.
///
/// Once `should_stop` returns true, the rest of the file is only allocated: slower syncs for one
/// segment are better than a blocked writer.
pub(crate) fn create_zeroed(
    path: &Path,
    size: u32,
    should_stop: impl FnMut() -> bool,
) -> Result<(), IoFault> {
    let result = fill_zeroed(path, size, should_stop);
    if result.is_err() {
        // Free the space that was allocated so far. If the removal fails, the next startup removes
        // the file.
        let _ = disk::remove_file(path);
    }
    result
}

fn fill_zeroed(
    path: &Path,
    size: u32,
    mut should_stop: impl FnMut() -> bool,
) -> Result<(), IoFault> {
    let file = File::create(path).map_err(IoFault::at("create", path))?;
    // Allocating detects a full disk before anything is written. Without `fallocate`, the writes
    // detect it.
    let is_allocated = match disk::fallocate(&file, FallocateFlags::empty(), 0, u64::from(size)) {
        Ok(()) => true,
        Err(rustix::io::Errno::OPNOTSUPP) => false,
        Err(e) => return Err(IoFault::at("allocate", path)(e)),
    };
    let mut zeros = Zeros::new(&file, path);
    let mut at = 0;
    while at < size as usize && !(is_allocated && should_stop()) {
        let len = ZERO_BYTES.min(size as usize - at);
        zeros
            .write(len, at as u64)
            .map_err(IoFault::at("fill", path))?;
        at += len;
        if at.is_multiple_of(PACE_BYTES) {
            file.sync_data().map_err(IoFault::at("sync", path))?;
        }
    }
    file.sync_all().map_err(IoFault::at("sync", path))
}

/// Writes zeros with direct I/O where the file system supports it. Copying them into the page cache
/// would take a quarter of the CPU time of a broker that receives large batches.
struct Zeros<'a> {
    file: &'a File,
    direct: Option<File>,
    /// Oversized, so that it contains [`ZERO_BYTES`] at a page-aligned address.
    block: Vec<u8>,
}

impl<'a> Zeros<'a> {
    fn new(file: &'a File, path: &Path) -> Self {
        let mut options = OpenOptions::new();
        options.write(true);
        options.custom_flags(millrace_platform::DIRECT_IO_FLAGS);
        Self {
            file,
            direct: options.open(path).ok(),
            block: vec![0; ZERO_BYTES + PAGE_BYTES],
        }
    }

    fn write(&mut self, len: usize, at: u64) -> io::Result<()> {
        let from = self.block.as_ptr().align_offset(PAGE_BYTES);
        let zeros = &self.block[from..from + len];
        if let Some(direct) = &self.direct {
            match direct.write_all_at(zeros, at) {
                // The file system needs another alignment, or does not support direct I/O.
                Err(error) if error.kind() == io::ErrorKind::InvalidInput => self.direct = None,
                written => return written,
            }
        }
        self.file.write_all_at(zeros, at)
    }
}

/// Makes renames and new files in `dir` durable.
pub(crate) fn sync_dir(dir: &Path) -> Result<(), IoFault> {
    let sync = || File::open(dir)?.sync_all();
    sync().map_err(IoFault::at("sync", dir))
}

/// Returns the file name of a live segment.
pub(crate) fn live_name(id: SegmentId) -> String {
    format!("{:016x}.seg", id.0)
}

/// Parses a file name that [`live_name`] returned.
pub(crate) fn parse_live_name(name: &str) -> Option<SegmentId> {
    let digits = name.strip_suffix(".seg")?;
    u64::from_str_radix(digits, 16)
        .ok()
        .map(SegmentId)
        .filter(|id| live_name(*id) == name)
}

/// Returns an unpredictable number. Clients choose the bodies of entries, and must not be able to
/// forge a record inside a body.
#[cfg(not(simulation))]
pub(crate) fn random() -> u64 {
    // `RandomState` is seeded by the operating system, and needs no extra dependency.
    use std::hash::{BuildHasher as _, Hasher as _, RandomState};
    RandomState::new().build_hasher().finish()
}

#[cfg(simulation)]
pub(crate) use crate::simulation::random;
