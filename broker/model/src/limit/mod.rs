//! Every limit of the broker, with its unit in its name and its source beside it.
//!
//! The relations between limits are asserted where they are declared.
//!
//! This folder uses no other.

mod link;
mod push;
mod queue;
mod work;

pub use link::*;
pub use millrace_event::limit::*;
pub use push::*;
pub use queue::*;
pub use work::*;

/// Longest name, in bytes (`docs/reference/api.md`, Conventions).
pub const NAME_BYTES_MAX: usize = 256;

/// Most labels of one thing: 50 tags, which is what SQS and SNS allow, and settings beside them.
pub const LABELS_MAX: usize = 80;

/// Longest key of a label, in bytes: 128 characters of a tag, and what doors put in front.
pub const LABEL_KEY_BYTES_MAX: usize = 256;

/// Most bytes of the keys and texts of all labels of one thing: one policy document of SQS has 30
/// KiB at most.
pub const LABELS_BYTES_MAX: usize = 64 * 1024;

/// Largest request body of a publish or send, in bytes (`docs/reference/api.md`, Events).
pub const REQUEST_BYTES_MAX: usize = 4 * 1024 * 1024;

/// Most events in one request (`docs/reference/api.md`, Events).
pub const REQUEST_EVENTS_MAX: usize = 1_000;

/// Longest `Idempotency-Key`, in bytes. Stripe and the IETF draft both stop at 255.
pub const IDEMPOTENCY_KEY_BYTES_MAX: usize = 255;

/// Most text of one refused event that is remembered under an `Idempotency-Key`, in bytes: pointer
/// and list of errors. A request of 1,000 such events still fits into a command.
pub const DECLINED_BYTES_MAX: usize = 4 * 1024;

/// Most messages of one receive, and most receipts of one ack, nack or extend (`docs/reference/api.md`,
/// Queues).
pub const RECEIVE_MESSAGES_MAX: u32 = 1_000;

/// Most bytes of stored events that one receive returns; the first message always fits.
pub const RECEIVE_BYTES_MAX: u64 = 8 * 1024 * 1024;

/// Most bytes of events that are returned together with their leases. Larger answers read their
/// events later, when there is memory for them.
pub const RECEIVE_ALONG_BYTES_MAX: u64 = 64 * 1024;

/// Most bytes of large answers that one node holds for clients that have not taken them yet.
pub const ANSWER_BYTES_IN_FLIGHT_MAX: usize = 128 * 1024 * 1024;

/// Most acked entries that one step of a rewind looks at.
pub const REWIND_EXAMINED_MAX: usize = 1_000;

/// Longest time before a producer is asked about a transaction, in seconds: a day.
pub const FIRST_QUERY_SECONDS_MAX: u32 = 86_400;

/// Most events of one transaction.
pub const TRANSACTION_EVENTS_MAX: usize = 100;

/// How long it is remembered how a transaction ended, in milliseconds: a day.
pub const TRANSACTION_MS: u64 = 86_400_000;

/// Highest rate limit, in events a second. No node is faster than this.
pub const EVENTS_PER_SECOND_MAX: u32 = 1_000_000;

/// Longest long poll, in seconds (`docs/reference/api.md`, Queues; SQS stops at 20, CMQ at 30).
pub const WAIT_SECONDS_MAX: u32 = 30;

/// Longest lease, in seconds: 12 hours, as SQS and CMQ have it.
pub const VISIBILITY_SECONDS_MAX: u32 = 43_200;

/// Shortest time after which an unused queue is deleted, in seconds: longer than two long polls.
pub const IDLE_SECONDS_MIN: u64 = 60;

/// Time in which the catalog must delete a queue that was closed for that, in milliseconds.
pub const CLOSED_DELETE_MS: u64 = 5_000;

/// Longest name of an attempt to receive, in bytes: that of SQS.
pub const ATTEMPT_BYTES_MAX: usize = 128;

/// Shortest retention of a queue, in seconds.
pub const RETENTION_SECONDS_MIN: u64 = 60;

