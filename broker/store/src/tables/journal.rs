//! Repairs fjall's journal after a power loss has torn it in a way that fjall cannot recover from.

use std::fs::{File, OpenOptions};
use std::io::{self, BufReader, Read};
use std::path::{Path, PathBuf};

use bytes::Buf as _;
use millrace_model::Fault;
use xxhash_rust::xxh3::Xxh3;

/// Truncates the newest journal in `dir` after its last valid batch. Returns the number of bytes
/// removed.
///
/// Flushes are not synced immediately, so a power loss can lose any block of the unsynced part.
/// fjall truncates at an entry that it cannot decode. But if the lost block is inside one value,
/// only the batch's checksum is wrong, and fjall refuses to open.
///
/// Truncating there is equally safe: the tables return to an earlier commit and the log is
/// replayed, or startup detects that the log no longer reaches back that far. Older journals were
/// synced before the next one began, so damage in them is real, and they are never truncated.
pub(crate) fn cut_torn_end(dir: &Path) -> Result<u64, Fault> {
    let failed = |error| Fault::new("read the newest journal of tables", error);
    let Some(path) = newest_journal(dir).map_err(failed)? else {
        return Ok(0);
    };
    let file = OpenOptions::new()
        .read(true)
        .write(true)
        .open(path)
        .map_err(failed)?;
    let len = file.metadata().map_err(failed)?.len();
    let valid_len = valid_bytes(&file).map_err(failed)?;
    file.set_len(valid_len)
        .and_then(|()| file.sync_all())
        .map_err(failed)?;
    Ok(len - valid_len)
}

fn newest_journal(dir: &Path) -> io::Result<Option<PathBuf>> {
    let mut journals = Vec::new();
    for entry in std::fs::read_dir(dir)? {
        let path = entry?.path();
        let is_journal = path.extension().is_some_and(|kind| kind == "jnl");
        let stem = path.file_stem().and_then(|stem| stem.to_str());
        if is_journal && let Some(Ok(number)) = stem.map(str::parse::<u64>) {
            journals.push((number, path));
        }
    }
    Ok(journals.into_iter().max().map(|(_, path)| path))
}

/// Returns the total length of the valid batches at the start of a journal.
fn valid_bytes(file: &File) -> io::Result<u64> {
    let mut reader = BufReader::new(file);
    let mut valid_len = 0;
    loop {
        match read_batch(&mut reader) {
            Ok(Some(bytes)) => valid_len += bytes,
            Ok(None) => return Ok(valid_len),
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(valid_len),
            Err(error) => return Err(error),
        }
    }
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

/// Reads one batch, and returns its length, or `None` if it is invalid. Compressed values and
/// keyspace clears count as invalid, because the tables write neither. Numbers are little-endian.
fn read_batch(reader: &mut impl Read) -> io::Result<Option<u64>> {
    let mut start = [0; START_BYTES];
    reader.read_exact(&mut start)?;
    let mut fields = &start[..];
    if fields.get_u8() != START {
        return Ok(None);
    }
    let mut checksum = Xxh3::new();
    let mut bytes = (START_BYTES + END_BYTES) as u64;
    for _ in 0..fields.get_u32_le() {
        match read_item(reader, &mut checksum)? {
            Some(item_bytes) => bytes += item_bytes,
            None => return Ok(None),
        }
    }
    let mut end = [0; END_BYTES];
    reader.read_exact(&mut end)?;
    let mut expected = [END; END_BYTES];
    expected[1..9].copy_from_slice(&checksum.digest().to_le_bytes());
    expected[9..].copy_from_slice(&TRAILER);
    Ok((end == expected).then_some(bytes))
}

/// Adds one item to `checksum`, and returns its length, or `None` if it is invalid.
fn read_item(reader: &mut impl Read, checksum: &mut Xxh3) -> io::Result<Option<u64>> {
    let mut head = [0; ITEM_BYTES];
    reader.read_exact(&mut head)?;

    let mut fields = &head[..];
    let tag = fields.get_u8();
    let _kind = fields.get_u8();
    let compression = fields.get_u8();
    if tag != ITEM || compression != 0 {
        return Ok(None);
    }
    let _keyspace = fields.get_u64_le();
    let key_len = fields.get_u16_le();
    let _uncompressed_len = fields.get_u32_le();
    let value_len = fields.get_u32_le();
    let body_len = u64::from(key_len) + u64::from(value_len);

    checksum.update(&head);
    let mut remaining_bytes = body_len;
    let mut block = [0; 4096];
    while remaining_bytes > 0 {
        let part_len = usize::try_from(remaining_bytes)
            .unwrap_or(block.len())
            .min(block.len());
        reader.read_exact(&mut block[..part_len])?;
        checksum.update(&block[..part_len]);
        remaining_bytes -= part_len as u64;
    }
    Ok(Some(ITEM_BYTES as u64 + body_len))
}
