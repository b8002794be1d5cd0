//! Files that only their owner may read.

use std::fs::OpenOptions;
use std::io::{self, ErrorKind, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use anyhow::Context as _;
use millrace_service::Entropy;

/// Writes a new file.
///
/// # Errors
/// When there is one already, or it cannot be written.
pub(crate) fn create(file: &Path, text: &str) -> io::Result<()> {
    let mut options = OpenOptions::new();
    let options = options.write(true).create_new(true).mode(0o600);
    options.open(file)?.write_all(text.as_bytes())
}

/// Makes a token for operators, unless the file exists. Returns whether it made one.
///
/// # Errors
/// When the file cannot be written.
pub(crate) fn create_token(file: &Path) -> anyhow::Result<bool> {
    match create(file, &format!("{}\n", Entropy::system().secret())) {
        Ok(()) => Ok(true),
        Err(error) if error.kind() == ErrorKind::AlreadyExists => Ok(false),
        Err(error) => Err(error).with_context(|| format!("cannot write {}", file.display())),
    }
}
