//! The watermark: a separate file that records a position up to which the log was synced. It lets
//! recovery detect a log that has lost its end.
//!
//! The file has two slots of 16 KiB. They are written and synced in turn, so one is always intact.

use std::io;
use std::path::{Path, PathBuf};

use millrace_model::GroupId;

#[cfg(not(simulation))]
use crate::disk::FileExt as _;
use crate::disk::{self, File, OpenOptions};
use crate::fault::{Damage, IoFault};
use crate::log::checkpoint::Checkpoint;
use crate::log::format;
use crate::log::record::{u32_at, u64_at};
use crate::log::tail::Tail;
use crate::log::{LogError, LogId, SegmentId};

/// The last byte is the format version.
const MAGIC: &[u8; 8] = b"millrwm1";
const SLOT_BYTES: usize = 16 << 10;
/// The start of a slot: magic number, write count, log id, segment, offset and number of groups.
const HEAD_BYTES: usize = 44;
/// A group in a slot: its id, and the term and index of its last entry. A checksum follows the
/// groups.
const GROUP_BYTES: usize = 20;
/// Further groups are not listed. The recorded position still covers them.
const GROUPS_MAX: usize = (SLOT_BYTES - HEAD_BYTES - 4) / GROUP_BYTES;

/// The contents of the watermark.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Mark {
    /// The random id of the log, which is also in each segment header.
    pub(crate) log: u64,
    /// The segment that was active when the mark was set, or 0 before the first segment.
    pub(crate) segment: SegmentId,
    /// The offset up to which that segment was synced.
    pub(crate) offset: u32,
    /// Each group's last entry at that time, for error messages. A later truncation may have
    /// removed it.
    pub(crate) groups: Vec<(GroupId, Option<LogId>)>,
}

impl Mark {
    /// Creates the mark for the synced end of `tail`, where the log's state is `checkpoint`.
    pub(crate) fn at_tail(tail: &Tail, checkpoint: &Checkpoint) -> Self {
        let groups = checkpoint.groups.iter();
        Self {
            log: tail.file.log,
            segment: tail.file.id,
            offset: tail.synced,
            groups: groups.map(|(id, group)| (*id, group.last)).collect(),
        }
    }
}

#[derive(Debug)]
pub(crate) struct Watermark {
    file: File,
    path: PathBuf,
    write_count: u64,
}

impl Watermark {
    /// Opens the watermark in `dir`, if there is one.
    ///
    /// # Errors
    /// `Damage` if neither slot can be read, or `Newer` if a newer broker wrote them.
    pub(crate) fn open(dir: &Path) -> Result<Option<(Self, Mark)>, LogError> {
        let path = dir.join("watermark");
        let file = match OpenOptions::new().read(true).write(true).open(&path) {
            Ok(file) => file,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(IoFault::at("open", &path)(error).into()),
        };

        let mut newest_slot: Option<(u64, Mark)> = None;
        let mut version_check = Ok(());
        for slot in 0..2 {
            let mut bytes = vec![0; SLOT_BYTES];
            match file.read_exact_at(&mut bytes, slot * SLOT_BYTES as u64) {
                Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => continue,
                other => other.map_err(IoFault::at("read", &path))?,
            }
            if let Some((write_count, mark)) = decode(&bytes)
                && newest_slot
                    .as_ref()
                    .is_none_or(|(newest, _)| write_count > *newest)
            {
                newest_slot = Some((write_count, mark));
            }
            version_check = version_check.and(format::refuse_newer(&path, &bytes, MAGIC));
        }

        // Only if neither slot is readable: report a newer format instead of damage.
        if newest_slot.is_none() {
            version_check?;
        }
        let (write_count, mark) = newest_slot
            .ok_or_else(|| Damage::new(&path, 0, "neither copy of the watermark can be read"))?;
        let watermark = Self {
            file,
            path,
            write_count,
        };
        Ok(Some((watermark, mark)))
    }

