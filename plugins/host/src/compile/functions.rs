//! [`FunctionCache`]: the machine code of single functions, kept between compilations.
//!
//! Two builds of a Python or JavaScript plugin contain the same interpreter. Cranelift looks each
//! function up by a hash of its intermediate form, and compiles only those that it does not find.
//!
//! Each account has one file, which only the compiler process reads and writes. It is a sequence of
//! entries, the most recently used first, followed by a tag like that of a compiled component. An
//! entry is a hash, a four-byte length (little-endian) and Cranelift's serialized function.

use std::borrow::Cow;
use std::collections::HashMap;
use std::fmt;
use std::fs::{File, OpenOptions};
use std::io::{self, BufWriter, Write as _};
use std::ops::Range;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::SystemTime;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use wasmtime::CacheStore;

use crate::compile::artifact::{Seal, TAG_BYTES};
use crate::compile::cache::{delete, read};

/// Cranelift's hash of a function.
type Hash = [u8; 32];

/// Bytes of an entry before its code.
const HEADER_BYTES: usize = size_of::<Hash>() + size_of::<u32>();

/// The name in the tag. The secret already differs by file.
const TAG_NAME: &str = "functions";

/// An account's file of functions, as the broker describes it to the compiler process.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct FunctionFile {
    pub(crate) path: PathBuf,
    /// The secret of this file's tag, which cannot seal any other file.
    pub(crate) secret: [u8; blake3::KEY_LEN],
    /// Whether the compiler may read the file, which makes its output private to the account.
    pub(crate) is_reused: bool,
    pub(crate) bytes_max: usize,
}

/// The functions of earlier compilations, and those of the present one.
pub(crate) struct FunctionCache {
    file: FunctionFile,
    /// The verified entries of the file.
    bytes: Vec<u8>,
    entries: Vec<Entry>,
    /// The position of each hash in `entries`.
    positions: HashMap<Hash, usize>,
    added: Mutex<Added>,
}

struct Entry {
    hash: Hash,
    code: Range<usize>,
    is_used: AtomicBool,
}

#[derive(Default)]
struct Added {
    functions: HashMap<Hash, Vec<u8>>,
    bytes: usize,
}

impl FunctionCache {
    /// Reads the file if it may be reused. A missing or damaged file gives an empty cache.
    pub(crate) fn open(file: FunctionFile) -> Self {
        let bytes = read_verified(&file).unwrap_or_default();
        let entries = parse(&bytes);
        let positions = entries.iter().enumerate();
        let positions = positions.map(|(at, entry)| (entry.hash, at)).collect();
        Self {
            file,
            bytes,
            entries,
            positions,
            added: Mutex::default(),
        }
    }

    /// Writes the functions of this compilation, and as many of the earlier ones as fit. An
    /// interrupted write lacks its tag, so it needs neither a temporary name nor a sync.
    ///
    /// # Errors
    /// Fails if the file cannot be written. A partial file is deleted.
    pub(crate) fn save(&self) -> io::Result<()> {
        let path = &self.file.path;
        let added = self.added.lock();
        if added.functions.is_empty() {
            // The folder evicts files by this time.
            return File::open(path)?.set_modified(SystemTime::now());
        }

        let (used, unused): (Vec<_>, Vec<_>) = self
            .entries
            .iter()
            .partition(|entry| entry.is_used.load(Ordering::Relaxed));
        let earlier = used.into_iter().chain(unused);
        let earlier = earlier.map(|entry| (&entry.hash, &self.bytes[entry.code.clone()]));
        let new = added.functions.iter().map(|(hash, code)| (hash, &code[..]));

        delete(path);
        write(&self.file, new.chain(earlier)).inspect_err(|_| delete(path))
    }
}

impl CacheStore for FunctionCache {
    fn get(&self, hash: &[u8]) -> Option<Cow<'_, [u8]>> {
        let entry = &self.entries[*self.positions.get(hash)?];
        entry.is_used.store(true, Ordering::Relaxed);
        Some(Cow::Borrowed(&self.bytes[entry.code.clone()]))
    }

    fn insert(&self, hash: &[u8], mut code: Vec<u8>) -> bool {
        let Ok(hash) = Hash::try_from(hash) else {
            return false;
        };
        code.shrink_to_fit();

        let mut added = self.added.lock();
        let bytes = added.bytes + HEADER_BYTES + code.len();
        if bytes > self.file.bytes_max {
            return false;
        }
        if added.functions.insert(hash, code).is_none() {
            added.bytes = bytes;
        }
        true
    }
}