/// Most bytes of events that a topic may keep, 1 PiB: more than a node has, and a whole number for
/// every reader of JSON.
pub const TOPIC_RETENTION_BYTES_MAX: u64 = 1 << 50;

/// Longest delay and retention, in seconds: a hundred years, so that sums of times never overflow.
pub const DURATION_SECONDS_MAX: u64 = 100 * 366 * 86_400;

/// Longest deduplication window of a queue, in seconds: a week.
pub const DEDUPLICATION_SECONDS_MAX: u64 = 7 * 86_400;

/// Most receives before a dead letter (`docs/reference/api.md`, Queues).
pub const DEAD_LETTER_RECEIVES_MAX: u32 = 1_000;

/// Most names in `dead_letter_sources` of a queue: the limit of SQS.
pub const DEAD_LETTER_SOURCES_MAX: usize = 10;

/// Most leased entries of one queue. SQS refuses at 120,000; leases are held in memory.
pub const QUEUE_LEASED_MAX: u64 = 120_000;

/// Most topics, queues and plugin versions of one broker, each; the catalog is held in memory.
pub const CATALOG_ITEMS_MAX: usize = 1_000_000;

/// Most schedules of one broker: one node publishes the events of all.
pub const SCHEDULES_MAX: usize = 10_000;

/// Most queues, or topics, of an account whose figures are told together.
pub const ACCOUNT_SUMS_MAX: usize = 1_000;

/// Most accounts of one broker.
pub const ACCOUNTS_MAX: usize = 10_000;

/// Longest name of an account for people, in bytes.
pub const DISPLAY_NAME_BYTES_MAX: usize = 256;

/// Largest limit of requests a second, of requests in flight, and of connections.
pub const REQUEST_LIMIT_MAX: u32 = 1_000_000;

/// Largest limit of bytes a second. Rates are kept in whole nanoseconds a byte, which are too
/// coarse for more.
pub const BYTES_PER_SECOND_MAX: u32 = 100_000_000;

/// Most users of one broker, most teams and most policies; each request looks into them.
pub const USERS_MAX: usize = 100_000;

/// Most policies that one user may have, or one team. Each request of the user reads all of them.
pub const USER_POLICIES_MAX: usize = 20;

/// Most teams that one user may belong to.
pub const USER_TEAMS_MAX: usize = 10;

/// Most keys of one user. Two are enough to replace one; a program may have one for each place.
pub const USER_KEYS_MAX: usize = 10;

/// Most records of changes that the broker keeps: the oldest go first.
pub const TRAIL_RECORDS_MAX: u64 = 100_000;

/// Largest policy of a queue or topic, in bytes of JSON, with the document of AWS that it was made
/// of. Those of all queues and topics are in the memory of each node.
pub const RESOURCE_POLICY_BYTES_MAX: usize = 64 * 1024;

/// Most statements of a policy, and most actions and resources of a statement.
pub const POLICY_ITEMS_MAX: usize = 64;

/// Most streams of messages that one node keeps open.
pub const STREAMS_MAX: usize = 10_000;

/// Divides the limits of alarms, notifiers and silences for accounts other than the default one.
pub const ACCOUNT_PART: usize = 10;

/// Most alarms of the default account.
pub const ALARMS_MAX: usize = 1_000;

/// Longest note of an alarm, and longest reason of a silence, in bytes.
pub const ALARM_NOTE_BYTES_MAX: u64 = 4_096;

/// Most notifiers that one alarm tells.
pub const ALARM_NOTIFIERS_MAX: u64 = 10;

/// Most objects for which one alarm fires; others wait until it has ended for some of
/// these.
pub const ALARM_OBJECTS_MAX: usize = 1_000;

/// Most objects on whose past an alarm is tried.
pub const ALARM_CHECK_OBJECTS_MAX: usize = 10_000;

/// Most objects that one notification names: others are counted.
pub const ALARM_OBJECTS_TOLD: usize = 100;

/// Most queues that have a diagnosis in one notification.
pub const ALARM_DIAGNOSES_MAX: usize = 10;

