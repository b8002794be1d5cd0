//! Pagination of answers, and reading of lists in requests.

use millrace_service::Span;

use super::fault;
use crate::aws::fault::Fault;

pub(super) use crate::aws::list::{read, token};

/// Items of a page.
pub(super) const PAGE: usize = 100;

/// The name after which a page begins.
///
/// # Errors
/// `InvalidParameter` when this is no token.
pub(super) fn after(token: Option<&str>) -> Result<String, Fault> {
    let name = crate::aws::list::after(token.unwrap_or_default());
    name.ok_or_else(|| fault::parameter("NextToken Reason: Invalid or expired next token"))
}

/// The page that begins after this name.
pub(super) fn span(after: &str) -> Span<'_> {
    Span {
        prefix: "",
        after,
        limit: u32::try_from(PAGE).unwrap_or(u32::MAX),
    }
}
