//! Pagination of SNS list responses.

use millrace_service::Span;

use super::fault;
use crate::aws::fault::Fault;

pub(super) use crate::aws::list::{encode_token, read};

/// The number of items per page.
pub(super) const PAGE: usize = 100;

/// Decodes a `NextToken` to the name after which the page starts. Fails with `InvalidParameter` for
/// an invalid token.
pub(super) fn decode_token(token: Option<&str>) -> Result<String, Fault> {
    let name = crate::aws::list::decode_token(token.unwrap_or_default());
    name.ok_or_else(|| fault::parameter("NextToken Reason: Invalid or expired next token"))
}

/// Selects the page that starts after the name `after`.
pub(super) fn span(after: &str) -> Span<'_> {
    Span {
        prefix: "",
        after,
        limit: u32::try_from(PAGE).unwrap_or(u32::MAX),
        with_dormant: false,
        only_visible: false,
    }
}
