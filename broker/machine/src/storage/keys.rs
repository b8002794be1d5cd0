//! The keys of all rows. The first byte gives the kind of the row ([`kinds`]). Numbers are
//! big-endian, so that rows are in the order of their numbers.

mod kinds;

pub(crate) use kinds::*;

use millrace_model::base::id::KeyId;
use millrace_model::messaging::exit::ExitPosition;
use millrace_model::tables::{SEQUENCE_KEY_BYTES, SEQUENCES};
use millrace_model::{Lane, Name, QueueId, Revision, SubscriptionId, Timestamp, TopicId};

pub(crate) const STATE: &[u8] = &[GROUP_STATE];

/// The time at which the histories of the group began, unless they are as old as the group.
pub(crate) const HISTORY_START: &[u8] = &[HISTORY_HEAD];

/// The list of incomplete component uploads.
pub(crate) const UPLOADS: &[u8] = &[COMPONENT];

/// The format version of the cluster, in group 0 only. Without this row it is the first version.
pub(crate) const VERSION: &[u8] = &[CLUSTER];

pub(crate) const LAYOUT: &[u8] = &[CLUSTER, b'l'];

/// The row of the cluster's restore and hold, in every group.
pub(crate) const RECOVERY: &[u8] = &[CLUSTER, b'r'];

/// The row of the cluster's scrubs, in group 0 only.
pub(crate) const SCRUBS: &[u8] = &[CLUSTER, b's'];

/// Returns the key range of all rows of one kind.
pub(crate) fn tag_range(tag: u8) -> ([u8; 1], [u8; 1]) {
    ([tag], after_tag(tag))
}

/// Returns the first key after all rows of one kind.
pub(crate) fn after_tag(tag: u8) -> [u8; 1] {
    [tag + 1]
}

/// A time and the sequence of an entry: the sort key of a queue's time indexes.
pub(crate) type TimeKey = (Timestamp, u64);

/// Builds a key from a tag and an id.
pub(crate) fn numbered(tag: u8, id: u32) -> [u8; 5] {
    let mut key = [tag; 5];
    key[1..].copy_from_slice(&id.to_be_bytes());
    key
}

/// Reads the id that follows a key's tag.
pub(crate) fn number(key: &[u8]) -> Option<u32> {
    Some(u32::from_be_bytes(*key.get(1..)?.first_chunk()?))
}

/// Builds a key from a tag, an id and a sequence. The tag must be in [`SEQUENCES`], for which the
/// tables store neighbouring rows together.
pub(crate) fn sequenced(tag: u8, id: u32, sequence: u64) -> [u8; SEQUENCE_KEY_BYTES] {
    debug_assert!(SEQUENCES.contains(&tag), "the tag is listed in SEQUENCES");
    id_and_number(tag, id, sequence)
}

fn id_and_number(tag: u8, id: u32, number: u64) -> [u8; SEQUENCE_KEY_BYTES] {
    let mut key = [tag; SEQUENCE_KEY_BYTES];
    key[1..5].copy_from_slice(&id.to_be_bytes());
    key[5..].copy_from_slice(&number.to_be_bytes());
    key
}

/// Reads the sequence in the last eight bytes of a key.
pub(crate) fn sequence(key: &[u8]) -> Option<u64> {
    key.last_chunk().map(|bytes| u64::from_be_bytes(*bytes))
}

pub(crate) fn entry(queue: QueueId, sequence: u64) -> [u8; 13] {
    sequenced(ENTRY, queue.0, sequence)
}

pub(crate) fn parked(subscription: SubscriptionId, sequence: u64) -> [u8; 13] {
    sequenced(PARKED, subscription.0, sequence)
}

pub(crate) fn named(tag: u8, name: &Name) -> Vec<u8> {
    [&[tag], name.as_str().as_bytes()].concat()
}

pub(crate) fn key(id: KeyId) -> [u8; 9] {
    numbered_u64(KEY, id.0)
}

pub(crate) fn audit_record(sequence: u64) -> [u8; 9] {
    numbered_u64(AUDIT_RECORD, sequence)
}

pub(crate) fn alarm_record(number: u64) -> [u8; 9] {
    numbered_u64(ALARM_RECORD, number)
}

fn numbered_u64(tag: u8, number: u64) -> [u8; 9] {
    let mut key = [tag; 9];
    key[1..].copy_from_slice(&number.to_be_bytes());
    key
}

/// Builds the key of a row of retained events, from the sequence of its last event.
pub(crate) fn retained(topic: TopicId, sequence: u64) -> [u8; 13] {
    sequenced(RETAINED, topic.0, sequence)
}

/// Builds a key in one of a queue's time indexes: [`DELAY`], [`LATE`] or [`EXPIRES`].
pub(crate) fn timed(tag: u8, queue: QueueId, time_key: TimeKey) -> [u8; 21] {
    let (at, sequence) = time_key;
    id_and_two_numbers(tag, queue, at.0, sequence)
}

fn id_and_two_numbers(tag: u8, queue: QueueId, number: u64, sequence: u64) -> [u8; 21] {
    let mut key = [tag; 21];
    key[..13].copy_from_slice(&id_and_number(tag, queue.0, number));
    key[13..].copy_from_slice(&sequence.to_be_bytes());
    key
}

