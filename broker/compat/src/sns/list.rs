//! Pagination of answers, and reading of lists in requests.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;

use super::fault;
use crate::aws::fault::Fault;

pub(super) use crate::aws::list::read;

/// Items of a page.
pub(super) const PAGE: usize = 100;

/// The token of the page that begins after this name.
pub(super) fn token(name: &str) -> String {
    URL_SAFE_NO_PAD.encode(name)
}

/// The name after which a page begins.
///
/// # Errors
/// `InvalidParameter` when this is no token.
pub(super) fn after(token: Option<&str>) -> Result<String, Fault> {
    let Some(token) = token.filter(|token| !token.is_empty()) else {
        return Ok(String::new());
    };
    let name = URL_SAFE_NO_PAD.decode(token).ok();
    let name = name.and_then(|name| String::from_utf8(name).ok());
    name.ok_or_else(|| fault::parameter("NextToken Reason: Invalid or expired next token"))
}