/// Most queues, topics, subscriptions and plugins that all alarms look at together: each alarm
/// counts with all things of the kind that it watches. Past the limit, some alarms look at fewer
/// objects, first the alarms that nobody has changed.
pub const ALARM_LOOKS_MAX: usize = 1_000_000;

/// Most records in the log of alarms, which is in memory. The oldest go first, but those that a
/// notifier still waits for, and in turn those of the account that has most.
pub const ALARM_RECORDS_MAX: usize = 2_000;

/// How long a notification that fails is tried again, in milliseconds: a day.
pub const ALARM_TOLD_MS_MAX: u64 = 86_400_000;

/// Most subscriptions, plugin versions and queues in use, each, in the report of one node.
pub const REPORT_COUNTS_MAX: usize = 10_000;

/// Most notifiers of the default account.
pub const NOTIFIERS_MAX: usize = 100;

/// Most addresses that one notifier writes to.
pub const NOTIFIER_ADDRESSES_MAX: usize = 10;

/// Most silences of the default account.
pub const SILENCES_MAX: usize = 1_000;

/// Most streams of figures that one node keeps open (`GET /v1/live`), with those that tell of
/// deployments and backtests.
pub const LIVE_STREAMS_MAX: usize = 64;

/// Most objects whose present figures one request may want.
pub const LIVE_OBJECTS_MAX: usize = 200;

/// Most objects whose past one request may want.
pub const HISTORY_OBJECTS_MAX: usize = 20;

/// Most points in time of one answer about the past.
pub const HISTORY_POINTS_MAX: u64 = 1_000;

/// Most objects of one answer of `/metrics/objects`.
pub const METRICS_OBJECTS_MAX: u64 = 10_000;

/// Most subscriptions of one topic.
pub const TOPIC_SUBSCRIPTIONS_MAX: usize = 10_000;

/// Most subscriptions of a topic that run over the events which it keeps: each of them reads all.
pub const TOPIC_CURSORS_MAX: usize = 32;

/// Longest chain of topics that an event may follow (`docs/reference/limits.md`).
pub const TOPIC_HOPS_MAX: usize = 8;

/// Most deliveries of one event over all its subscriptions and hops. Each park counts, and so does
/// each time that it goes on to another topic.
pub const EVENT_DELIVERIES_MAX: usize = 20_000;

/// Most decisions about one event over all its hops: each subscription of each topic that it comes
/// to makes one, as often as it comes there.
pub const EVENT_DECISIONS_MAX: usize = 20 * TOPIC_SUBSCRIPTIONS_MAX;

/// Most bytes of the forms that plugins make of one event, as stored.
pub const EVENT_FORMS_BYTES_MAX: usize = 8 * 1024 * 1024;

/// Most bytes that the plans of one request hold in memory: deliveries, parks, changed forms and
/// what `explain` tells. With the published events it stays below the largest entry of the log.
pub const REQUEST_PLANS_BYTES_MAX: usize = 24 * 1024 * 1024;

/// Memory that a new entry or parked event takes until it is written, beside its bytes, in bytes.
/// Each delivery and park counts for so much in a plan, so that one command never makes more rows
/// at once than there is memory for.
pub const ROW_BYTES: usize = 96;

/// Longest code of a parked event, in bytes.
pub const PARK_CODE_BYTES_MAX: usize = 64;

/// Longest sentence of a parked event, in bytes: room for what a plugin says.
pub const PARK_DETAIL_BYTES_MAX: usize = 1_024;

/// Most destinations that one subscription declares.
pub const DESTINATIONS_MAX: usize = 256;

/// Most stages of a pipeline.
pub const PIPELINE_STAGES_MAX: usize = 8;

/// Most outputs of one event that a stage of a pipeline passes to the next one.
pub const PIPELINE_OUTPUTS_MAX: usize = 1_000;

/// Largest configuration document of one plugin binding, in bytes.
pub const PLUGIN_CONFIG_BYTES_MAX: usize = 256 * 1024;

