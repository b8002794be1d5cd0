//! Declares all kinds of rows, except those of named resources, which `model` declares.

use millrace_model::log::command::MoveChunk;
use millrace_model::{NamedConfig, for_each_named};

/// Invokes the macro `$with` on the table of row kinds.
///
/// A row gives the constant, the first byte of the keys, and the type of the values if they refer
/// to payloads, which snapshots and backups then copy. Its comment starts with the rest of the key.
/// The section says what happens when the row's owner moves to another group:
///
/// - `local` rows stay in their group.
/// - `queue` rows name the [`MoveChunk`] that carries them, or from which the target rebuilds them.
/// - `topic` rows name their [`TopicRow`], which both sides of a move must handle.
macro_rules! row_kinds {
    ($with:ident) => {
        $with! {
            local {
                /// The state of the group.
                GROUP_STATE = b'a', NoPayload;
                /// `queue`: a queue's configuration (JSON). Each group gets it from the catalog.
                QUEUE_CONFIG = b'c', NoPayload;
                /// `kind id`: the rows of a deleted or purged owner, which ticks delete.
                SWEEP = b'z', NoPayload;
                /// `group`: the cursors of the outbox for a group.
                OUTBOX = b'w', NoPayload;
                /// `group sequence`: an event for another group.
                OUTGOING = b'o', OutboxRow;
                /// `group`: the last delivery that was applied from that group.
                INBOX = b'i', NoPayload;
                /// `subscription`: marks it as deleted, so that no more events are parked for it.
                DELETED_SUBSCRIPTION = b'y', NoPayload;
                /// `queue`: the group to which a queue has moved, and its deliveries are forwarded.
                DEPARTED = b'f', NoPayload;
                /// `queue`: a queue that will move to this group.
                AWAITED = b'g', NoPayload;
                /// `queue`: the progress of a queue that is moving here.
                INCOMING = b'm', NoPayload;
                /// `queue`: the counts and the last page of its history. The tag alone is the key
                /// of the time at which the group's histories began.
                HISTORY_HEAD = 0x7f, NoPayload;
                /// `queue time number`: a full page of its history, by its last exit.
                EXITS = b'~', NoPayload;
                /// `subscription`: an import of its plugin's state. A move of the topic ends it.
                STATE_IMPORT = b'`', NoPayload;
                /// `topic`: a topic that moves, or has left (JSON).
                TOPIC_MOVE = b'^', NoPayload;
                /// `topic`: a topic of the catalog (JSON).
                TOPIC = b'T', NoPayload;
                /// `topic subscription`: a subscription (JSON).
                SUBSCRIPTION = b'S', NoPayload;
                /// `topic`: the last revision that changed its subscriptions.
                ROUTED = b'R', NoPayload;
                /// `number`: a subscription as it was before a change (JSON).
                FORMER = b'H', NoPayload;
                /// `revision`: the change of routing that it opened (JSON).
                CHANGE = b'{', NoPayload;
                /// `revision`: the members of that change (JSON).
                CHANGE_MEMBERS = b'|', NoPayload;
                /// `queue`: a queue of the catalog (JSON).
                CATALOG_QUEUE = b'Q', NoPayload;
                /// `name 0 version`: a plugin version (JSON).
                PLUGIN = b'P', NoPayload;
                /// `name 0 version`: a version of a lookup (JSON).
                LOOKUP = b'}', NoPayload;
                /// `digest 0 ordinal`: bytes of a component or a lookup. The tag alone is the key
                /// of the list of incomplete uploads (JSON).
                COMPONENT = b'B', NoPayload;
                /// `revision ordinal`: a catalog change for the data groups (JSON).
                UPDATE = b'N', NoPayload;
                /// `name`: the status of an alarm (JSON).
                ALARM_STATUS = b'F', NoPayload;
                /// `number`: a record of the alarm log (JSON).
                ALARM_RECORD = b'E', NoPayload;
                /// `key`: a key of a user (JSON).
                KEY = b'K', NoPayload;
                /// `sequence`: a record of the audit log (JSON).
                AUDIT_RECORD = b'L', NoPayload;
                /// The cluster's format version; with `l` its layout, with `r` its restore.
                CLUSTER = b'V', NoPayload;
            }
            queue {
                /// `queue`: a queue's cursors and counts.
                QUEUE = b'q', NoPayload, Begin;
                /// `queue`: its last redrives.
                REDRIVES = b'D', NoPayload, Begin;
                /// `queue sequence`: an entry.
                ENTRY = b'e', Entry, Entries;
                /// `queue due sequence`: an entry that is delayed until `due`.
                DELAY = b'd', NoPayload, Entries;
                /// `queue accepted sequence`: for retention, an entry older than its neighbours.
                LATE = b'r', NoPayload, Entries;
                /// `queue expires sequence`: an entry that expires then.
                EXPIRES = b'b', NoPayload, Entries;
                /// `queue sequence`: an entry that left its lane for a lease or a retry delay.
                HELD = b'h', NoPayload, Entries;
                /// `queue lane sequence`: a ready entry in its lane (its key or priority).
                WAITING = b'j', NoPayload, Entries;
                /// `queue turn`: the lane that is served at this position.
                TURN = b's', NoPayload, Entries;
                /// `queue lane`: the turn of a lane.
                OPEN_LANE = b'u', NoPayload, Entries;
                /// `queue sequence`: an acked entry that a rewind can bring back.
                ACKED = b'n', AckedEntry, Acked;
                /// `expires scope key`: the expiry index of idempotency records.
                EXPIRY = b'x', NoPayload, Keys;
            }
            topic {
                /// `topic`: its sequence, and how many events it retains.
                TOPIC_EVENTS = b't', NoPayload, Header;
                /// `topic sequence`: retained events, up to this one.
                RETAINED = b'v', EventRow, Events;
                /// `scope key`: an idempotency record of a topic or a queue.
                IDEMPOTENCY = b'k', NoPayload, Results;
                /// `subscription`: the cursors of its parked list.
                PARKED_LIST = b'l', NoPayload, ParkedList;
                /// `subscription sequence`: a parked event.
                PARKED = b'p', ParkedRow, Parked;
                /// `subscription`: its position in the events of its topic.
                CURSOR = b'X', NoPayload, Cursor;
                /// `subscription`: its last redo.
                REDO = b'_', NoPayload, Redo;
                /// `subscription`: the space that holds its timers as values, and their number.
                TIMERS = b'[', NoPayload, Timers;
                /// `space key`: a value in a plugin's state, which the number `space` identifies.
                VALUE = b'Y', NoPayload, Value;
                /// `space expires key`: the expiry index of those values.
                VALUE_EXPIRES = b'Z', NoPayload, ValueExpiry;
            }
        }
    };
}

