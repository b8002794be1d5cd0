//! Storage faults: failed system calls, and corrupt data on disk.

use std::fmt;
use std::io;
use std::path::{Path, PathBuf};

/// Data on disk that is corrupt or missing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Damage {
    /// The file that is damaged or missing.
    pub file: PathBuf,
    /// The byte offset of the first damaged record in `file`, or 0 if the whole file is affected.
    pub offset: u64,
    /// A description of the damage, for an operator.
    pub reason: String,
}

impl Damage {
    /// Describes damage at `offset` of `file`.
    pub fn new(file: impl AsRef<Path>, offset: u64, reason: impl Into<String>) -> Self {
        let file = file.as_ref().to_path_buf();
        let reason = reason.into();
        Self {
            file,
            offset,
            reason,
        }
    }
}

impl fmt::Display for Damage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "damaged: {} at offset {}: {}",
            self.file.display(),
            self.offset,
            self.reason
        )
    }
}

impl std::error::Error for Damage {}

/// A failed system call, with its context.
#[derive(Debug)]
pub struct IoFault {
    /// The failed operation, as a verb phrase: "write a segment".
    pub doing: &'static str,
    /// The file or directory that the operation accessed.
    pub path: PathBuf,
    /// The error of the operating system.
    pub source: io::Error,
}

impl IoFault {
    /// Returns a closure for `map_err`: `.map_err(IoFault::at("sync a segment", &path))`.
    pub fn at<E: Into<io::Error>>(doing: &'static str, path: &Path) -> impl FnOnce(E) -> Self {
        let path = path.to_path_buf();
        move |source| Self {
            doing,
            path,
            source: source.into(),
        }
    }

    /// Returns whether the disk or a quota is full. Such a fault clears when space is freed.
    pub fn is_full(&self) -> bool {
        matches!(
            self.source.kind(),
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded
        )
    }
}

impl fmt::Display for IoFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "cannot {} {}: {}",
            self.doing,
            self.path.display(),
            self.source
        )
    }
}

impl std::error::Error for IoFault {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        Some(&self.source)
    }
}