/// Largest JSON document of a configuration request (topic, queue, subscription), in bytes.
pub const CONFIG_BYTES_MAX: usize = 512 * 1024;

/// Largest plugin component, in bytes. Components from JavaScript begin at 12 MB, from Python at 18
/// MB, and grow with the libraries that they use.
pub const COMPONENT_BYTES_MAX: usize = 64 * 1024 * 1024;

/// Bytes of a component that one entry of the log has at most. A larger component comes in several
/// entries, so that others get their turn between them.
pub const COMPONENT_PART_BYTES: usize = 4 * 1024 * 1024;

/// Most components that are partly uploaded. When one more upload begins, the one that has waited
/// longest for its next part is dropped, since clients do not report abandoned uploads.
pub const COMPONENTS_ARRIVING_MAX: usize = 4;

/// Memory of one instance of a plugin, over all its linear memories, in bytes.
pub const PLUGIN_MEMORY_BYTES_MAX: usize = 64 * 1024 * 1024;

/// How long one call of a plugin may run, in milliseconds.
pub const PLUGIN_CALL_MS_MAX: u64 = 100;

/// WebAssembly instructions of one call of a plugin.
pub const PLUGIN_CALL_FUEL_MAX: u64 = 1_000_000_000;

/// A call gets its time and instructions once for each started unit of data in its largest event.
pub const PLUGIN_CALL_UNIT_BYTES: usize = 16 * 1024;

/// How many times a call gets its time and instructions, if its largest event has `bytes` of data.
#[must_use]
pub fn plugin_call_units(bytes: usize) -> u32 {
    let units = bytes
        .clamp(1, EVENT_BYTES_MAX)
        .div_ceil(PLUGIN_CALL_UNIT_BYTES);
    u32::try_from(units).unwrap_or(u32::MAX)
}

/// Size of a trial run: the largest event with its expected output, and a configuration.
pub const TRIAL_BYTES_MAX: usize = 3 * EVENT_BYTES_MAX;

/// Bytes that one call of a plugin may return.
pub const PLUGIN_OUTPUT_BYTES_MAX: usize = 8 * 1024 * 1024;

/// Longest key in the state of a subscription, in bytes.
pub const STATE_KEY_BYTES_MAX: usize = 256;

/// Largest value in the state of a subscription, in bytes.
pub const STATE_VALUE_BYTES_MAX: usize = 64 * 1024;

/// Most keys in the state of a subscription.
pub const STATE_KEYS_MAX: u64 = 1_000_000;

/// Most bytes of keys and values in the state of a subscription.
pub const STATE_BYTES_MAX: u64 = 1024 * 1024 * 1024;

/// Most keys whose values a plugin gets at once.
pub const STATE_GET_KEYS_MAX: usize = 100;

/// Bytes of keys and values that a plugin gets at once when it migrates a state. A larger value
/// comes alone.
pub const STATE_MIGRATED_BYTES_MAX: usize = 256 * 1024;

/// How long a plugin may take to migrate a state, in milliseconds: an hour.
pub const MIGRATION_MS_MAX: u64 = 3_600_000;

/// Most keys that one event changes in the state of a subscription.
pub const STATE_EVENT_KEYS_MAX: usize = 1_000;

/// Most bytes of keys and values that one event changes in the state of a subscription.
pub const STATE_EVENT_BYTES_MAX: usize = 1024 * 1024;

/// Size of one row of a stored component, in bytes: rows stay far below a memtable.
pub const COMPONENT_CHUNK_BYTES: usize = 256 * 1024;

/// Most commands in one batch, which is one entry of the log.
pub const BATCH_COMMANDS_MAX: usize = 512;

/// Largest command as it is encoded, with its payloads, in bytes: a publish with all that plugins
/// make of its events, and twice as much as the request for what describes them. A larger one is
/// refused before it is proposed.
pub const COMMAND_BYTES_MAX: usize = REQUEST_PLANS_BYTES_MAX + 3 * REQUEST_BYTES_MAX;

/// Bytes after which a batch is closed. One larger command travels alone.
pub const BATCH_BYTES_MAX: usize = 512 * 1024;

