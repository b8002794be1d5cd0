//! The topics and queues of a run. They are spread over the data groups, so that deliveries between
//! them cross groups when there are several.

use millrace_model::config::push::PushFormat;
use millrace_model::config::queue::DeadLetter;
use millrace_model::messaging::transaction::{OnSilence, Transactions};
use millrace_model::{GroupId, Push, QueueConfig, QueueKind};

use crate::client::name;
use crate::endpoint::ENDPOINT;

/// Its subscriptions deliver to [`ONE`], [`TWO`] and [`THREE`].
pub(crate) const TOPIC: &str = "topic";

/// The subscription that delivers to [`TWO`]. It parks some events first.
pub(crate) const SUBSCRIPTION: &str = "second";

pub(crate) const ONE: &str = "one";
pub(crate) const TWO: &str = "two";

/// A bounded FIFO queue for both sent and published events. It is reconfigured repeatedly.
pub(crate) const THREE: &str = "three";
const THREE_ENTRIES_MAX: u64 = 150;

/// A queue for sent events. After [`RECEIVES_MAX`] receives without an ack, they go to [`DEAD`].
pub(crate) const FOUR: &str = "four";
pub(crate) const RECEIVES_MAX: u32 = 3;

/// Dead letters, until they are consumed, or redriven to [`AGAIN`].
pub(crate) const DEAD: &str = "dead";

/// Would drop its oldest entries, but only redrives reach it.
pub(crate) const AGAIN: &str = "again";
pub(crate) const AGAIN_ENTRIES_MAX: u64 = 2;

/// Holds transactions until they are committed or rolled back.
pub(crate) const PENDING: &str = "pending";

/// Receives the events of the schedules.
pub(crate) const TIMES: &str = "times";

/// A topic with two asynchronous subscriptions. They deliver to [`COUNTED`], a small queue.
pub(crate) const PAST: &str = "past";
pub(crate) const COUNTED: &str = "counted";
const COUNTED_ENTRIES_MAX: u64 = 40;

/// Receives the outputs of a third subscription of [`PAST`], which redos correct.
pub(crate) const CORRECTED: &str = "corrected";

/// A FIFO queue that pushes sent events to the endpoint. After [`RECEIVES_MAX`] failed attempts,
/// they go to [`REFUSED`].
pub(crate) const HOOK: &str = "hook";
pub(crate) const REFUSED: &str = "refused";

/// A fair queue with limits on its leases. It has its own workers, and is created once the
/// cluster's format has flow control.
pub(crate) const JOBS: &str = "jobs";
pub(crate) const JOBS_BYTES_MAX: u64 = 32 << 10;

/// All queues that consumers receive from, in an order in which they can be created.
pub(crate) const QUEUES: [&str; 10] = [
    ONE, TWO, THREE, DEAD, FOUR, AGAIN, TIMES, REFUSED, COUNTED, CORRECTED,
];

/// The remaining queues, which are created afterwards.
pub(crate) const OTHERS: [&str; 2] = [PENDING, HOOK];

/// Pairs of a queue and its dead-letter queue.
pub(crate) const DEATHS: [(&str, &str); 2] = [(FOUR, DEAD), (HOOK, REFUSED)];

/// Pairs of queues between which messages move, as dead letters or in a redrive.
pub(crate) const MOVES: [(&str, &str); 3] = [(FOUR, DEAD), (DEAD, AGAIN), (HOOK, REFUSED)];

/// The initial data group of a queue, in a cluster with `groups` data groups.
pub(crate) fn group(queue: &str, groups: u32) -> GroupId {
    let place = match queue {
        ONE | AGAIN => 0,
        TWO | HOOK | REFUSED => 1,
        FOUR | DEAD => 2,
        _ => 3,
    };
    GroupId(GroupId::DATA.0 + place % groups)
}

/// The configuration of a queue, with the given visibility timeout.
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
