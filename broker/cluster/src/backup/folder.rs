//! A backup as a folder: a file for each group, and `manifest.json`, which is written last.

use std::fs::{self, File};
use std::io::{self, BufReader, ErrorKind, Read as _, Write as _};
use std::path::{Path, PathBuf};

use bytes::{Bytes, BytesMut};
use millrace_model::Fault;
use millrace_model::Timestamp;
use millrace_store::snapshot::{CHUNK_HEADER_BYTES, Contents, Reader, chunk_bytes};
use serde::{Deserialize, Serialize};

/// The file that lists the group files.
const MANIFEST: &str = "manifest.json";

/// The format version of the folder. This broker refuses any other version.
const FORM: u32 = 1;

/// An error in writing, reading or restoring a backup.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    /// The contents differ from what was written.
    #[error("the backup is damaged: {0}")]
    Damaged(String),
    /// The backup was interrupted, or files are missing.
    #[error("the backup is incomplete: {0}")]
    Incomplete(String),
    /// The target directory is not empty.
    #[error("{} is not empty", .0.display())]
    NotEmpty(PathBuf),
    /// The data directories for an offline backup cannot be used.
    #[error("{0}")]
    Source(String),
    /// A file operation failed.
    #[error("cannot use {}: {}", .0.display(), .1)]
    Io(PathBuf, io::Error),
    /// An operation on the log or the tables failed.
    #[error(transparent)]
    Fault(#[from] Fault),
}

impl BackupError {
    /// For `map_err`.
    pub(super) fn at(path: &Path) -> impl FnOnce(io::Error) -> Self {
        let path = path.to_path_buf();
        |error| Self::Io(path, error)
    }
}

/// The list of a backup's contents.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Manifest {
    form: u32,
    /// The completion time, in RFC 3339.
    pub taken_at: String,
    /// The time of the request; `None` for an offline backup.
    #[serde(
        default,
        with = "millrace_model::time::text::optional",
        skip_serializing_if = "Option::is_none"
    )]
    pub began_at: Option<Timestamp>,
    /// Its groups, group 0 first.
    pub groups: Vec<GroupBackup>,
}

/// The manifest entry of one group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupBackup {
    /// The group.
    pub group: u32,
    /// Index of the last applied entry.
    pub applied: u64,
    /// Number of rows and stored events.
    pub records: u64,
    /// Size of its file, in bytes.
    pub bytes: u64,
    /// Digest of its records (BLAKE3), as hex.
    pub digest: String,
}

/// Writes and verifies a backup as it arrives. Deletes its files unless [`Self::finish`] succeeds.
#[derive(Debug)]
pub struct BackupWriter {
    folder: PathBuf,
    /// See [`Manifest::began_at`].
    pub began_at: Option<Timestamp>,
    /// The bytes of an incomplete chunk.
    carry: BytesMut,
    open: Option<GroupFile>,
    /// The highest group that may come next; `None` before the first one.
    next: Option<u32>,
    /// The groups of the backup, the last one first.
    groups: Vec<GroupBackup>,
}

/// The file of a group that is not complete yet.
#[derive(Debug)]
struct GroupFile {
    path: PathBuf,
    file: File,
    reader: Reader,
    bytes: u64,
}

impl BackupWriter {
    /// Begins a backup in `folder`, which must be empty or is created.
    ///
    /// # Errors
    /// [`BackupError`].
    pub fn create(folder: &Path) -> Result<Self, BackupError> {
        make_empty(folder)?;
        Ok(Self {
            folder: folder.to_path_buf(),
            began_at: None,
            carry: BytesMut::new(),
            open: None,
            next: None,
            groups: Vec::new(),
        })
    }

    /// Appends the next bytes, which need not end at a chunk boundary.
    ///
    /// # Errors
    /// [`BackupError`]; the backup must then be restarted.
    pub fn push(&mut self, bytes: &[u8]) -> Result<(), BackupError> {
        self.carry.extend_from_slice(bytes);
        while let Some(header) = self.carry.first_chunk::<CHUNK_HEADER_BYTES>() {
            let length = chunk_bytes(header).map_err(damaged)?;
            if self.carry.len() < length {
                break;
            }
            let chunk = self.carry.split_to(length).freeze();
            self.chunk(&chunk)?;
        }
        Ok(())
    }

    /// The bytes written so far.
    #[must_use]
    pub fn written(&self) -> u64 {
        let open = self.open.as_ref().map_or(0, |open| open.bytes);
        self.groups.iter().map(|group| group.bytes).sum::<u64>() + open
    }