/// Most commands of one group that wait for a batch; past it a request gets 429.
pub const PROPOSALS_WAITING_MAX: usize = 8_192;

/// Most bytes of commands of one group that wait for a batch; past it a request gets 429.
pub const PROPOSALS_WAITING_BYTES_MAX: usize = 64 * 1024 * 1024;

/// Most entries that one tick moves, so that due work never holds up the log.
pub const TICK_WORK_MAX: usize = 1_024;

/// Most entries that one arrival drops from a `drop_oldest` queue. Ticks drop the rest.
pub const OVERFLOW_DROPS_MAX: usize = 64;

/// Most items of one page of a list.
pub const PAGE_ITEMS_MAX: u32 = 1_000;

/// Items of a page when the request names no limit.
pub const PAGE_ITEMS_DEFAULT: u32 = 100;

/// Most long polls waiting at one node.
pub const WAITERS_MAX: usize = 100_000;

/// Most events that one redrive moves.
pub const REDRIVE_MESSAGES_MAX: u32 = 1_000;

/// Most messages a second of a redrive that goes on by itself: ten steps of as many as one moves.
pub const REDRIVES_PER_SECOND_MAX: u32 = 10 * REDRIVE_MESSAGES_MAX;

/// Redrives of a queue that are remembered: as many as SQS lists.
pub const REDRIVES_KEPT_MAX: usize = 10;

/// Most entries that one redrive command examines.
pub const REDRIVE_EXAMINED_MAX: u64 = 16 * 1_024;

/// Most parked events of one subscription; past it a publish that would park is refused with 429.
pub const PARKED_EVENTS_MAX: u64 = 1_000_000;

/// How often a publish is planned again after its plan went stale, or since the data group has not
/// adopted yet what the plan follows.
pub const PLAN_ATTEMPTS_MAX: usize = 16;

/// Most decisions about one event that its topic keeps, and most deliveries that they made: the
/// first ones.
pub const DECISIONS_KEPT_MAX: usize = 1_000;

/// Longest reason of a decision that a topic keeps.
pub const DECISION_REASON_BYTES_MAX: usize = 256;

/// Most entries of [`crate::QueueConfig::retry_seconds`].
pub const RETRIES_MAX: usize = 32;

/// Longest reason of a consumer that rejects messages, in bytes.
pub const REJECT_REASON_BYTES_MAX: usize = 256;

/// Fewest instructions a second that a subscription may grant its plugin.
pub const FUEL_PER_SECOND_MIN: u64 = PLUGIN_CALL_FUEL_MAX / 1_000;

/// Backtests that run on one node at one time. They share a quarter of one core.
pub const BACKTESTS_RUNNING_MAX: usize = 4;

/// Backtests that have ended and that a node remembers.
pub const BACKTESTS_KEPT_MAX: usize = 16;

/// How many changes of its plugin a subscription remembers.
pub const DEPLOYMENTS_KEPT_MAX: usize = 100;

/// The longest reason of a deployment, in bytes.
pub const DEPLOYMENT_REASON_BYTES_MAX: usize = 1_024;

/// How many former configurations of subscriptions the catalog remembers, so that decisions made by
/// them can be explained.
pub const FORMER_SUBSCRIPTIONS_MAX: u64 = 1_000;

/// Most data groups of one cluster. Each has its own batches and elections, so a node should lead
/// no more than one per two cores.
pub const DATA_GROUPS_MAX: u32 = 32;

/// The highest number of a data group. The numbers of dissolved groups are not used again.
pub const GROUP_ID_MAX: u32 = 255;

/// The highest limit for the copy of a replica, in MiB a second.
pub const COPY_MIB_PER_SECOND_MAX: u32 = 100_000;

/// Steps of the placement controller that the catalog keeps.
pub const PLACEMENT_HISTORY_MAX: usize = 100;

/// The allowed times after which a silent node counts as dead, in seconds: up to a week.
pub const DEAD_AFTER_SECONDS: std::ops::RangeInclusive<u32> = 10..=604_800;

