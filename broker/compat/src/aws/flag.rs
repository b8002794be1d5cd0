//! Booleans that arrive as text, in attributes and in the query protocol.

/// Parses `true` or `false`, ignoring case: Python's `str(True)` is `True`. Returns `None` for any
/// other text, which the caller must refuse instead of treating it as false.
pub(crate) fn parse(text: &str) -> Option<bool> {
    text.trim().to_ascii_lowercase().parse().ok()
}
