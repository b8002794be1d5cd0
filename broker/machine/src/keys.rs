//! The keys of all rows. The first byte says what the row is, and has a constant below; numbers
//! follow big-endian, so that rows are in the order of their numbers.
//!
//! ```text
//! a                          the state of the group
//! c queue                    a queue's configuration (JSON)
//! q queue                    a queue's cursors and counts
//! e queue sequence           an entry
//! d queue due sequence       an entry that is delayed until `due`
//! t topic                    the sequence of a topic, and how many events it keeps
//! v topic sequence           events that a topic keeps, up to this one
//! k scope key                a remembered request
//! x expires scope key        when a remembered request is forgotten
//! l subscription             a parked list's cursors
//! p subscription sequence    a parked event
//! z kind id                  rows to be swept
//! w group                    the cursors of the outbox for a group
//! n queue sequence           an acked entry that can come back
//! o group sequence           an event for another group
//! i group                    how far another group's outbox was taken in
//! y subscription             a deleted subscription: what still comes for its parked list goes
//! f queue                    a queue that moved away: the group that its deliveries are sent on to
//! g queue                    a queue that will be handed over to this group
//! m queue                    a queue that moved here: what has not arrived yet
//! r queue accepted sequence  an entry accepted long before its neighbours: retention finds it here
//! b queue expires sequence   an entry that expires then
//! h queue sequence           an entry that was taken out of its lane and may come back
//! j queue lane sequence      an entry that waits in its lane
//! s queue turn               the lane whose turn this is
//! u queue lane               the turn of a lane
//! T topic                    a topic (JSON)
//! S topic subscription       a subscription (JSON)
//! R topic                    the last revision that changed the subscriptions of a topic
//! H number                   a subscription as it was before a change (JSON)
//! Q queue                    a queue (JSON)
//! P name 0 version           a plugin version (JSON)
//! B                          components that have not come as a whole (JSON)
//! B digest 0 ordinal         bytes of a component
//! N revision ordinal         news for a group (JSON)
//! C name                     a schedule (JSON)
//! W name                     an alarm (JSON)
//! F name                     how an alarm stands (JSON)
//! E number                   a record of what an alarm has said (JSON)
//! M name                     a notifier (JSON)
//! I name                     a silence (JSON)
//! U name                     a user (JSON)
//! A name                     a policy (JSON)
//! O number                   an account (JSON)
//! J name                     a collaborator (JSON)
//! K key                      a key of a user (JSON)
//! L sequence                 a record of a change (JSON)
//! D queue                    the last redrives of a queue
//! V                          the cluster's format version
//! V l                        the cluster's layout (JSON)
//! X subscription             how far a subscription is that runs over the events of its topic
//! Y space key                a value that a plugin remembers
//! Z space expires key        a value that expires then
//! ] name                     a link (JSON)
//! ^ topic                    a topic that moves, or has left (JSON)
//! _ subscription             the last redo of a subscription
//! ```
//! All begin with an ASCII letter, `]`, `^` or `_`: other first bytes are free for the store.

use millrace_model::base::id::KeyId;
use millrace_model::tables::{SEQUENCE_KEY_BYTES, SEQUENCES};
use millrace_model::{Lane, Name, QueueId, Revision, SubscriptionId, Timestamp, TopicId};

/// Every row of a machine has a key from here …
pub(crate) const FIRST: &[u8] = b"A";
/// … to before here.
pub(crate) const END: &[u8] = b"{";

/// The state of the group.
pub(crate) const STATE: &[u8] = b"a";

