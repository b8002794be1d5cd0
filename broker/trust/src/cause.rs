//! The message for a failed request.

use std::error::Error;

/// The innermost cause of an error, which says what went wrong.
#[must_use]
pub fn cause(error: &(dyn Error + 'static)) -> String {
    let causes = std::iter::successors(Some(error), |cause| (*cause).source());
    causes.last().map_or_else(String::new, ToString::to_string)
}
