//! Verifies fjall's journals, and cuts the newest one back to its intact batches.
//!
//! fjall's checksum of a batch leaves out its *sequence number*, which decides whether a start
//! replays the batch, and which of two values of a row is the newer one. Two rules cover it:
//! 1. The numbers of one keyspace's batches increase. Those of different keyspaces need not,
//!    because a start forgets the numbers that deleted keyspaces have used.
//! 2. A number is at or shortly after the batch's [`stamp`], which the checksum covers.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{File, OpenOptions};
use std::io::{self, BufRead, BufReader, Read, Seek as _, SeekFrom};
use std::path::{Path, PathBuf};

use bytes::Buf as _;
use millrace_model::Fault;
use xxhash_rust::xxh3::Xxh3Default;

use crate::kv::{Database, Keyspace, OwnedWriteBatch};
use crate::tables::rows;

/// Far more sequence numbers than other threads use between a stamp and the commit of its batch.
const STAMP_DISTANCE_MAX: u64 = 1 << 20;

/// A journal is preallocated. It has ended where this many zeros follow a batch.
const END_ZEROS: u64 = 64 << 10;

/// Adds fjall's next sequence number to `batch`, which the caller commits next.
pub(crate) fn stamp(db: &Database, batch: &mut OwnedWriteBatch, keyspace: &Keyspace) {
    batch.insert(keyspace, rows::STAMP, rows::number(db.seqno()));
}

/// A position in the journals.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Place {
    /// The number in the file's name.
    pub(crate) journal: u64,
    offset: u64,
}

impl Place {
    /// Describes a damaged batch at this place.
    pub(crate) fn damage(self, dir: &Path) -> Fault {
        let file = path(dir, self.journal);
        let reason = format!("{} at offset {}", file.display(), self.offset);
        Fault::damage("the journal of the tables is damaged", reason)
    }
}

pub(crate) fn path(dir: &Path, journal: u64) -> PathBuf {
    dir.join(format!("{journal}.jnl"))
}

/// Returns the numbers of the journals in `dir`. Simulated tables have none.
pub(crate) fn list(dir: &Path) -> io::Result<BTreeSet<u64>> {
    let mut journals = BTreeSet::new();
    if cfg!(simulation) {
        return Ok(journals);
    }

    for entry in std::fs::read_dir(dir)? {
        let name = entry?.file_name();
        let number = name.to_str().and_then(|name| name.strip_suffix(".jnl"));
        journals.extend(number.and_then(|number| number.parse::<u64>().ok()));
    }
    Ok(journals)
}

/// Verifies the journals in `dir` before fjall replays them, and truncates the newest one at its
/// first damaged batch.
///
/// Flushes are not synced immediately, so a power loss can lose any block of the newest journal.
/// Truncating it is safe: the tables return to an earlier commit and the log is replayed, or
/// startup detects that the log no longer reaches back that far.
///
/// # Errors
/// An older journal is damaged. fjall would skip the rest of it, and replay the newer ones.
pub(crate) fn recover(dir: &Path) -> Result<(), Fault> {
    let failed = |error| Fault::new("read the journals of the tables", error);
    let mut scan = Scan::new(dir).map_err(failed)?;
    let newest = scan.unread.last().copied();
    let place = loop {
        match scan.step(u64::MAX).map_err(failed)? {
            Step::Read(_) => {}
            Step::Damaged(place) => break place,
            Step::Done => return Ok(()),
        }
    };
    if Some(place.journal) != newest {
        return Err(place.damage(dir));
    }

    let fault = place.damage(dir);
    tracing::warn!(%fault, "cutting the journal at a torn or damaged batch");
    let opened = OpenOptions::new()
        .write(true)
        .open(path(dir, place.journal));
    let file = opened.map_err(failed)?;
    file.set_len(place.offset).map_err(failed)?;
    file.sync_all().map_err(failed)
}