pub(crate) const QUEUE_CONFIG: u8 = b'c';
pub(crate) const QUEUE: u8 = b'q';
pub(crate) const ENTRY: u8 = b'e';
pub(crate) const DELAY: u8 = b'd';
pub(crate) const TOPIC_EVENTS: u8 = b't';
pub(crate) const KEPT: u8 = b'v';
pub(crate) const REMEMBERED: u8 = b'k';
pub(crate) const EXPIRY: u8 = b'x';
pub(crate) const PARKED_LIST: u8 = b'l';
pub(crate) const PARKED: u8 = b'p';
pub(crate) const SWEEP: u8 = b'z';
pub(crate) const OUTBOX: u8 = b'w';
pub(crate) const OUTGOING: u8 = b'o';
pub(crate) const INBOX: u8 = b'i';
pub(crate) const GONE: u8 = b'y';
pub(crate) const AWAY: u8 = b'f';
pub(crate) const AWAITED: u8 = b'g';
pub(crate) const COMING: u8 = b'm';
pub(crate) const LATE: u8 = b'r';
pub(crate) const ACKED: u8 = b'n';
pub(crate) const EXPIRES: u8 = b'b';
pub(crate) const HELD: u8 = b'h';
pub(crate) const WAITING: u8 = b'j';
pub(crate) const TURN: u8 = b's';
pub(crate) const OPEN_LANE: u8 = b'u';
pub(crate) const TOPIC: u8 = b'T';
pub(crate) const SUBSCRIPTION: u8 = b'S';
pub(crate) const ROUTED: u8 = b'R';
pub(crate) const FORMER: u8 = b'H';
pub(crate) const CATALOG_QUEUE: u8 = b'Q';
pub(crate) const PLUGIN: u8 = b'P';
pub(crate) const COMPONENT: u8 = b'B';
pub(crate) const NEWS: u8 = b'N';
pub(crate) const SCHEDULE: u8 = b'C';
pub(crate) const LINK: u8 = b']';
pub(crate) const REDRIVES: u8 = b'D';
pub(crate) const CURSOR: u8 = b'X';
pub(crate) const TOPIC_MOVE: u8 = b'^';
pub(crate) const REDO: u8 = b'_';
pub(crate) const VALUE: u8 = b'Y';
pub(crate) const VALUE_EXPIRES: u8 = b'Z';
pub(crate) const ALARM: u8 = b'W';
pub(crate) const STANDING: u8 = b'F';
pub(crate) const ALARM_RECORD: u8 = b'E';
pub(crate) const NOTIFIER: u8 = b'M';
pub(crate) const SILENCE: u8 = b'I';
pub(crate) const USER: u8 = b'U';
pub(crate) const TEAM: u8 = b'G';
pub(crate) const POLICY: u8 = b'A';
pub(crate) const ACCOUNT: u8 = b'O';
pub(crate) const COLLABORATOR: u8 = b'J';
pub(crate) const KEY: u8 = b'K';
pub(crate) const RECORD: u8 = b'L';

/// The components that have not come as a whole.
pub(crate) const ARRIVING: &[u8] = &[COMPONENT];

/// The format version of the cluster, in group 0 only. Without this row it is the first version.
pub(crate) const VERSION: &[u8] = b"V";

/// The row of the cluster's layout.
pub(crate) const LAYOUT: &[u8] = b"Vl";

/// The row of the cluster's restore and hold, in every group.
pub(crate) const RECOVERY: &[u8] = b"Vr";

/// The range of all rows of one kind.
pub(crate) fn all(tag: u8) -> ([u8; 1], [u8; 1]) {
    ([tag], [tag + 1])
}

/// A key of a tag and a number: `c`, `q`, `t`, `l`, `w`, `i`, `y`, `f`, `g`, `m`, `D`, `T`, `R`,
/// `Q`, `X` and `_`.
pub(crate) fn numbered(tag: u8, id: u32) -> [u8; 5] {
    let mut key = [tag; 5];
    key[1..].copy_from_slice(&id.to_be_bytes());
    key
}

/// The number in a key that begins as those of [`numbered`] do.
pub(crate) fn number(key: &[u8]) -> Option<u32> {
    Some(u32::from_be_bytes(*key.get(1..)?.first_chunk()?))
}

/// A key of a tag, a number and a sequence. [`SEQUENCES`] lists every tag of such keys: tables keep
/// neighbours together.
pub(crate) fn sequenced(tag: u8, id: u32, sequence: u64) -> [u8; SEQUENCE_KEY_BYTES] {
    debug_assert!(
        SEQUENCES.contains(&tag),
        "what is said to be a sequence is one"
    );
    pair(tag, id, sequence)
}

fn pair(tag: u8, id: u32, number: u64) -> [u8; SEQUENCE_KEY_BYTES] {
    let mut key = [tag; SEQUENCE_KEY_BYTES];
    key[1..5].copy_from_slice(&id.to_be_bytes());
    key[5..].copy_from_slice(&number.to_be_bytes());
    key
}

/// The sequence in a key that [`sequenced`] or [`timed`] made: its last eight bytes.
pub(crate) fn sequence(key: &[u8]) -> Option<u64> {
    key.last_chunk().map(|bytes| u64::from_be_bytes(*bytes))
}

/// The key of an entry.
pub(crate) fn entry(queue: QueueId, sequence: u64) -> [u8; 13] {
    sequenced(ENTRY, queue.0, sequence)
}

/// The key of a parked event.
pub(crate) fn parked(subscription: SubscriptionId, sequence: u64) -> [u8; 13] {
    sequenced(PARKED, subscription.0, sequence)
}

/// The key of something that has a name: `A`, `C`, `F`, `G`, `I`, `J`, `M`, `O`, `U` and `W`.
pub(crate) fn named(tag: u8, name: &Name) -> Vec<u8> {
    [&[tag], name.as_str().as_bytes()].concat()
}

/// The key of a key of a user.
pub(crate) fn key(id: KeyId) -> [u8; 9] {
    wide(KEY, id.0)
}

