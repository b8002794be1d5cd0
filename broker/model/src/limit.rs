//! Every limit of the broker, with its unit in its name and its source in its doc comment.
//!
//! Compile-time assertions check the relations between limits. This folder uses no other.

mod link;
mod lookup;
mod push;
mod queue;
mod version;
mod work;

pub use link::*;
pub use lookup::*;
pub use millrace_event::limit::*;
pub use push::*;
pub use queue::*;
pub use version::*;
pub use work::*;

/// Longest name, in bytes (`docs/reference/api.md`, Conventions).
pub const NAME_BYTES_MAX: usize = 256;

/// Most labels of one resource: the 50 tags that SQS and SNS allow, plus their settings.
pub const LABELS_MAX: usize = 80;

/// Longest key of a label, in bytes: a tag's 128 characters, plus a protocol adapter's prefix.
pub const LABEL_KEY_BYTES_MAX: usize = 256;

/// Most bytes of all label keys and values of one resource. An SQS policy has at most 30 KiB.
pub const LABELS_BYTES_MAX: usize = 64 * 1024;

/// Largest request body of a publish or send, in bytes (`docs/reference/api.md`, Events).
pub const REQUEST_BYTES_MAX: usize = 4 * 1024 * 1024;

/// Most events in one request (`docs/reference/api.md`, Events).
pub const REQUEST_EVENTS_MAX: usize = 1_000;

/// Largest split body after decompression, in bytes. It is stored in parts of the size of a request.
pub const SPLIT_BYTES_MAX: usize = 32 * 1024 * 1024;

/// Most records of a small split body: more than 2 MiB of lines as short as `{"n":1}`.
pub const SPLIT_RECORDS_MAX: usize = 300_000;

/// A large split body may have one record for each so many of its bytes.
pub const SPLIT_BYTES_PER_RECORD_MIN: usize = 32;

/// Most bytes of attributes that the headers of a split add to all its events together.
pub const SPLIT_ATTRIBUTE_BYTES_MAX: usize = 64 * 1024 * 1024;

/// Longest `Idempotency-Key`, in bytes. Stripe and the IETF draft both stop at 255.
pub const IDEMPOTENCY_KEY_BYTES_MAX: usize = 255;

/// Most bytes of the pointer and errors of one rejected event that are stored under an
/// `Idempotency-Key`. A request of 1,000 such events still fits into a command.
pub const DECLINED_BYTES_MAX: usize = 4 * 1024;

/// Most messages of one receive, and most receipts of one ack, nack or extend
/// (`docs/reference/api.md`, Queues).
pub const RECEIVE_MESSAGES_MAX: u32 = 1_000;

/// Most bytes of stored events that one receive returns; the first message always fits.
pub const RECEIVE_BYTES_MAX: u64 = 8 * 1024 * 1024;

/// Most bytes of events that are returned together with their leases. Larger responses read their
/// events later, when there is memory for them.
pub const RECEIVE_ALONG_BYTES_MAX: u64 = 64 * 1024;

/// Most bytes of large responses that one node holds for clients that have not read them yet.
pub const ANSWER_BYTES_IN_FLIGHT_MAX: usize = 128 * 1024 * 1024;

/// Most acked entries that one step of a rewind examines.
pub const REWIND_EXAMINED_MAX: usize = 1_000;

/// Most delayed entries that one command examines to send waiting retries now.
pub const RETRY_NOW_EXAMINED_MAX: usize = 1_000;

/// Longest time before a producer is asked about a transaction, in seconds: a day.
pub const FIRST_QUERY_SECONDS_MAX: u32 = 86_400;

/// Most events of one transaction.
pub const TRANSACTION_EVENTS_MAX: usize = 100;

/// How long the outcome of a transaction is stored, in milliseconds: a day.
pub const TRANSACTION_MS: u64 = 86_400_000;

/// Highest rate limit, in events a second. No node is faster than this.
pub const EVENTS_PER_SECOND_MAX: u32 = 1_000_000;

/// Longest long poll, in seconds (`docs/reference/api.md`, Queues; SQS stops at 20, CMQ at 30).
pub const WAIT_SECONDS_MAX: u32 = 30;

/// Longest lease, in seconds: 12 hours, as in SQS and CMQ.
pub const VISIBILITY_SECONDS_MAX: u32 = 43_200;

/// Shortest time after which an unused queue is deleted, in seconds: longer than two long polls.
pub const IDLE_SECONDS_MIN: u64 = 60;

/// Time in which the catalog must delete a queue that was closed for deletion, in milliseconds.
pub const CLOSED_DELETE_MS: u64 = 5_000;