pub(crate) use row_kinds;

/// Declares the tag constants and [`TopicRow`], and checks the table at compile time.
macro_rules! declare {
    (
        local { $($(#[$l_doc:meta])* $local:ident = $l_tag:literal, $_l:ident;)* }
        queue { $($(#[$q_doc:meta])* $queue:ident = $q_tag:literal, $_q:ident, $part:ident;)* }
        topic { $($(#[$t_doc:meta])* $topic:ident = $t_tag:literal, $_t:ident, $row:ident;)* }
    ) => {
        $($(#[$l_doc])* pub(crate) const $local: u8 = $l_tag;)*
        $($(#[$q_doc])* pub(crate) const $queue: u8 = $q_tag;)*
        $($(#[$t_doc])* pub(crate) const $topic: u8 = $t_tag;)*

        // Fails to compile if a `queue` row names a variant that `MoveChunk` does not have.
        $(const _: fn(&MoveChunk) -> bool = |part| matches!(part, MoveChunk::$part { .. });)*

        const _: () = check_tags(&[
            &[$($local,)* $($queue,)* $($topic,)*],
            &for_each_named!(C => C::TAG),
        ]);

        /// The kinds of rows that move with a topic.
        #[derive(Clone, Copy)]
        pub(crate) enum TopicRow {
            $($row,)*
        }

        impl TopicRow {
            pub(crate) const ALL: &[Self] = &[$(Self::$row,)*];

            pub(crate) fn of(key: &[u8]) -> Option<Self> {
                match *key.first()? {
                    $($topic => Some(Self::$row),)*
                    _ => None,
                }
            }
        }
    };
}

row_kinds!(declare);

/// The start of the machine's key range. Lower keys belong to the store.
pub(crate) const FIRST: &[u8] = b"A";
/// The exclusive end of the machine's key range.
pub(crate) const END: &[u8] = b"\xff";

/// Stops the build if a tag is used twice, or is out of range.
const fn check_tags(mut lists: &[&[u8]]) {
    let mut is_used = [false; 256];
    while let [list, later @ ..] = lists {
        let mut tags = *list;
        while let [tag, rest @ ..] = tags {
            assert!(
                FIRST[0] <= *tag && *tag < END[0],
                "a row tag is out of range"
            );
            assert!(!is_used[*tag as usize], "two kinds of rows have one tag");
            is_used[*tag as usize] = true;
            tags = rest;
        }
        lists = later;
    }
}
