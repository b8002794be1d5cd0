//! The batch limits that SQS and SNS share.

/// The maximum number of entries of a batch.
pub(crate) const ENTRIES_MAX: usize = 10;

/// The longest id of an entry, in bytes.
pub(crate) const ID_BYTES_MAX: usize = 80;

/// Returns whether `id` is a valid id for a batch entry.
pub(crate) fn is_valid_id(id: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"_-".contains(&byte);
    (1..=ID_BYTES_MAX).contains(&id.len()) && id.bytes().all(is_allowed)
}
