//! Cumulative counters of queues and topics.
//!
//! The totals are rows of the state machine, so they are the same on every replica, and survive
//! restarts and moves. They never decrease.

use crate::messaging::exit::Exit;

/// Declares a struct of numbers that converts to and from an array.
macro_rules! numbers {
    ($(#[$about:meta])* $name:ident { $($(#[$doc:meta])* $field:ident,)* }) => {
        $(#[$about])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
        pub struct $name {
            $($(#[$doc])* pub $field: u64,)*
        }

        impl $name {
            /// The number of fields.
            pub const COUNT: usize = [$(stringify!($field)),*].len();

            /// The numbers in the order of the fields.
            #[must_use]
            pub const fn values(&self) -> [u64; Self::COUNT] {
                [$(self.$field),*]
            }

            /// The increase of each field since `before`.
            #[must_use]
            pub fn since(&self, before: &Self) -> Self {
                let now = self.values();
                let before = before.values();
                let more: [u64; Self::COUNT] =
                    std::array::from_fn(|at| now[at].saturating_sub(before[at]));
                more.into()
            }
        }

        impl From<[u64; $name::COUNT]> for $name {
            fn from([$($field),*]: [u64; $name::COUNT]) -> Self {
                Self { $($field),* }
            }
        }
    };
}
pub(crate) use numbers;

/// Adds two arrays element by element. Saturates, since a panic would end the task that collects
/// all stats.
pub(crate) fn sums<const COUNT: usize>(own: [u64; COUNT], other: [u64; COUNT]) -> [u64; COUNT] {
    std::array::from_fn(|at| own[at].saturating_add(other[at]))
}

/// The way in which an entry entered its queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Entrance {
    /// It was sent directly to the queue.
    Sent {
        /// Whether it was part of a batch.
        is_batch: bool,
    },
    /// A subscription delivered it, or it came from a queue of another group.
    Delivered,
    /// It was redriven from a dead-letter queue.
    Redriven,
    /// It had been acked, and a rewind restored it.
    Rewound,
    /// It is a dead letter of another queue.
    DeadLetter,
}

numbers! {
    /// The totals of a queue.
    ///
    /// Invariant: the queue has [`QueueTotals::entered`] minus [`QueueTotals::left`] entries.
    QueueTotals {
        /// Entries that were sent to the queue.
        sent,
        /// Entries that subscriptions delivered.
        delivered,
        /// Entries redriven from dead-letter queues.
        redriven,
        /// Acked entries restored by a rewind.
        rewound,
        /// Dead letters of other queues.
        dead_letters,
        /// Bytes of all added entries.
        in_bytes,
        /// Bytes of the entries sent in batches.
        batch_in_bytes,
        /// Send requests that added an entry.
        sends,
        /// Such requests with several events.
        batch_sends,
        /// Leases granted.
        received,
        /// Leases that were redeliveries.
        redelivered,
        /// Bytes of the leased entries.
        received_bytes,
        /// Ack requests that settled an entry.
        acks,
        /// Such requests with several receipts.
        batch_acks,
        /// Entries that left by [`Exit::Acked`] or [`Exit::Rejected`].
        acked,
        /// Entries that left by [`Exit::Expired`].
        expired,
        /// Entries deleted by a purge.
        purged,
        /// Entries that left by [`Exit::DeadLettered`].
        dead_lettered,
        /// Entries that were removed individually, as by [`Exit::Deleted`].
        deleted,
        /// Entries that left by [`Exit::Dropped`].
        dropped,
        /// Entries that left by [`Exit::Redriven`].
        moved_on,
    }
}

impl QueueTotals {
    /// Counts an added entry.
    pub fn enter(&mut self, how: Entrance, bytes: u64) {
        self.in_bytes += bytes;
        let count = match how {
            Entrance::Sent { is_batch } => {
                self.batch_in_bytes += if is_batch { bytes } else { 0 };
                &mut self.sent
            }
            Entrance::Delivered => &mut self.delivered,
            Entrance::Redriven => &mut self.redriven,
            Entrance::Rewound => &mut self.rewound,
            Entrance::DeadLetter => &mut self.dead_letters,
        };
        *count += 1;
    }

    /// Counts a removed entry.
    pub fn leave(&mut self, how: Exit) {
        let count = match how {
            Exit::Acked | Exit::Rejected => &mut self.acked,
            Exit::Expired => &mut self.expired,
            Exit::DeadLettered(_) => &mut self.dead_lettered,
            Exit::Deleted | Exit::Retracted | Exit::Erased | Exit::AckedLate | Exit::Unrecorded => {
                &mut self.deleted
            }
            Exit::Dropped => &mut self.dropped,
            Exit::Redriven(_) => &mut self.moved_on,
        };
        *count += 1;
    }

    /// Counts a request that sent something.
    pub fn send(&mut self, is_batch: bool) {
        self.sends += 1;
        if is_batch {
            self.batch_sends += 1;
        }
    }

    /// Counts a lease.
    pub fn receive(&mut self, is_first: bool, bytes: u64) {
        self.received += 1;
        self.redelivered += u64::from(!is_first);
        self.received_bytes += bytes;
    }

    /// Counts a request that acked something.
    pub fn ack(&mut self, is_batch: bool) {
        self.acks += 1;
        if is_batch {
            self.batch_acks += 1;
        }
    }

    /// The number of entries ever added.
    #[must_use]
    pub const fn entered(&self) -> u64 {
        self.sent + self.delivered + self.redriven + self.rewound + self.dead_letters
    }

    /// The number of entries ever removed.
    #[must_use]
    pub const fn left(&self) -> u64 {
        let by_time = self.expired + self.dead_lettered + self.dropped;
        self.acked + self.purged + self.deleted + self.moved_on + by_time
    }
}

numbers! {
    /// The totals of a topic, except its event count, which is its last sequence.
    TopicTotals {
        /// Events published in batches.
        batch_published,
        /// Requests that published something.
        publishes,
        /// Such requests with several events.
        batch_publishes,
        /// Bytes of all events.
        bytes,
        /// Bytes of the events published in batches.
        batch_bytes,
    }
}

impl TopicTotals {
    /// Counts a publish request with its events and bytes.
    pub fn publish(&mut self, events: u64, bytes: u64, is_batch: bool) {
        self.publishes += 1;
        self.bytes += bytes;
        if is_batch {
            self.batch_published += events;
            self.batch_publishes += 1;
            self.batch_bytes += bytes;
        }
    }
}