    /// Ends the backup: checks that all groups have arrived, then writes and syncs the manifest.
    ///
    /// # Errors
    /// [`BackupError`]; the partial backup is then deleted.
    pub fn finish(mut self, taken_at: String) -> Result<Manifest, BackupError> {
        if self.next.is_some() || self.groups.is_empty() || !self.carry.is_empty() {
            let reason = "the broker broke it off; its log may say why";
            return Err(BackupError::Incomplete(reason.to_owned()));
        }
        let manifest = Manifest {
            form: FORM,
            taken_at,
            began_at: self.began_at,
            groups: self.groups.iter().rev().cloned().collect(),
        };
        let path = self.folder.join(MANIFEST);
        let text = serde_json::to_string_pretty(&manifest).map_err(io::Error::other);
        let written = text.and_then(|text| {
            let mut file = File::create(&path)?;
            file.write_all(text.as_bytes())?;
            file.sync_all()?;
            File::open(&self.folder)?.sync_all()
        });
        if let Err(error) = written {
            // Remove the partial manifest. Dropping `self` removes the other files.
            let _ = fs::remove_file(&path);
            return Err(BackupError::Io(path, error));
        }
        self.groups.clear();
        Ok(manifest)
    }

    fn chunk(&mut self, chunk: &Bytes) -> Result<(), BackupError> {
        // The file stays in `self` until it is complete, so that `drop` removes it after a failure.
        let open = match &mut self.open {
            Some(open) => {
                open.reader.check(chunk).map_err(damaged)?;
                open
            }
            None => {
                let begun = self.begin(chunk)?;
                self.open.insert(begun)
            }
        };
        let wrote = open.file.write_all(chunk);
        wrote.map_err(BackupError::at(&open.path))?;
        open.bytes += chunk.len() as u64;
        if let Ok(contents) = open.reader.contents() {
            open.file.sync_all().map_err(BackupError::at(&open.path))?;
            self.groups.push(group(&contents, open.bytes));
            self.next = contents.group.0.checked_sub(1);
            self.open = None;
        }
        Ok(())
    }

    /// Creates the file of a group, given its first chunk.
    fn begin(&mut self, chunk: &Bytes) -> Result<GroupFile, BackupError> {
        let mut reader = Reader::default();
        reader.check(chunk).map_err(damaged)?;
        let group = reader.group().map_or(0, |group| group.0);
        let is_over = !self.groups.is_empty() && self.next.is_none();
        if is_over || self.next.is_some_and(|next| next < group) {
            return Err(damaged(format!("unexpected group {group}")));
        }
        self.next = Some(group);
        let path = file_of(&self.folder, group);
        let file = File::create_new(&path).map_err(BackupError::at(&path))?;
        Ok(GroupFile {
            path,
            file,
            reader,
            bytes: 0,
        })
    }
}

impl Drop for BackupWriter {
    /// Removes the files of an unfinished backup.
    fn drop(&mut self) {
        let whole = self.groups.iter();
        let whole = whole.map(|group| file_of(&self.folder, group.group));
        let open = self.open.iter().map(|open| open.path.clone());
        for path in whole.chain(open) {
            if let Err(error) = fs::remove_file(&path) {
                tracing::warn!(path = %path.display(), %error, "could not remove a partial backup");
            }
        }
    }
}

/// Creates a folder, or checks that the existing one is empty.
pub(super) fn make_empty(folder: &Path) -> Result<(), BackupError> {
    fs::create_dir_all(folder).map_err(BackupError::at(folder))?;
    let mut entries = fs::read_dir(folder).map_err(BackupError::at(folder))?;
    // The root of a new file system already has `lost+found`.
    let is_foreign = |entry: io::Result<fs::DirEntry>| {
        entry.is_ok_and(|entry| entry.file_name() != "lost+found")
    };
    match entries.any(is_foreign) {
        true => Err(BackupError::NotEmpty(folder.to_path_buf())),
        false => Ok(()),
    }
}

/// Reads a whole backup, and verifies it against its manifest.
///
/// # Errors
/// A [`BackupError`] that names the damaged or missing part.
pub fn verify(folder: &Path) -> Result<Manifest, BackupError> {
    let manifest = manifest(folder)?;
    for listed in &manifest.groups {
        let mut reader = Reader::default();
        let bytes = each_chunk(folder, listed.group, |chunk| reader.check(chunk))?;
        compare(listed, &reader, bytes)?;
    }
    Ok(manifest)
}