/// Reads the journals from the oldest to the newest, in steps.
#[derive(Debug)]
pub(crate) struct Scan {
    dir: PathBuf,
    unread: BTreeSet<u64>,
    /// The start of the next batch in the first unread journal.
    offset: u64,
    /// The sequence number and place of the last batch, by keyspace.
    last_batches: BTreeMap<u64, (u64, Place)>,
}

/// The result of [`Scan::step`].
#[derive(Debug)]
pub(crate) enum Step {
    /// So many bytes are intact.
    Read(u64),
    /// The batches from here on cannot be trusted. The next step repeats the one that failed.
    Damaged(Place),
    Done,
}

impl Scan {
    pub(crate) fn new(dir: &Path) -> io::Result<Self> {
        Ok(Self {
            dir: dir.to_path_buf(),
            unread: list(dir)?,
            offset: 0,
            last_batches: BTreeMap::new(),
        })
    }

    /// Verifies about `bytes` of one journal. A batch that is being written looks damaged.
    pub(crate) fn step(&mut self, bytes: u64) -> io::Result<Step> {
        let Some(&journal) = self.unread.first() else {
            return Ok(Step::Done);
        };
        let start = self.offset;
        let mut reader = match File::open(path(&self.dir, journal)) {
            Ok(file) => BufReader::with_capacity(64 << 10, file),
            // fjall has deleted it meanwhile.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                return Ok(self.end_journal(start));
            }
            Err(error) => return Err(error),
        };
        reader.seek(SeekFrom::Start(start))?;

        while self.offset - start < bytes {
            let offset = self.offset;
            let place = Place { journal, offset };
            if is_at_end(&mut reader)? {
                return Ok(self.end_journal(start));
            }
            let batch = match read_batch(&mut reader) {
                Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => None,
                result => result?,
            };
            let Some(batch) = batch.filter(Batch::fits_stamp) else {
                return Ok(Step::Damaged(place));
            };
            if let Some(earlier) = self.earlier_batch_out_of_order(&batch) {
                return Ok(Step::Damaged(earlier));
            }

            for keyspace in batch.keyspaces {
                self.last_batches.insert(keyspace, (batch.sequence, place));
            }
            self.offset += batch.bytes;
        }
        Ok(Step::Read(self.offset - start))
    }

    /// Of two batches in the wrong order, either may have the damaged number.
    fn earlier_batch_out_of_order(&self, batch: &Batch) -> Option<Place> {
        let keyspaces = batch.keyspaces.iter();
        keyspaces
            .filter_map(|keyspace| self.last_batches.get(keyspace))
            .find(|(sequence, _)| *sequence >= batch.sequence)
            .map(|(_, place)| *place)
    }

    fn end_journal(&mut self, step_start: u64) -> Step {
        self.unread.pop_first();
        Step::Read(std::mem::take(&mut self.offset) - step_start)
    }
}

/// Whether no batch follows. Consumes nothing if a batch begins here, and otherwise leaves the
/// reader at a zero, which begins none.
fn is_at_end(reader: &mut BufReader<File>) -> io::Result<bool> {
    if reader.fill_buf()?.first().is_some_and(|tag| *tag != 0) {
        return Ok(false);
    }

    let position = reader.stream_position()?;
    let mut rest = Vec::new();
    reader.by_ref().take(END_ZEROS).read_to_end(&mut rest)?;
    reader.seek(SeekFrom::Start(position))?;
    Ok(rest.iter().all(|byte| *byte == 0))
}

// The tags of a journal's entries. A batch is a start entry, its items, and an end entry.
const START: u8 = 1;
const ITEM: u8 = 2;
const END: u8 = 3;
const TRAILER: [u8; 4] = [b'F', b'J', b'L', 3];
/// Tag, item count, sequence number.
const START_BYTES: usize = 1 + 4 + 8;
/// Tag, kind of value, compression, keyspace, length of key, of value, and of value as stored.
const ITEM_BYTES: usize = 1 + 1 + 1 + 8 + 2 + 4 + 4;
/// Tag, checksum of all items, trailer.
const END_BYTES: usize = 1 + 8 + 4;