    /// Creates the watermark of a new log. The caller must sync the directory.
    pub(crate) fn create(dir: &Path, mark: &Mark) -> Result<Self, LogError> {
        // Write under a temporary name, because a partial watermark would look damaged.
        let temporary = dir.join("watermark.new");
        let path = dir.join("watermark");
        let file = File::create(&temporary).map_err(IoFault::at("create", &temporary))?;
        file.write_all_at(&[0; 2 * SLOT_BYTES], 0)
            .map_err(IoFault::at("write", &temporary))?;

        let mut watermark = Self {
            file,
            path: temporary.clone(),
            write_count: 0,
        };
        watermark.set(mark)?;
        disk::rename(&temporary, &path).map_err(IoFault::at("rename", &temporary))?;
        watermark.path = path;
        Ok(watermark)
    }

    /// Writes and syncs `mark`.
    pub(crate) fn set(&mut self, mark: &Mark) -> Result<(), IoFault> {
        self.write_count += 1;
        let slot_offset = (self.write_count % 2) * SLOT_BYTES as u64;
        let bytes = encode(mark, self.write_count);
        self.file
            .write_all_at(&bytes, slot_offset)
            .map_err(IoFault::at("write", &self.path))?;
        self.file
            .sync_data()
            .map_err(IoFault::at("sync", &self.path))
    }
}

fn encode(mark: &Mark, write_count: u64) -> Vec<u8> {
    let group_count = mark.groups.len().min(GROUPS_MAX);
    let mut bytes = Vec::with_capacity(HEAD_BYTES + group_count * GROUP_BYTES + 4);
    bytes.extend_from_slice(MAGIC);
    bytes.extend_from_slice(&write_count.to_le_bytes());
    bytes.extend_from_slice(&mark.log.to_le_bytes());
    bytes.extend_from_slice(&mark.segment.0.to_le_bytes());
    bytes.extend_from_slice(&u64::from(mark.offset).to_le_bytes());
    let count = u32::try_from(group_count).expect("bounded by the size of a slot");
    bytes.extend_from_slice(&count.to_le_bytes());
    for (group, last) in &mark.groups[..group_count] {
        // An index of u64::MAX stands for "no entry": Raft never reaches it.
        let last = last.unwrap_or(LogId::new(0, u64::MAX));
        bytes.extend_from_slice(&group.0.to_le_bytes());
        bytes.extend_from_slice(&last.term.to_le_bytes());
        bytes.extend_from_slice(&last.index.to_le_bytes());
    }
    let sum = crc32c::crc32c(&bytes);
    bytes.extend_from_slice(&sum.to_le_bytes());
    bytes
}

/// Decodes a slot into its write counter and its mark. The slot with the higher counter is newer.
fn decode(slot: &[u8]) -> Option<(u64, Mark)> {
    if slot[..8] != *MAGIC {
        return None;
    }
    let group_count = u32_at(slot, 40) as usize;
    let end = HEAD_BYTES + group_count.min(GROUPS_MAX) * GROUP_BYTES;
    if group_count > GROUPS_MAX || crc32c::crc32c(&slot[..end]) != u32_at(slot, end) {
        return None;
    }
    let decode_group = |bytes: &[u8; GROUP_BYTES]| {
        let last = LogId::new(u64_at(bytes, 4), u64_at(bytes, 12));
        let has_entry = last.index != u64::MAX;
        (GroupId(u32_at(bytes, 0)), has_entry.then_some(last))
    };
    let (groups, _) = slot[HEAD_BYTES..end].as_chunks::<GROUP_BYTES>();
    let mark = Mark {
        log: u64_at(slot, 16),
        segment: SegmentId(u64_at(slot, 24)),
        offset: u32::try_from(u64_at(slot, 32)).ok()?,
        groups: groups.iter().map(decode_group).collect(),
    };
    Some((u64_at(slot, 8), mark))
}
