//! What batches of SQS and SNS have in common.

/// Most entries of a batch.
pub(crate) const ENTRIES_MAX: usize = 10;

/// Longest id of an entry, in bytes.
pub(crate) const ID_BYTES_MAX: usize = 80;

/// Whether an entry may have this id.
pub(crate) fn is_id(id: &str) -> bool {
    let is_letter = |it: u8| it.is_ascii_alphanumeric() || b"_-".contains(&it);
    (1..=ID_BYTES_MAX).contains(&id.len()) && id.bytes().all(is_letter)
}