/// Reads and checks the manifest.
pub(super) fn manifest(folder: &Path) -> Result<Manifest, BackupError> {
    let path = folder.join(MANIFEST);
    let text = match fs::read_to_string(&path) {
        Err(error) if error.kind() == ErrorKind::NotFound => {
            let reason = if folder.is_dir() {
                format!("{} is missing; it is written last", path.display())
            } else {
                format!("there is no directory {}", folder.display())
            };
            return Err(BackupError::Incomplete(reason));
        }
        read => read.map_err(BackupError::at(&path))?,
    };
    let manifest: Manifest = serde_json::from_str(&text).map_err(damaged)?;
    if manifest.form != FORM {
        return Err(damaged(format!(
            "it has format {}, and this broker reads {FORM}: use the broker version that created \
             it",
            manifest.form
        )));
    }
    let numbers = manifest.groups.iter().map(|group| group.group);
    if !numbers.clone().take(2).eq(0..2) || !numbers.is_sorted_by(|a, b| a < b) {
        return Err(damaged("its manifest does not list all groups"));
    }
    Ok(manifest)
}

/// Passes the chunks of a group to `take`, one by one. Returns their total size in bytes.
pub(super) fn each_chunk(
    folder: &Path,
    group: u32,
    mut take: impl FnMut(&Bytes) -> Result<(), Fault>,
) -> Result<u64, BackupError> {
    let path = file_of(folder, group);
    let file = match File::open(&path) {
        Err(error) if error.kind() == ErrorKind::NotFound => {
            let reason = format!("{} is missing", path.display());
            return Err(BackupError::Incomplete(reason));
        }
        opened => opened.map_err(BackupError::at(&path))?,
    };
    let mut file = BufReader::new(file);
    let mut bytes = 0;
    while let Some(chunk) = next_chunk(&mut file, &path)? {
        take(&chunk).map_err(|fault| named(&path, &fault))?;
        bytes += chunk.len() as u64;
    }
    Ok(bytes)
}

fn next_chunk(file: &mut BufReader<File>, path: &Path) -> Result<Option<Bytes>, BackupError> {
    let mut header = [0; CHUNK_HEADER_BYTES];
    let mut read = |part: &mut [u8]| match file.read_exact(part) {
        Err(error) if error.kind() == ErrorKind::UnexpectedEof => {
            let reason = format!("{} is truncated", path.display());
            Err(BackupError::Incomplete(reason))
        }
        read => read.map_err(BackupError::at(path)),
    };
    let (first, rest) = header.split_at_mut(1);
    match read(first) {
        Err(BackupError::Incomplete(_)) => return Ok(None),
        other => other?,
    }
    read(rest)?;
    let mut chunk = header.to_vec();
    let length = chunk_bytes(&header).map_err(|fault| named(path, &fault))?;
    chunk.resize(length, 0);
    read(&mut chunk[CHUNK_HEADER_BYTES..])?;
    Ok(Some(chunk.into()))
}

/// Compares the data read for a group with its manifest entry.
pub(super) fn compare(
    listed: &GroupBackup,
    reader: &Reader,
    bytes: u64,
) -> Result<(), BackupError> {
    let number = listed.group;
    let contents = reader.contents();
    let contents = contents
        .map_err(|_| BackupError::Incomplete(format!("the file of group {number} is truncated")))?;
    if group(&contents, bytes) != *listed {
        return Err(damaged(format!(
            "group {number} does not match the manifest"
        )));
    }
    Ok(())
}

fn group(contents: &Contents, bytes: u64) -> GroupBackup {
    GroupBackup {
        group: contents.group.0,
        applied: contents.applied,
        records: contents.records,
        bytes,
        digest: contents.digest.to_string(),
    }
}

fn file_of(folder: &Path, group: u32) -> PathBuf {
    folder.join(format!("group-{group}"))
}

fn damaged(reason: impl std::fmt::Display) -> BackupError {
    BackupError::Damaged(reason.to_string())
}

fn named(path: &Path, fault: &Fault) -> BackupError {
    damaged(format!("{}: {fault}", path.display()))
}

#[cfg(test)]
mod tests {
    use millrace_store::snapshot::FORMAT;

    use super::*;

    /// The first chunk of a group.
    fn first() -> Vec<u8> {
        let payload = [0; 12];
        let mut chunk = b"MRSC".to_vec();
        chunk.extend(FORMAT.to_le_bytes());
        chunk.extend([1, 0]);
        chunk.extend([0; 12]);
        chunk.extend(12_u32.to_le_bytes());
        let sum = crc32c::crc32c_append(crc32c::crc32c(&chunk), &payload);
        chunk.extend(sum.to_le_bytes());
        chunk.extend(payload);
        chunk
    }

    #[test]
    fn a_failed_backup_leaves_no_files() {
        let folder = millrace_tests::fast_temp_dir().expect("a folder");
        let files = || fs::read_dir(folder.path()).expect("there").count();
        let mut writer = BackupWriter::create(folder.path()).expect("empty");
        writer.push(&first()).expect("a chunk");
        assert_eq!(files(), 1);
        writer.push(&first()).expect_err("another one must come");
        drop(writer);
        assert_eq!(files(), 0);
    }
}