/// Longest id of a receive attempt, in bytes, as in SQS.
pub const ATTEMPT_BYTES_MAX: usize = 128;

/// Shortest retention of a queue, in seconds.
pub const RETENTION_SECONDS_MIN: u64 = 60;

/// Most bytes of events that a topic may retain, 1 PiB: more than a node has, and an exact integer
/// in every JSON parser.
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

/// The highest `max_leased_per_key` of a fair queue.
pub const KEY_LEASED_MAX: u32 = 1_000;

/// Most topics, queues and plugin versions of one broker, each; the catalog is held in memory.
pub const CATALOG_ITEMS_MAX: usize = 1_000_000;

/// Most schedules of one broker: a single node publishes all their events.
pub const SCHEDULES_MAX: usize = 10_000;

/// Most queues, or topics, of an account whose stats can be summed.
pub const ACCOUNT_SUMS_MAX: usize = 1_000;

/// Most accounts of one broker.
pub const ACCOUNTS_MAX: usize = 10_000;

/// Longest display name of an account, in bytes.
pub const DISPLAY_NAME_BYTES_MAX: usize = 256;

/// Largest limit of requests a second, of requests in flight, and of connections.
pub const REQUEST_LIMIT_MAX: u32 = 1_000_000;

/// Largest limit of bytes a second. Rates are stored as whole nanoseconds per byte, which is too
/// coarse for higher ones.
pub const BYTES_PER_SECOND_MAX: u32 = 100_000_000;

/// Most users, teams and policies of one broker, each; every request looks them up.
pub const USERS_MAX: usize = 100_000;

/// Most policies that one user may have, or one team. Each request of the user reads all of them.
pub const USER_POLICIES_MAX: usize = 20;

/// Most teams that one user may belong to.
pub const USER_TEAMS_MAX: usize = 10;

/// Most keys of one user. Rotation needs two; a program may have one for each place where it runs.
pub const USER_KEYS_MAX: usize = 10;

/// Most records in the audit log; the oldest are dropped first.
pub const TRAIL_RECORDS_MAX: u64 = 100_000;

/// Largest policy of a queue or topic, in bytes of JSON, including its original AWS document. Every
/// node holds all of these policies in memory.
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

/// Most notifiers of one alarm.
pub const ALARM_NOTIFIERS_MAX: u64 = 10;

/// Most objects for which one alarm fires at a time; others wait until it ends for some of these.
pub const ALARM_OBJECTS_MAX: usize = 1_000;

/// Most objects whose history is evaluated when an alarm is tested.
pub const ALARM_CHECK_OBJECTS_MAX: usize = 10_000;

/// Most objects that one notification names; the rest are only counted.
pub const ALARM_OBJECTS_TOLD: usize = 100;

/// Most queues that have a diagnosis in one notification.
pub const ALARM_DIAGNOSES_MAX: usize = 10;

/// Most queues, topics, subscriptions and plugins that all alarms evaluate together. Each alarm
/// counts all resources of the kind that it watches. Past the limit, some alarms evaluate fewer
/// objects, starting with the unmodified built-in ones.
pub const ALARM_LOOKS_MAX: usize = 1_000_000;

/// Most records in the alarm log, which is in memory. The account with the most records loses its
/// oldest one, preferably one that no notifier still waits for.
pub const ALARM_RECORDS_MAX: usize = 2_000;

/// How long a failed notification is retried, in milliseconds: a day.
pub const ALARM_TOLD_MS_MAX: u64 = 86_400_000;

/// Most subscriptions, plugin versions and queues in use, each, in the report of one node.
pub const REPORT_COUNTS_MAX: usize = 10_000;

/// Most notifiers of the default account.
pub const NOTIFIERS_MAX: usize = 100;

/// Most addresses that one notifier writes to.
pub const NOTIFIER_ADDRESSES_MAX: usize = 10;

/// Most silences of the default account.
pub const SILENCES_MAX: usize = 1_000;

/// Most open stats streams (`GET /v1/live`) of one node, including deployment and backtest streams.
pub const LIVE_STREAMS_MAX: usize = 64;

/// Most objects in one request for current stats.
pub const LIVE_OBJECTS_MAX: usize = 200;

/// Most objects in one history request.
pub const HISTORY_OBJECTS_MAX: usize = 20;

/// Most points in time in one history response.
pub const HISTORY_POINTS_MAX: u64 = 1_000;

/// Most objects in one response of `/metrics/objects`.
pub const METRICS_OBJECTS_MAX: u64 = 10_000;

