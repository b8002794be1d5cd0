//! Checks the format version of a log file, which is the digit at the end of its magic number.

use std::path::Path;

use millrace_model::base::version;

use crate::log::LogError;

/// Returns `LogError::Newer` if `head` starts with `magic`, except for a higher version digit.
pub(crate) fn refuse_newer(path: &Path, head: &[u8], magic: &[u8; 8]) -> Result<(), LogError> {
    let [name @ .., known_version] = *magic;
    if let Some(&[file_version, ..]) = head.strip_prefix(&name)
        && file_version.is_ascii_digit()
        && file_version > known_version
    {
        let path = path.display().to_string();
        let message = version::newer(&path, char::from(file_version), char::from(known_version));
        return Err(LogError::Newer(message));
    }
    Ok(())
}