/// Longest name of a zone, in bytes.
pub const ZONE_BYTES_MAX: usize = 63;

/// Deliveries that may wait to be carried to one other group. Beyond it a publish is refused with
/// status 429. An event is taken in whole, so one event of many deliveries may go past the limit.
pub const OUTBOX_ROWS_MAX: u64 = 1_000_000;

/// Bytes of stored events that may wait to be carried to one other group, counted once a delivery.
pub const OUTBOX_BYTES_MAX: u64 = 1024 * 1024 * 1024;

/// Most deliveries that are carried to another group at once.
pub const CARRY_ROWS_MAX: usize = 1_024;

/// Bytes of stored events after which a transfer to another group is closed; one larger event
/// travels alone.
pub const CARRY_BYTES_MAX: usize = BATCH_BYTES_MAX;

/// Bytes of catalog changes after which an `Adopt` command is closed, at the end of a revision. A
/// group without a leader may have missed a hundred thousand changes.
pub const NEWS_BYTES_MAX: usize = 4 * 1024 * 1024;

/// Most queues that move at once because dead letters tie them together.
pub const MOVE_QUEUES_MAX: usize = 64;

/// Most topics and queues that one request moves because transactions or limits tie them together.
pub const MOVE_TIED_MAX: usize = 1_024;

/// The instructions and the running time of one event, over all stages of a pipeline. A large event
/// gets at least those of two calls.
pub const PIPELINE_FUEL_MAX: u64 = 8 * PLUGIN_CALL_FUEL_MAX;
/// See [`PIPELINE_FUEL_MAX`].
pub const PIPELINE_MS_MAX: u64 = 20 * PLUGIN_CALL_MS_MAX;

const _: () = assert!(IDLE_SECONDS_MIN >= 2 * WAIT_SECONDS_MAX as u64);
const _: () = assert!(EVENT_BYTES_MAX <= REQUEST_BYTES_MAX);
const _: () = assert!(STORED_EVENT_BYTES_MAX as u64 <= RECEIVE_BYTES_MAX);
const _: () = assert!(RECEIVE_ALONG_BYTES_MAX < RECEIVE_BYTES_MAX);
const _: () = assert!(RECEIVE_BYTES_MAX < ANSWER_BYTES_IN_FLIGHT_MAX as u64);
const _: () = assert!(COMPONENT_BYTES_MAX < ANSWER_BYTES_IN_FLIGHT_MAX);
const _: () = assert!(COMPONENT_CHUNK_BYTES <= COMPONENT_PART_BYTES);
const _: () = assert!(COMPONENT_PART_BYTES <= REQUEST_BYTES_MAX);
const _: () = assert!(PAGE_ITEMS_DEFAULT <= PAGE_ITEMS_MAX);
const _: () = assert!(STORED_EVENT_BYTES_MAX <= EVENT_FORMS_BYTES_MAX);
const _: () = assert!(EVENT_FORMS_BYTES_MAX < REQUEST_PLANS_BYTES_MAX);
const _: () = assert!(TOPIC_SUBSCRIPTIONS_MAX <= EVENT_DELIVERIES_MAX);
const _: () = assert!(BATCH_BYTES_MAX < PROPOSALS_WAITING_BYTES_MAX);
const _: () = assert!(REDRIVE_MESSAGES_MAX as u64 <= REDRIVE_EXAMINED_MAX);
const _: () = assert!(RECEIVE_MESSAGES_MAX as u64 <= QUEUE_LEASED_MAX);
const _: () = assert!(COMMAND_BYTES_MAX < u32::MAX as usize);
const _: () = assert!(BATCH_BYTES_MAX < COMMAND_BYTES_MAX);
const _: () = assert!(REQUEST_EVENTS_MAX * DECLINED_BYTES_MAX <= COMMAND_BYTES_MAX / 8);
const _: () = assert!(REQUEST_PLANS_BYTES_MAX + REQUEST_BYTES_MAX < COMMAND_BYTES_MAX);
