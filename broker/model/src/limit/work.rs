//! Limits on the work of parsing, compiling and evaluating input (`docs/reference/limits.md`).

/// Most steps that filters take for one event, over its chain of topics. A step is about one
/// comparison of a short value.
pub const EVENT_FILTER_STEPS_MAX: u64 = 100_000_000;

/// Filter steps after which a request's remaining expensive events are refused.
pub const REQUEST_FILTER_STEPS_MAX: u64 = 4 * EVENT_FILTER_STEPS_MAX;

/// Most memory of a new compiled schema, in bytes, as estimated before it is compiled.
pub const SCHEMA_MEMORY_BYTES_MAX: usize = 64 * 1024 * 1024;

/// Most distinct patterns of a new schema. Each keeps a search cache beside its compiled form.
pub const SCHEMA_PATTERNS_MAX: usize = 1_000;

/// Longest pattern of a new schema, in bytes.
pub const SCHEMA_PATTERN_BYTES_MAX: usize = 16 * 1024;

/// Most memory of the compiled schemas that one node caches, in bytes.
pub const SCHEMA_CACHE_BYTES_MAX: usize = 4 * SCHEMA_MEMORY_BYTES_MAX;

/// Longest `cron` of a new schedule, in bytes. Listing every value of six fields takes 540.
pub const CRON_BYTES_MAX: usize = 1_024;

/// Longest year field in the `cron` of a new schedule, in bytes. A range expands to 5,000 years.
pub const CRON_YEAR_BYTES_MAX: usize = 64;

/// Longest resource pattern of a new policy, in bytes: twice the longest resource name.
pub const POLICY_PATTERN_BYTES_MAX: usize = 1_100;

/// Most values of one condition in an AWS policy.
pub const POLICY_CONDITION_VALUES_MAX: usize = 256;

/// Most requests in one dry run.
pub const DRY_RUN_REQUESTS_MAX: usize = 20_000;

/// Largest body of a dry run, in bytes.
pub const DRY_RUN_BYTES_MAX: usize = 8 * 1024 * 1024;

/// Time after which a dry run starts no further request, in seconds.
pub const DRY_RUN_SECONDS_MAX: u64 = 60;

/// Most concurrent dry runs on one node; further ones wait.
pub const DRY_RUNS_MAX: usize = 2;

/// Most messages that one redo or backtest examines to find dead letters, and messages that were
/// redriven or rewound. Its index takes about 50 bytes for each.
pub const REDO_SEARCH_MESSAGES_MAX: usize = 250_000;

/// Most bytes that it reads of these messages.
pub const REDO_SEARCH_BYTES_MAX: u64 = 2 << 30;

/// Most digests in the project record of one resource.
pub const PROJECT_DIGESTS_MAX: usize = 64;

/// Longest field name or digest in a project record, in bytes.
pub const PROJECT_WORD_BYTES_MAX: usize = 32;

/// The most queues whose former settings a change records.
pub const FORMER_QUEUES_MAX: usize = 100;

/// Most waiting messages of one FIFO key that a redo moves behind a correction.
pub const REDO_KEY_MOVES_MAX: usize = 1_000;

/// Most messages that can arrive in a FIFO queue between a redo's look at it and its corrections,
/// if these are to be put in order. The state machine reads them in one command.
pub const REDO_ARRIVALS_MAX: u64 = 50_000;

/// Most queues for which a change, or one audit record, stores the counts of redos.
pub const REDONE_QUEUES_MAX: usize = 1_000;

/// Most acks in the period that a resend selects by their time. Its first step reads them all.
pub const RESEND_ACKS_MAX: u64 = 10_000_000;

/// Most resends that the record of an event keeps for each subscription.
pub const RESENDS_KEPT_MAX: usize = 16;
