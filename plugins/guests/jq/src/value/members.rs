//! Reads some members of a JSON object, and only validates the others.

use foldhash::fast::FixedState;

use super::block;
use super::scan::{self, Member};
use super::text::Text;
use super::tree::{Map, Value};

impl Value {
    /// Parses a JSON object, but keeps only the members with these keys. Also returns whether there
    /// were others. `None` if `json` is not a valid object, or has whitespace around it.
    pub(crate) fn parse_members(json: &[u8], keys: &[Text]) -> Option<(Self, bool)> {
        let (members, has_others) = find_members(json, keys)?;

        // Copy only the text from the first of their values to the last.
        let values = members.iter().map(|(_, member)| &member.value);
        let start = values.clone().map(|value| value.start).min().unwrap_or(0);
        let end = values.map(|value| value.end).max().unwrap_or(0);
        if !is_utf8(&json[..start]) || !is_utf8(&json[end..]) {
            return None;
        }
        let copy = Text::from(str::from_utf8(&json[start..end]).ok()?);

        let mut object = Map::with_capacity_and_hasher(members.len(), FixedState::default());
        for (key, Member { value, layout, .. }) in members {
            let value = copy.slice(value.start - start..value.end - start);
            object.insert(key.clone(), Self::from_scanned(value, layout));
        }
        Some((object.into(), has_others))
    }

    /// Reads one member of a JSON object, which is `null` if it is missing. `None` if `json` is
    /// not a valid object, or has a key with escapes.
    #[cfg_attr(target_arch = "wasm32", target_feature(enable = "simd128"))]
    pub(crate) fn parse_member(json: &Text, key: &[u8]) -> Option<Self> {
        let bytes = json.padded_bytes();
        let mut last_match = None;
        scan::members(
            bytes,
            #[inline(always)]
            |member| {
                if member.name_has_escapes {
                    return None;
                }
                if bytes[member.name.clone()] == *key {
                    last_match = Some(member);
                }
                Some(())
            },
        )?;

        Some(match last_match {
            Some(member) => Self::from_scanned(json.slice(member.value), member.layout),
            None => Self::Null,
        })
    }
}

/// Lists the members with these keys, and returns whether there are others. As in a [`Map`], a
/// repeated key has its first position and its last value.
#[inline(never)]
#[cfg_attr(target_arch = "wasm32", target_feature(enable = "simd128"))]
fn find_members<'a>(json: &[u8], keys: &'a [Text]) -> Option<(Vec<(&'a Text, Member)>, bool)> {
    let mut members: Vec<(&Text, Member)> = Vec::with_capacity(keys.len());
    let mut has_others = false;
    let end = scan::members(
        json,
        #[inline(always)]
        |member| {
            let name = &json[member.name.clone()];
            let wanted = if member.name_has_escapes {
                find_key(keys, scan::unescape(str::from_utf8(name).ok()?).as_bytes())
            } else {
                find_key(keys, name)
            };
            let Some(key) = wanted else {
                has_others = true;
                return Some(());
            };

            match members
                .iter_mut()
                .find(|(earlier, _)| std::ptr::eq(*earlier, key))
            {
                Some((_, earlier)) => *earlier = member,
                None => members.push((key, member)),
            }
            Some(())
        },
    )?;
    (end == json.len()).then_some((members, has_others))
}

#[inline(always)]
pub(super) fn find_key<'a>(keys: &'a [Text], name: &[u8]) -> Option<&'a Text> {
    keys.iter().find(|key| key.has_bytes(name))
}

fn is_utf8(bytes: &[u8]) -> bool {
    block::is_ascii(bytes) || str::from_utf8(bytes).is_ok()
}
