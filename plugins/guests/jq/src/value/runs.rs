//! Reads a JSON object for an edit of some members. Each run of other members stays one piece of
//! text, which is neither split nor written anew.

use std::ops::Range;

use foldhash::fast::FixedState;

use super::members::find_key;
use super::number::Number;
use super::scan::{self, LEVELS_MAX, Member};
use super::text::Text;
use super::tree::{Map, Value, insert_member};

/// Most members for which comparing all pairs of keys is faster than building a map.
const MEMBERS_MAX: usize = 48;

/// Room for the members of most objects.
const MEMBERS_USUAL: usize = 16;

impl Value {
    /// Parses a JSON object for an expression that touches no members other than `keys`. `None` if
    /// `json` is not a valid object, or has whitespace around it.
    ///
    /// A run of other members becomes one member, with the first one's key, and the rest of the run
    /// as its literal value. It is written as the members themselves would be.
    #[inline(never)]
    #[cfg_attr(target_arch = "wasm32", target_feature(enable = "simd128"))]
    pub(crate) fn parse_with_runs(json: &Text, keys: &[Text]) -> Option<Self> {
        let bytes = json.as_bytes();
        let mut object = Map::default();
        let mut listed = Vec::with_capacity(MEMBERS_USUAL);
        let end = scan::members(
            bytes,
            #[inline(always)]
            |member| {
                if listed.len() == MEMBERS_MAX {
                    insert_all(&mut object, json, &mut listed);
                }
                listed.push(member);
                Some(())
            },
        )?;
        if end != bytes.len() {
            return None;
        }

        if object.is_empty() && has_distinct_keys(bytes, &listed) {
            return Some(with_runs(json, listed, keys).into());
        }
        insert_all(&mut object, json, &mut listed);
        Some(object.into())
    }
}

fn insert_all(object: &mut Map, json: &Text, members: &mut Vec<Member>) {
    for member in members.drain(..) {
        insert_member(object, json, member);
    }
}

/// Whether the keys are certain to differ. A repeated key must be written only once.
fn has_distinct_keys(json: &[u8], members: &[Member]) -> bool {
    let mut fingerprints = Vec::with_capacity(members.len());
    for member in members {
        let fingerprint = fingerprint(&json[member.name.clone()]);
        if member.name_has_escapes || fingerprints.contains(&fingerprint) {
            return false;
        }
        fingerprints.push(fingerprint);
    }
    true
}

/// A cheap hash of a key's length and its last bytes.
#[inline(always)]
fn fingerprint(name: &[u8]) -> usize {
    let last_bytes = &name[name.len().saturating_sub(16)..];
    let mix = |hash: usize, byte: &u8| hash.wrapping_mul(131).wrapping_add(usize::from(*byte));
    last_bytes.iter().fold(name.len(), mix)
}

fn with_runs(json: &Text, members: Vec<Member>, keys: &[Text]) -> Map {
    let bytes = json.as_bytes();
    let is_in_run = |member: &Member| {
        is_written_alike(bytes, member) && find_key(keys, &bytes[member.name.clone()]).is_none()
    };

    // Each key can begin one more run.
    let capacity = members.len().min(2 * keys.len()) + 1;
    let mut object = Map::with_capacity_and_hasher(capacity, FixedState::default());
    let mut members = members.into_iter().peekable();
    while let Some(first) = members.next() {
        if !is_in_run(&first) {
            insert_member(&mut object, json, first);
            continue;
        }

        let mut run = first.value;
        while let Some(next) = members.next_if(|next| follows(&run, next) && is_in_run(next)) {
            run.end = next.value.end;
        }
        let literal = Value::Number(Number::Literal(json.slice(run)));
        object.insert(json.slice(first.name), literal);
    }
    object
}

/// Whether only a comma is between `run` and `next`.
fn follows(run: &Range<usize>, next: &Member) -> bool {
    next.name.start == run.end + ",\"".len()
}

/// Whether the writer would repeat the member's text. It drops whitespace, normalizes the escapes
/// of a string, and refuses a value that is nested too deep.
fn is_written_alike(json: &[u8], member: &Member) -> bool {
    let has_bare_colon = member.value.start == member.name.end + "\":".len();
    let has_plain_value = match json[member.value.start] {
        b'[' | b'{' => (1..LEVELS_MAX).contains(&member.layout.compact_levels.into()),
        _ => !member.layout.has_escapes,
    };
    has_bare_colon && has_plain_value
}
