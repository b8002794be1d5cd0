//! Strips the read-only members that a `GET` adds, so that a client can `PUT` the same document.

use std::fmt;

use millrace_model::{Name, Problem};
use millrace_service::ServiceError;
use serde::de::{Deserialize, Deserializer, MapAccess, Visitor};
use serde_json::value::RawValue;

use crate::problem::Failure;

/// Returns the object without the members in `read_only`. Returns `None` if it has none of them, or
/// if it is malformed, which the caller's own parser then reports.
///
/// # Errors
/// 400 `invalid_value` if the object's member `name` differs from `name`.
pub(super) fn strip(
    text: &[u8],
    name: &Name,
    read_only: &[&str],
) -> Result<Option<Vec<u8>>, Failure> {
    let Ok(Members(members)) = serde_json::from_slice(text) else {
        return Ok(None);
    };
    let is_read_only = |member: &str| read_only.contains(&member);
    if !members.iter().any(|(member, _)| is_read_only(member)) {
        return Ok(None);
    }
    for (member, value) in &members {
        if member == "name" && serde_json::from_str(value.get()).ok().as_ref() != Some(name) {
            return Err(name_mismatch(name));
        }
    }
    let writable_members = members.iter().filter(|(member, _)| !is_read_only(member));
    Ok(Some(object(writable_members)))
}

fn name_mismatch(name: &Name) -> Failure {
    let detail = format!(
        "must be omitted or be {:?}, the name in the path",
        name.as_str()
    );
    let problem = Problem::new("/name", "invalid_value", detail);
    ServiceError::Problems(vec![problem]).into()
}

fn object<'a>(members: impl Iterator<Item = &'a (String, &'a RawValue)>) -> Vec<u8> {
    let mut text = vec![b'{'];
    for (member, value) in members {
        if text.len() > 1 {
            text.push(b',');
        }
        serde_json::to_writer(&mut text, member).expect("writing to a Vec cannot fail");
        text.push(b':');
        text.extend_from_slice(value.get().as_bytes());
    }
    text.push(b'}');
    text
}

/// The members of an object in their original order, including duplicates.
struct Members<'a>(Vec<(String, &'a RawValue)>);

impl<'de> Deserialize<'de> for Members<'de> {
    fn deserialize<D: Deserializer<'de>>(reader: D) -> Result<Self, D::Error> {
        reader.deserialize_map(MembersVisitor)
    }
}

struct MembersVisitor;

impl<'de> Visitor<'de> for MembersVisitor {
    type Value = Members<'de>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Members<'de>, A::Error> {
        let mut members = Vec::new();
        while let Some(member) = map.next_entry()? {
            members.push(member);
        }
        Ok(Members(members))
    }
}