/// Most subscriptions of one topic.
pub const TOPIC_SUBSCRIPTIONS_MAX: usize = 10_000;

/// Most asynchronous subscriptions of one topic: each of them reads all its events.
pub const TOPIC_CURSORS_MAX: usize = 32;

/// Longest chain of topics that an event may follow (`docs/reference/limits.md`).
pub const TOPIC_HOPS_MAX: usize = 8;

/// Most deliveries of one event over all its subscriptions and hops. Each park counts, and so does
/// each hop to another topic.
pub const EVENT_DELIVERIES_MAX: usize = 20_000;

/// Most decisions about one event over all its hops. Each time that the event reaches a topic,
/// every subscription of that topic makes one.
pub const EVENT_DECISIONS_MAX: usize = 20 * TOPIC_SUBSCRIPTIONS_MAX;

/// Most stored bytes of the outputs that plugins produce from one event.
pub const EVENT_EDITS_BYTES_MAX: usize = 8 * 1024 * 1024;

/// Most bytes that the plans of one request hold in memory: deliveries, parks, plugin outputs and
/// data for `explain`. Together with the published events it stays below the largest log entry.
pub const REQUEST_PLANS_BYTES_MAX: usize = 24 * 1024 * 1024;

/// Memory overhead of a new entry or parked event until it is written, in bytes. A plan counts it
/// for each delivery and park, so that one command never creates more rows than fit into memory.
pub const ROW_BYTES: usize = 96;

/// Longest error code of a parked event, in bytes.
pub const PARK_CODE_BYTES_MAX: usize = 64;

/// Longest error message of a parked event, in bytes: enough for a plugin's message.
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

/// Most bytes of a component in one log entry. A larger component is split over several entries, so
/// that other commands can run between them.
pub const COMPONENT_PART_BYTES: usize = 4 * 1024 * 1024;

/// Most components that are partly uploaded. When one more upload begins, the one that has waited
/// longest for its next part is dropped, since clients do not report abandoned uploads.
pub const COMPONENTS_ARRIVING_MAX: usize = 4;

/// Memory of one instance of a plugin, over all its linear memories, in bytes.
pub const PLUGIN_MEMORY_BYTES_MAX: usize = 64 * 1024 * 1024;

/// Longest running time of one plugin call, in milliseconds.
pub const PLUGIN_CALL_MS_MAX: u64 = 100;

/// WebAssembly instructions of one call of a plugin.
pub const PLUGIN_CALL_FUEL_MAX: u64 = 1_000_000_000;

/// Running time of each phase of a plugin's setup, in milliseconds: startup, `describe` and
/// `configure`. A new instance's first call gets it on top of its own.
pub const PLUGIN_SETUP_MS_MAX: u64 = 10 * PLUGIN_CALL_MS_MAX;

/// WebAssembly instructions of each of these phases.
pub const PLUGIN_SETUP_FUEL_MAX: u64 = 10 * PLUGIN_CALL_FUEL_MAX;

/// A call gets its time and instructions once for each started unit of data in its largest event.
pub const PLUGIN_CALL_UNIT_BYTES: usize = 16 * 1024;

/// The multiplier of a call's time and instructions, if its largest event has `bytes` of data.
#[must_use]
pub fn plugin_call_units(bytes: usize) -> u32 {
    let units = bytes
        .clamp(1, EVENT_BYTES_MAX)
        .div_ceil(PLUGIN_CALL_UNIT_BYTES);
    u32::try_from(units).unwrap_or(u32::MAX)
}

/// Size of a test run: the largest event with its expected output, and a configuration.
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

/// Most bytes of keys and values that a plugin gets at once in a state migration. A larger value is
/// passed alone.
pub const STATE_MIGRATED_BYTES_MAX: usize = 256 * 1024;

/// Longest time that a plugin may take to migrate its state, in milliseconds: an hour.
pub const MIGRATION_MS_MAX: u64 = 3_600_000;

/// Most keys that one event changes in the state of a subscription.
pub const STATE_EVENT_KEYS_MAX: usize = 1_000;

/// Most bytes of keys and values that one event changes in the state of a subscription.
pub const STATE_EVENT_BYTES_MAX: usize = 1024 * 1024;

/// Size of one row of a stored component, in bytes: rows stay far below a memtable.
pub const COMPONENT_CHUNK_BYTES: usize = 256 * 1024;

/// Most commands in one batch, which is one entry of the log.
pub const BATCH_COMMANDS_MAX: usize = 512;