pub(crate) fn exits(queue: QueueId, last: ExitPosition) -> [u8; 21] {
    id_and_two_numbers(EXITS, queue, last.at.0, last.number)
}

pub(crate) fn waiting(queue: QueueId, lane: Lane, sequence: u64) -> [u8; 21] {
    id_and_two_numbers(WAITING, queue, lane.0, sequence)
}

pub(crate) fn open_lane(queue: QueueId, lane: Lane) -> [u8; 13] {
    id_and_number(OPEN_LANE, queue.0, lane.0)
}

/// Reads the time and the sequence from a key of [`timed`].
pub(crate) fn time_and_sequence(key: &[u8]) -> Option<TimeKey> {
    let bytes = key.get(5..13)?.first_chunk()?;
    let at = Timestamp(u64::from_be_bytes(*bytes));
    Some((at, sequence(key)?))
}

pub(crate) fn subscription(topic: TopicId, id: SubscriptionId) -> [u8; 9] {
    let mut key = [SUBSCRIPTION; 9];
    key[1..5].copy_from_slice(&topic.0.to_be_bytes());
    key[5..].copy_from_slice(&id.0.to_be_bytes());
    key
}

pub(crate) fn subscription_topic(key: &[u8]) -> Option<TopicId> {
    number(key).map(TopicId)
}

/// Builds the key of an earlier version of a subscription.
pub(crate) fn former(number: u64) -> [u8; 9] {
    numbered_u64(FORMER, number)
}

pub(crate) fn change(opened: Revision) -> [u8; 9] {
    numbered_u64(CHANGE, opened.0)
}

pub(crate) fn change_members(opened: Revision) -> [u8; 9] {
    numbered_u64(CHANGE_MEMBERS, opened.0)
}

pub(crate) fn plugin(name: &str, version: &str) -> Vec<u8> {
    [&[PLUGIN], name.as_bytes(), &[0], version.as_bytes()].concat()
}

pub(crate) fn lookup(name: &str, version: &str) -> Vec<u8> {
    [&[LOOKUP], name.as_bytes(), &[0], version.as_bytes()].concat()
}

pub(crate) fn component(digest: &str, ordinal: u32) -> Vec<u8> {
    [
        &[COMPONENT],
        digest.as_bytes(),
        &[0],
        &ordinal.to_be_bytes(),
    ]
    .concat()
}

pub(crate) fn component_digest(key: &[u8]) -> Option<&str> {
    // The digest is between the tag and five bytes: the separator and the ordinal.
    let digest = key.get(1..key.len().checked_sub(5)?)?;
    std::str::from_utf8(digest).ok()
}

pub(crate) fn update(revision: Revision, ordinal: u32) -> [u8; 13] {
    let mut key = [UPDATE; 13];
    key[1..9].copy_from_slice(&revision.0.to_be_bytes());
    key[9..].copy_from_slice(&ordinal.to_be_bytes());
    key
}

pub(crate) fn update_revision(key: &[u8]) -> Option<Revision> {
    let bytes = key.get(1..9)?.first_chunk()?;
    Some(Revision(u64::from_be_bytes(*bytes)))
}

/// Builds the key of a value in a *space*, which holds the state of one plugin.
pub(crate) fn value(space: u32, key: &str) -> Vec<u8> {
    [&numbered(VALUE, space), key.as_bytes()].concat()
}

/// Reads the plugin's own key from a key of [`value`].
pub(crate) fn value_key(key: &[u8]) -> Option<&str> {
    std::str::from_utf8(key.get(5..)?).ok()
}

pub(crate) fn value_expires(space: u32, at: Timestamp, key: &str) -> Vec<u8> {
    let prefix = id_and_number(VALUE_EXPIRES, space, at.0);
    [&prefix, key.as_bytes()].concat()
}

/// Reads the plugin's own key from a key of [`value_expires`].
pub(crate) fn expiring_key(key: &[u8]) -> Option<&str> {
    std::str::from_utf8(key.get(SEQUENCE_KEY_BYTES..)?).ok()
}

/// Builds the key of a pending deletion of the rows with the tag `kind` and this `id`.
pub(crate) fn sweep(kind: u8, id: u32) -> [u8; 6] {
    let mut key = [SWEEP; 6];
    key[1] = kind;
    key[2..].copy_from_slice(&id.to_be_bytes());
    key
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_ordered_as_their_numbers_are() {
        let queue = QueueId(7);
        assert!(entry(queue, 255) < entry(queue, 256));
        assert!(entry(queue, u64::MAX) < entry(QueueId(8), 0));
        let delay = |at, sequence| timed(DELAY, queue, (Timestamp(at), sequence));
        assert!(delay(9, 9) < delay(10, 1));
        assert_eq!(number(&entry(queue, 5)), Some(7));
        assert_eq!(sequence(&entry(queue, 5)), Some(5));
        assert_eq!(time_and_sequence(&delay(9, 3)), Some((Timestamp(9), 3)));
        assert!(FIRST <= &entry(queue, 0)[..] && &sweep(PARKED, 1)[..] < END);
    }
}
