//! Limits of events, filters and JSON documents. `millrace_model::limit` re-exports them.

/// Largest event as published, in bytes (`docs/reference/api.md`, Events).
pub const EVENT_BYTES_MAX: usize = 1024 * 1024;

/// Largest event as stored: the CloudEvents JSON text, in bytes. Escaping can double the text of an
/// event, and its attributes or the fields of an SNS notification come on top.
pub const STORED_EVENT_BYTES_MAX: usize = 2 * EVENT_BYTES_MAX + 64 * 1024;

/// Most extension attributes of one event (`docs/reference/api.md`, Events).
pub const EXTENSIONS_MAX: usize = 64;

/// Longest name of an extension attribute, in bytes. CloudEvents advises 20; producers exceed it.
pub const EXTENSION_NAME_BYTES_MAX: usize = 64;

/// Longest CloudEvents attribute value, in bytes. The specification sets none; 64 KiB of context in
/// total is what intermediaries must forward, so one attribute may take a quarter of it.
pub const ATTRIBUTE_BYTES_MAX: usize = 16 * 1024;

/// Deepest nesting of objects and arrays in the JSON data of an event. Most readers of JSON stop at
/// 128 levels, and every response that shows an event puts some around its data.
pub const DATA_LEVELS_MAX: usize = 120;

/// Longest `deduplicationid` of an event, in bytes: that of SQS.
pub const DEDUPLICATION_ID_BYTES_MAX: usize = 128;

/// Highest priority of a message: RabbitMQ 4.3 has as many.
pub const PRIORITY_MAX: u64 = 31;

/// Deepest nesting of a schema or a plugin's configuration. Commands and rows add some levels.
pub const DOCUMENT_LEVELS_MAX: usize = 100;

/// Most JSON values in a request of SQS, SNS or CMQ, and in a JSON document inside one of its
/// parameters. A full batch with all attributes has about 500.
pub const PARAMETER_VALUES_MAX: usize = 10_000;

/// Most problems that are reported of one document: enough to work with, and a bound on the
/// response.
pub const PROBLEMS_MAX: usize = 32;

/// Longest message or JSON Pointer in an error or a log line, in bytes. Both can quote input.
pub const QUOTED_BYTES_MAX: usize = 1_024;

/// Most tags or keys in one filter. The tags of an event are limited by the size of the attribute.
pub const FILTER_TERMS_MAX: usize = 256;

/// Longest tag or key of a filter, and longest `routingkey` of an event, in bytes: a short string
/// of AMQP.
pub const FILTER_TERM_BYTES_MAX: usize = 255;

/// Most conditions in one `match` filter, the values of every `anything-but` counted. SNS stops at
/// 150 combinations of values, since it multiplies them out; here each condition is tried on its
/// own.
pub const FILTER_CONDITIONS_MAX: usize = 256;

/// Most wildcards in one `wildcard` of a `match` filter.
pub const FILTER_WILDCARDS_MAX: usize = 16;

/// Deepest nesting of objects in a `match` filter, `$or` counted.
pub const FILTER_DEPTH_MAX: usize = 16;

/// Longest property path of a new `match` filter, in bytes, with a dot between its names.
pub const FILTER_PATH_BYTES_MAX: usize = 1_024;

const _: () = assert!(FILTER_TERM_BYTES_MAX <= ATTRIBUTE_BYTES_MAX);