/// The key of a record of a change.
pub(crate) fn record(sequence: u64) -> [u8; 9] {
    wide(RECORD, sequence)
}

/// The key of a record of an alarm.
pub(crate) fn alarm_record(number: u64) -> [u8; 9] {
    wide(ALARM_RECORD, number)
}

fn wide(tag: u8, number: u64) -> [u8; 9] {
    let mut key = [tag; 9];
    key[1..].copy_from_slice(&number.to_be_bytes());
    key
}

/// The key of events that a topic keeps, the last of which has this sequence.
pub(crate) fn kept(topic: TopicId, sequence: u64) -> [u8; 13] {
    sequenced(KEPT, topic.0, sequence)
}

/// The key of an entry by a time: `b`, `d`, `r`.
pub(crate) fn timed(tag: u8, queue: QueueId, (at, sequence): (Timestamp, u64)) -> [u8; 21] {
    triple(tag, queue, at.0, sequence)
}

fn triple(tag: u8, queue: QueueId, number: u64, sequence: u64) -> [u8; 21] {
    let mut key = [tag; 21];
    key[..13].copy_from_slice(&pair(tag, queue.0, number));
    key[13..].copy_from_slice(&sequence.to_be_bytes());
    key
}

/// The key of an entry that waits in its lane.
pub(crate) fn waiting(queue: QueueId, lane: Lane, sequence: u64) -> [u8; 21] {
    triple(WAITING, queue, lane.0, sequence)
}

/// The key of an open lane.
pub(crate) fn open_lane(queue: QueueId, lane: Lane) -> [u8; 13] {
    pair(OPEN_LANE, queue.0, lane.0)
}

/// The time and the sequence in a key that [`timed`] made.
pub(crate) fn time_and_sequence(key: &[u8]) -> Option<(Timestamp, u64)> {
    let bytes = key.get(5..13)?.first_chunk()?;
    let at = Timestamp(u64::from_be_bytes(*bytes));
    Some((at, sequence(key)?))
}

/// The key of a subscription.
pub(crate) fn subscription(topic: TopicId, id: SubscriptionId) -> [u8; 9] {
    let mut key = [SUBSCRIPTION; 9];
    key[1..5].copy_from_slice(&topic.0.to_be_bytes());
    key[5..].copy_from_slice(&id.0.to_be_bytes());
    key
}

/// The topic in a key that [`subscription`] made.
pub(crate) fn subscription_topic(key: &[u8]) -> Option<TopicId> {
    number(key).map(TopicId)
}

/// The key of a former subscription.
pub(crate) fn former(number: u64) -> [u8; 9] {
    wide(FORMER, number)
}

/// The key of a plugin version.
pub(crate) fn plugin(name: &str, version: &str) -> Vec<u8> {
    [&[PLUGIN], name.as_bytes(), &[0], version.as_bytes()].concat()
}

/// The key of one chunk of a component.
pub(crate) fn component(digest: &str, ordinal: u32) -> Vec<u8> {
    [
        &[COMPONENT],
        digest.as_bytes(),
        &[0],
        &ordinal.to_be_bytes(),
    ]
    .concat()
}

/// The digest in a key that [`component`] made.
pub(crate) fn component_digest(key: &[u8]) -> Option<&str> {
    let digest = key.get(1..key.len().checked_sub(5)?)?;
    std::str::from_utf8(digest).ok()
}

/// The key of news: the `ordinal`th of a revision.
pub(crate) fn news(revision: Revision, ordinal: u32) -> [u8; 13] {
    let mut key = [NEWS; 13];
    key[1..9].copy_from_slice(&revision.0.to_be_bytes());
    key[9..].copy_from_slice(&ordinal.to_be_bytes());
    key
}

/// The revision of news.
pub(crate) fn news_revision(key: &[u8]) -> Option<Revision> {
    let bytes = key.get(1..9)?.first_chunk()?;
    Some(Revision(u64::from_be_bytes(*bytes)))
}

/// The key of a value that a plugin remembers.
pub(crate) fn value(space: u32, key: &str) -> Vec<u8> {
    [&numbered(VALUE, space), key.as_bytes()].concat()
}

/// The plugin's own key in a key that [`value`] made.
pub(crate) fn value_key(key: &[u8]) -> Option<&str> {
    std::str::from_utf8(key.get(5..)?).ok()
}

/// The key of a value that expires.
pub(crate) fn value_expires(space: u32, at: Timestamp, key: &str) -> Vec<u8> {
    let place = pair(VALUE_EXPIRES, space, at.0);
    [&place, key.as_bytes()].concat()
}

/// The plugin's own key in a key that [`value_expires`] made.
pub(crate) fn expiring_key(key: &[u8]) -> Option<&str> {
    std::str::from_utf8(key.get(SEQUENCE_KEY_BYTES..)?).ok()
}

/// The key of rows to be swept.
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
