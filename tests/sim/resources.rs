//! The topic and the queues of a run. They are spread over the data groups, so that whatever leads
//! from one to another crosses groups when there are several.

use millrace_model::config::push::PushFormat;
use millrace_model::config::queue::DeadLetter;
use millrace_model::messaging::transaction::{OnSilence, Transactions};
use millrace_model::{GroupId, Push, QueueConfig, QueueKind};

use crate::client::name;
use crate::endpoint::ENDPOINT;

/// Its subscriptions lead to [`ONE`], [`TWO`] and [`THREE`].
pub(crate) const TOPIC: &str = "topic";

/// The subscription that leads to [`TWO`]; some events are parked at it first.
pub(crate) const SUBSCRIPTION: &str = "second";

pub(crate) const ONE: &str = "one";
pub(crate) const TWO: &str = "two";

/// Takes sends and events of the topic, so many entries at most, keeps the order of events with one
/// key, and is configured anew again and again.
pub(crate) const THREE: &str = "three";
const THREE_ENTRIES_MAX: u64 = 150;

/// Takes sends. What is received [`RECEIVES_MAX`] times without an ack goes to [`DEAD`].
pub(crate) const FOUR: &str = "four";
pub(crate) const RECEIVES_MAX: u32 = 3;

/// Dead letters, until they are consumed, or redriven to [`AGAIN`].
pub(crate) const DEAD: &str = "dead";

/// Would drop its oldest entries, but only redrives reach it.
pub(crate) const AGAIN: &str = "again";
pub(crate) const AGAIN_ENTRIES_MAX: u64 = 2;

/// Transactions until their end.
pub(crate) const PENDING: &str = "pending";

/// Takes the events of the schedules.
pub(crate) const TIMES: &str = "times";

/// A topic that two subscriptions run over: they lead to [`COUNTED`], which has little room.
pub(crate) const PAST: &str = "past";
pub(crate) const COUNTED: &str = "counted";
const COUNTED_ENTRIES_MAX: u64 = 40;

/// Takes what the plugin of another subscription makes of the events of [`PAST`].
pub(crate) const CORRECTED: &str = "corrected";

/// Takes sends, and posts them to the endpoint, those with one key in their order. What is posted
/// [`RECEIVES_MAX`] times in vain goes to [`REFUSED`].
pub(crate) const HOOK: &str = "hook";
pub(crate) const REFUSED: &str = "refused";

/// A fair queue with limits on its leases. It has its own workers, and is made once the cluster's
/// format has flow control.
pub(crate) const JOBS: &str = "jobs";
pub(crate) const JOBS_BYTES_MAX: u64 = 32 << 10;

/// All queues that consumers receive from, in the order in which they can be made.
pub(crate) const QUEUES: [&str; 10] = [
    ONE, TWO, THREE, DEAD, FOUR, AGAIN, TIMES, REFUSED, COUNTED, CORRECTED,
];

/// The others, which can be made after those.
pub(crate) const OTHERS: [&str; 2] = [PENDING, HOOK];

/// Queues with the ones that take their dead letters.
pub(crate) const DEATHS: [(&str, &str); 2] = [(FOUR, DEAD), (HOOK, REFUSED)];

/// What queues give up, and to which.
pub(crate) const MOVES: [(&str, &str); 3] = [(FOUR, DEAD), (DEAD, AGAIN), (HOOK, REFUSED)];

/// The data group of a queue, of `groups`.
pub(crate) fn group(queue: &str, groups: u32) -> GroupId {
    let place = match queue {
        ONE | AGAIN => 0,
        TWO | HOOK | REFUSED => 1,
        FOUR | DEAD => 2,
        _ => 3,
    };
    GroupId(GroupId::DATA.0 + place % groups)
}

/// The configuration of a queue, whose leases last so many seconds.
pub(crate) fn config(queue: &str, visibility_seconds: u32) -> QueueConfig {
    let dead = DEATHS.into_iter().find(|(from, _)| *from == queue);
    QueueConfig {
        visibility_seconds,
        kind: if [THREE, HOOK, REFUSED].contains(&queue) {
            QueueKind::Fifo
        } else {
            QueueKind::Standard
        },
        max_entries: match queue {
            THREE => Some(THREE_ENTRIES_MAX),
            COUNTED => Some(COUNTED_ENTRIES_MAX),
            _ => None,
        },
        dead_letter: dead.map(|(_, dead)| DeadLetter {
            queue: name(dead),
            max_receives: RECEIVES_MAX,
            expired: false,
        }),
        transactions: (queue == PENDING).then_some(Transactions {
            first_query_seconds: 2,
            max_queries: 2,
            on_silence: OnSilence::RollBack,
        }),
        push: (queue == HOOK).then(|| Box::new(push())),
        retry_seconds: if queue == HOOK { vec![1] } else { vec![] },
        ..QueueConfig::default()
    }
}

/// The endpoint gets events as they were sent.
fn push() -> Push {
    Push {
        format: PushFormat::Structured,
        timeout_seconds: 1,
        ..Push::new(format!("http://{ENDPOINT}/"))
    }
}