struct Batch {
    bytes: u64,
    sequence: u64,
    /// Releases up to 0.5.0 write none, nor do spills.
    stamp: Option<u64>,
    keyspaces: BTreeSet<u64>,
}

impl Batch {
    fn fits_stamp(&self) -> bool {
        self.stamp.is_none_or(|stamp| {
            let distance = self.sequence.checked_sub(stamp);
            distance.is_some_and(|distance| distance < STAMP_DISTANCE_MAX)
        })
    }
}

/// Reads one batch, or returns `None` if it is invalid. Compressed values and keyspace clears count
/// as invalid, because the tables write neither. Numbers are little-endian.
fn read_batch(reader: &mut impl BufRead) -> io::Result<Option<Batch>> {
    let mut start = [0; START_BYTES];
    reader.read_exact(&mut start)?;
    let mut fields = &start[..];
    if fields.get_u8() != START {
        return Ok(None);
    }
    let item_count = fields.get_u32_le();
    let mut batch = Batch {
        bytes: (START_BYTES + END_BYTES) as u64,
        sequence: fields.get_u64_le(),
        stamp: None,
        keyspaces: BTreeSet::new(),
    };

    let mut checksum = Xxh3Default::new();
    for _ in 0..item_count {
        if !read_item(reader, &mut checksum, &mut batch)? {
            return Ok(None);
        }
    }

    let mut end = [0; END_BYTES];
    reader.read_exact(&mut end)?;
    let mut expected = [END; END_BYTES];
    expected[1..9].copy_from_slice(&checksum.digest().to_le_bytes());
    expected[9..].copy_from_slice(&TRAILER);
    Ok((end == expected).then_some(batch))
}

/// Adds one item to `checksum` and `batch`. Returns whether it is valid.
fn read_item(
    reader: &mut impl BufRead,
    checksum: &mut Xxh3Default,
    batch: &mut Batch,
) -> io::Result<bool> {
    let mut head = [0; ITEM_BYTES];
    reader.read_exact(&mut head)?;
    checksum.update(&head);

    let mut fields = &head[..];
    let tag = fields.get_u8();
    let _kind = fields.get_u8();
    let compression = fields.get_u8();
    if tag != ITEM || compression != 0 {
        return Ok(false);
    }
    batch.keyspaces.insert(fields.get_u64_le());
    let key_len = usize::from(fields.get_u16_le());
    let _uncompressed_len = fields.get_u32_le();
    let body_len = key_len + fields.get_u32_le() as usize;
    batch.bytes += (ITEM_BYTES + body_len) as u64;

    let mut body = [0; rows::STAMP.len() + 8];
    if key_len == rows::STAMP.len() && body_len == body.len() {
        reader.read_exact(&mut body)?;
        checksum.update(&body);
        if let Some(value) = body.strip_prefix(rows::STAMP) {
            batch.stamp = rows::read_number(value);
        }
        return Ok(true);
    }
    Ok(hash(reader, body_len, checksum)? == body_len)
}

/// Adds up to `bytes` of `reader` to `checksum`. Returns their number.
pub(crate) fn hash(
    reader: &mut impl BufRead,
    bytes: usize,
    checksum: &mut Xxh3Default,
) -> io::Result<usize> {
    let mut hashed_bytes = 0;
    while hashed_bytes < bytes {
        let buffer = reader.fill_buf()?;
        let part_len = buffer.len().min(bytes - hashed_bytes);
        if part_len == 0 {
            break;
        }
        checksum.update(&buffer[..part_len]);
        reader.consume(part_len);
        hashed_bytes += part_len;
    }
    Ok(hashed_bytes)
}
