//! JSON request bodies in UTF-16, as `curl` sends a file that Windows PowerShell wrote.

use bytes::Bytes;
use millrace_trust::text;

use crate::http::call::Call;
use crate::problem::Failure;

/// Converts a JSON body to UTF-8 without a byte order mark. The result has at most `limit` bytes.
///
/// # Errors
/// 400 `malformed_json`, and `code` if the decoded body is too large.
pub(crate) fn to_utf8(
    call: &mut Call,
    body: Bytes,
    limit: usize,
    code: &'static str,
) -> Result<Bytes, Failure> {
    if !matches!(body[..], [0xff, 0xfe, ..] | [0xfe, 0xff, ..]) {
        return Ok(super::without_bom(body));
    }
    let json = text::decode(&"the body", &body);
    let json = json.map_err(|error| Failure::new("malformed_json", error.to_string()))?;
    if json.len() > limit {
        let detail = format!("the body must have at most {limit} bytes in UTF-8");
        return Err(Failure::new(code, detail));
    }
    call.permit.grow_to(json.len())?;
    Ok(json.into())
}