/// Largest encoded command with its payloads, in bytes: a publish with all plugin outputs, plus
/// twice the request size for their metadata. A larger one is refused before it is proposed.
pub const COMMAND_BYTES_MAX: usize = REQUEST_PLANS_BYTES_MAX + 3 * REQUEST_BYTES_MAX;

/// Bytes after which a batch is closed. A larger command gets its own batch.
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

/// Most messages a second of a background redrive: ten full steps.
pub const REDRIVES_PER_SECOND_MAX: u32 = 10 * REDRIVE_MESSAGES_MAX;

/// Most redrives that a queue keeps a record of: as many as SQS lists.
pub const REDRIVES_KEPT_MAX: usize = 10;

/// Most entries that one redrive command examines.
pub const REDRIVE_EXAMINED_MAX: u64 = 16 * 1_024;

/// Most parked events of one subscription; past it a publish that would park is refused with 429.
pub const PARKED_EVENTS_MAX: u64 = 1_000_000;

/// Most attempts to plan a publish, when its plan goes stale or is based on a revision that the
/// data group has not adopted yet.
pub const PLAN_ATTEMPTS_MAX: usize = 16;

/// Most decisions about one event, and most of their deliveries, that its topic records. It keeps
/// the first ones.
pub const DECISIONS_KEPT_MAX: usize = 1_000;

/// Longest reason of a decision that a topic keeps.
pub const DECISION_REASON_BYTES_MAX: usize = 256;

/// Most entries of [`crate::QueueConfig::retry_seconds`].
pub const RETRIES_MAX: usize = 32;

/// Longest reason that a consumer gives for a reject or nack, in bytes.
pub const REJECT_REASON_BYTES_MAX: usize = 256;

/// Fewest instructions a second that a subscription may grant its plugin.
pub const FUEL_PER_SECOND_MIN: u64 = PLUGIN_CALL_FUEL_MAX / 1_000;

/// Most concurrent backtests on one node. They share a quarter of one core.
pub const BACKTESTS_RUNNING_MAX: usize = 4;

/// Most finished backtests that a node keeps.
pub const BACKTESTS_KEPT_MAX: usize = 16;

/// Most lines of plugins that a plan, backtest, preview or trial returns.
pub const PRINTED_LINES_MAX: usize = 100;

/// Most bytes of these lines.
pub const PRINTED_BYTES_MAX: usize = 64 << 10;

/// Most deployments in the history of a subscription.
pub const DEPLOYMENTS_KEPT_MAX: usize = 100;

/// How long an import of a plugin's state may wait for its next part, in seconds.
pub const STATE_IMPORT_SECONDS_MAX: u64 = 3_600;

/// The longest reason of a deployment, in bytes.
pub const DEPLOYMENT_REASON_BYTES_MAX: usize = 1_024;

/// The former subscriptions that the catalog keeps even if no retained event needs them.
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

/// Most deliveries in the outbox for one other group. Beyond it a publish is refused with 429. An
/// event is accepted whole, so one with many deliveries may exceed the limit.
pub const OUTBOX_ROWS_MAX: u64 = 1_000_000;

/// Most bytes of stored events in the outbox for one other group, counted once per delivery.
pub const OUTBOX_BYTES_MAX: u64 = 1024 * 1024 * 1024;

/// Most deliveries in one transfer to another group.
pub const CARRY_ROWS_MAX: usize = 1_024;

/// Bytes of stored events after which a transfer to another group is closed. A larger event is sent
/// alone.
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
const _: () = assert!(STORED_EVENT_BYTES_MAX <= EVENT_EDITS_BYTES_MAX);
const _: () = assert!(EVENT_EDITS_BYTES_MAX < REQUEST_PLANS_BYTES_MAX);
const _: () = assert!(TOPIC_SUBSCRIPTIONS_MAX <= EVENT_DELIVERIES_MAX);
const _: () = assert!(BATCH_BYTES_MAX < PROPOSALS_WAITING_BYTES_MAX);
const _: () = assert!(REDRIVE_MESSAGES_MAX as u64 <= REDRIVE_EXAMINED_MAX);
const _: () = assert!(RECEIVE_MESSAGES_MAX as u64 <= QUEUE_LEASED_MAX);
const _: () = assert!(COMMAND_BYTES_MAX < u32::MAX as usize);
const _: () = assert!(BATCH_BYTES_MAX < COMMAND_BYTES_MAX);
const _: () = assert!(REQUEST_EVENTS_MAX * DECLINED_BYTES_MAX <= COMMAND_BYTES_MAX / 8);
const _: () = assert!(REQUEST_PLANS_BYTES_MAX + REQUEST_BYTES_MAX < COMMAND_BYTES_MAX);
