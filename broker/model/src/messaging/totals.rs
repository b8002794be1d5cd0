//! What has happened to a queue and a topic since they were created.
//!
//! The totals are in rows of the machine, so every replica has the same, and they survive restarts
//! and moves. They never fall.

/// Declares a struct of numbers that can be had as a list.
macro_rules! numbers {
    ($(#[$about:meta])* $name:ident { $($(#[$doc:meta])* $field:ident,)* }) => {
        $(#[$about])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
        pub struct $name {
            $($(#[$doc])* pub $field: u64,)*
        }

        impl $name {
            /// How many numbers it has.
            pub const COUNT: usize = [$(stringify!($field)),*].len();

            /// The numbers in the order of the fields.
            #[must_use]
            pub const fn values(&self) -> [u64; Self::COUNT] {
                [$(self.$field),*]
            }

            /// By how much each number is larger than it was.
            #[must_use]
            pub fn since(&self, before: &Self) -> Self {
                let (now, before) = (self.values(), before.values());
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

/// The numbers of two lists together, one by one. A sum stops at the largest number, since a panic
/// would end the task that gathers all figures.
pub(crate) fn sums<const COUNT: usize>(own: [u64; COUNT], other: [u64; COUNT]) -> [u64; COUNT] {
    std::array::from_fn(|at| own[at].saturating_add(other[at]))
}

/// How an entry came into its queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Entrance {
    /// Somebody sent it to the queue, alone or with others in one request.
    Sent {
        /// Whether with others.
        is_batch: bool,
    },
    /// A subscription delivered it, or it came from a queue of another group.
    Delivered,
    /// It came back from a dead-letter queue.
    Redriven,
    /// It had been acked and came back.
    Rewound,
    /// It died in another queue.
    DeadLetter,
}

/// How an entry left its queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exit {
    /// A consumer acked it, or rejected it where there is no dead-letter queue.
    Acked,
    /// It was too old.
    Expired,
    /// It became a dead letter.
    DeadLettered,
    /// It was deleted alone, or its transaction ended.
    Deleted,
    /// It was the oldest, and made room for another one.
    Dropped,
    /// It was redriven into another queue.
    Redriven,
}

numbers! {
    /// The totals of a queue.
    ///
    /// Invariant: [`QueueTotals::entered`] less [`QueueTotals::left`] is how many entries the queue
    /// has.
    QueueTotals {
        /// Entries that were sent to the queue.
        sent,
        /// Entries that subscriptions delivered.
        delivered,
        /// Entries that came back from dead-letter queues.
        redriven,
        /// Acked entries that came back.
        rewound,
        /// Dead letters of other queues.
        dead_letters,
        /// Bytes of all entries that came.
        in_bytes,
        /// Those of them that were sent with others.
        batch_in_bytes,
        /// Requests that sent something.
        sends,
        /// Those of them that sent several events.
        batch_sends,
        /// Leases given.
        received,
        /// Those of them that were not the first of their entry.
        redelivered,
        /// Bytes of the leased entries.
        received_bytes,
        /// Requests that acked something.
        acks,
        /// Those of them that named several receipts.
        batch_acks,
        /// Entries that left by [`Exit::Acked`].
        acked,
        /// Entries that left by [`Exit::Expired`].
        expired,
        /// Entries that were deleted all at once.
        purged,
        /// Entries that left by [`Exit::DeadLettered`].
        dead_lettered,
        /// Entries that left by [`Exit::Deleted`].
        deleted,
        /// Entries that left by [`Exit::Dropped`].
        dropped,
        /// Entries that left by [`Exit::Redriven`].
        moved_on,
    }
}

impl QueueTotals {
    /// Counts an entry that comes.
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

    /// Counts an entry that goes.
    pub fn leave(&mut self, how: Exit) {
        let count = match how {
            Exit::Acked => &mut self.acked,
            Exit::Expired => &mut self.expired,
            Exit::DeadLettered => &mut self.dead_lettered,
            Exit::Deleted => &mut self.deleted,
            Exit::Dropped => &mut self.dropped,
            Exit::Redriven => &mut self.moved_on,
        };
        *count += 1;
    }

    /// Counts a request that sent something.
    pub fn send(&mut self, is_batch: bool) {
        self.sends += 1;
        self.batch_sends += u64::from(is_batch);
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
        self.batch_acks += u64::from(is_batch);
    }

    /// All entries that ever came.
    #[must_use]
    pub const fn entered(&self) -> u64 {
        self.sent + self.delivered + self.redriven + self.rewound + self.dead_letters
    }

    /// All entries that ever went.
    #[must_use]
    pub const fn left(&self) -> u64 {
        let by_time = self.expired + self.dead_lettered + self.dropped;
        self.acked + self.purged + self.deleted + self.moved_on + by_time
    }
}

numbers! {
    /// The totals of a topic, but for the number of its events: that is the sequence of the last
    /// one.
    TopicTotals {
        /// Events that were published with others.
        batch_published,
        /// Requests that published something.
        publishes,
        /// Those of them that published several events.
        batch_publishes,
        /// Bytes of all events.
        bytes,
        /// Bytes of those that were published with others.
        batch_bytes,
    }
}

impl TopicTotals {
    /// Counts a request that published so many events with so many bytes.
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
