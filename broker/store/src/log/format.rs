//! Checks the format version of a log file, which is the digit at the end of its magic number.

use std::path::Path;

use millrace_model::base::version;

use crate::log::LogError;

/// Returns `LogError::Newer` if `head` starts with `magic`, except for a higher version digit.
pub(crate) fn refuse_newer(path: &Path, head: &[u8], magic: &[u8; 8]) -> Result<(), LogError> {
    let (name, known) = magic.split_at(magic.len() - 1);
    let found = head.strip_prefix(name).and_then(<[u8]>::first);
    match found {
        Some(digit) if digit.is_ascii_digit() && *digit > known[0] => {
            let (found, known) = (char::from(*digit), char::from(known[0]));
            let path = path.display().to_string();
            Err(LogError::Newer(version::newer(&path, found, known)))
        }
        _ => Ok(()),
    }
}
