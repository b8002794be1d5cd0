//! The names of the headers that are signed.

use std::collections::HashSet;

/// Parses `SignedHeaders`. Returns an empty set if a name is repeated: the canonical request has a
/// value for each name, so a long header that is named thousands of times would take gigabytes.
pub(crate) fn names(signed: &str) -> HashSet<&str> {
    let names: HashSet<_> = signed.split(';').collect();
    let has_repeats = names.len() != signed.split(';').count();
    if has_repeats { HashSet::new() } else { names }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_header_is_signed_twice() {
        assert_eq!(names("host;x-amz-date"), ["host", "x-amz-date"].into());
        assert!(names("host;x-amz-date;host").is_empty());
    }
}
