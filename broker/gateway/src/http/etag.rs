//! Parses `If-Match` and `If-None-Match`, whose entity tags are resource versions.

use http::HeaderMap;
use http::header::{HeaderName, IF_MATCH, IF_NONE_MATCH};
use millrace_model::Revision;
use millrace_service::{Precondition, Tag};

use crate::problem::Failure;

/// Parses the preconditions of a request.
///
/// # Errors
/// 400 `invalid_header`.
pub fn precondition(headers: &HeaderMap) -> Result<Precondition, Failure> {
    Ok(Precondition {
        matches: tags(headers, &IF_MATCH)?,
        matches_none: tags(headers, &IF_NONE_MATCH)?,
    })
}

/// Whether `If-None-Match` names the `present` version, in which case a read returns 304.
///
/// # Errors
/// 400 `invalid_header`.
pub fn is_not_modified(headers: &HeaderMap, present: Revision) -> Result<bool, Failure> {
    let precondition = Precondition {
        matches_none: tags(headers, &IF_NONE_MATCH)?,
        ..Precondition::default()
    };
    Ok(precondition.is_known(present))
}

fn tags(headers: &HeaderMap, name: &HeaderName) -> Result<Vec<Tag>, Failure> {
    let mut tags = Vec::new();
    for value in headers.get_all(name) {
        let text = value.to_str().map_err(|_| malformed(name))?;
        for item in text.split(',') {
            tags.push(tag(item.trim()).ok_or_else(|| malformed(name))?);
        }
    }
    Ok(tags)
}

fn tag(text: &str) -> Option<Tag> {
    if text == "*" {
        return Some(Tag::Any);
    }
    // A proxy that compresses makes our tags weak; the tag still names the same version.
    let quoted = text.strip_prefix("W/").unwrap_or(text);
    let inner = quoted.strip_prefix('"')?.strip_suffix('"')?;
    // Only the canonical spelling is a version, so "07" is not.
    match inner.parse::<u64>() {
        Ok(version) if version.to_string() == inner => Some(Tag::Version(Revision(version))),
        _ => Some(Tag::Foreign),
    }
}

fn malformed(name: &HeaderName) -> Failure {
    let detail = format!("{name} must be entity tags, such as \"7\", or *");
    Failure::new("invalid_header", detail).at(name.as_str())
}

#[cfg(test)]
mod tests {
    use http::HeaderValue;

    use super::*;

    #[test]
    fn entity_tags_name_versions() {
        let seven = Tag::Version(Revision(7));
        for (value, want) in [
            ("*", Some(vec![Tag::Any])),
            ("\"7\"", Some(vec![seven])),
            ("W/\"7\"", Some(vec![seven])),
            ("\"x\", \"7\"", Some(vec![Tag::Foreign, seven])),
            ("\"07\"", Some(vec![Tag::Foreign])),
            ("7", None),
            ("", None),
        ] {
            let headers = HeaderMap::from_iter([(IF_MATCH, HeaderValue::from_static(value))]);
            let read = precondition(&headers).map(|precondition| precondition.matches);
            assert_eq!(read.ok(), want, "{value}");
        }
    }
}