impl fmt::Debug for FunctionCache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "FunctionCache({})", self.file.path.display())
    }
}

/// Returns the file's bytes without their tag, if it may be reused and the tag is right.
fn read_verified(file: &FunctionFile) -> Option<Vec<u8>> {
    if !file.is_reused {
        return None;
    }
    let mut bytes = read(&file.path, (file.bytes_max + TAG_BYTES) as u64).ok()?;
    let length = Seal::new(file.secret).verify(TAG_NAME, &bytes)?.len();
    bytes.truncate(length);
    Some(bytes)
}

fn parse(bytes: &[u8]) -> Vec<Entry> {
    let mut entries = Vec::new();
    let mut rest = bytes;
    while let Some((hash, after_hash)) = rest.split_first_chunk()
        && let Some((length, after_header)) = after_hash.split_first_chunk()
        && let Some(after_code) = after_header.get(u32::from_le_bytes(*length) as usize..)
    {
        entries.push(Entry {
            hash: *hash,
            code: bytes.len() - after_header.len()..bytes.len() - after_code.len(),
            is_used: AtomicBool::new(false),
        });
        rest = after_code;
    }
    entries
}

/// Writes functions until the file is full, and then the tag.
fn write<'f>(
    file: &FunctionFile,
    functions: impl Iterator<Item = (&'f Hash, &'f [u8])>,
) -> io::Result<()> {
    let mut options = OpenOptions::new();
    options.write(true).create_new(true).mode(0o600);
    let mut output = BufWriter::with_capacity(1 << 20, options.open(&file.path)?);
    let mut tagger = Seal::new(file.secret).tagger(TAG_NAME);

    let mut total_bytes = 0;
    for (hash, code) in functions {
        total_bytes += HEADER_BYTES + code.len();
        if total_bytes > file.bytes_max {
            break;
        }
        let length = u32::try_from(code.len()).map_err(io::Error::other)?;
        for part in [hash, &length.to_le_bytes()[..], code] {
            tagger.update(part);
            output.write_all(part)?;
        }
    }
    output.write_all(tagger.finalize().as_bytes())?;
    output.flush()
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::Path;

    use super::*;

    const CODE_BYTES: usize = 100;

    /// Describes a file with space for three functions.
    fn file_in(folder: &Path) -> FunctionFile {
        FunctionFile {
            path: folder.join("functions"),
            secret: [1; blake3::KEY_LEN],
            is_reused: true,
            bytes_max: 3 * (HEADER_BYTES + CODE_BYTES),
        }
    }

    /// Looks up the numbered functions as a compilation does, and adds the missing ones.
    fn compile(file: &FunctionFile, numbers: &[u8]) {
        let cache = FunctionCache::open(file.clone());
        for &number in numbers {
            if cache.get(&[number; 32]).is_none() {
                cache.insert(&[number; 32], vec![number; CODE_BYTES]);
            }
        }
        cache.save().unwrap();
    }

    fn cached(file: FunctionFile) -> Vec<u8> {
        let cache = FunctionCache::open(file);
        let is_cached =
            |&number: &u8| cache.get(&[number; 32]).as_deref() == Some(&[number; CODE_BYTES][..]);
        (0..10).filter(is_cached).collect()
    }

    #[test]
    fn a_full_file_keeps_the_most_recently_used_functions() {
        let folder = tempfile::tempdir().unwrap();
        let file = file_in(folder.path());

        compile(&file, &[1, 2, 3, 4]);
        assert_eq!(cached(file.clone()), [1, 2, 3]);

        compile(&file, &[2, 5]);
        compile(&file, &[6]);
        assert_eq!(cached(file), [2, 5, 6]);
    }

    #[test]
    fn a_file_is_read_only_if_that_is_allowed_and_its_tag_is_right() {
        let folder = tempfile::tempdir().unwrap();
        let file = file_in(folder.path());
        compile(&file, &[1]);

        let unread = FunctionFile {
            is_reused: false,
            ..file.clone()
        };
        assert!(cached(unread).is_empty());

        let of_another_account = FunctionFile {
            secret: [2; blake3::KEY_LEN],
            ..file.clone()
        };
        assert!(cached(of_another_account).is_empty());

        let mut bytes = fs::read(&file.path).unwrap();

        let forged = [&[9; 32][..], &100_u32.to_le_bytes(), &[9; CODE_BYTES]];
        bytes.splice(..0, forged.concat());
        fs::write(&file.path, bytes).unwrap();
        assert!(cached(file).is_empty());
    }
}
