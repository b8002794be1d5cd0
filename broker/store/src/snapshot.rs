//! Streams a snapshot of a group in chunks: its rows at one position, and one copy of each payload
//! that they refer to.
//!
//! # Format
//! Each chunk has a header of [`CHUNK_HEADER_BYTES`] and a payload of at most [`CHUNK_BYTES_MAX`].
//! Numbers are little-endian unless noted.
//! ```text
//! chunk   "MRSC" · format u16 · kind u8 · 0 u8 · stream u64 · sequence u32 · length u32 ·
//!         crc32c u32 · payload
//!         the checksum is of the header before it and of the payload;
//!         the stream is a random number of the sender
//! first   kind 1: group u32 · index of the last applied entry u64
//! middle  kind 2: a part of the records, cut anywhere
//! last    kind 3: chunks u32 (this one included) · records u64 · digest of all records, 32 bytes
//! record  kind u8 · length of key u16 · length of value u32 · key · value
//!         kind 1: a payload; key: index u64 · offset u32 · length u32, big-endian;
//!                 value: references u64 · bytes
//!         kind 2: a row
//! ```
//! Payloads come first, then system rows, then the state machine's rows, each in ascending order.
//! So both sides can stream with bounded memory: the sender holds [`WINDOW_PAYLOADS`] payload
//! locations, and the receiver [`RUN_BYTES`] plus one record.
//!
//! The receiving group does not change until
//! [`GroupTables::install`](crate::tables::GroupTables::install).

mod chunk;
mod incoming;
mod outgoing;
mod reader;
#[cfg(test)]
mod tests;

pub use chunk::{CHUNK_BYTES_MAX, CHUNK_HEADER_BYTES, FORMAT, chunk_bytes};
pub use incoming::{Incoming, RUN_BYTES};
pub use outgoing::{Chunks, SnapshotSource, WINDOW_PAYLOADS};
pub use reader::{Contents, Reader};

use millrace_model::limit::STORED_EVENT_BYTES_MAX;

/// The size limit of a record's value, in bytes. No row is larger than an event.
const VALUE_BYTES_MAX: usize = 4 << 20;

const RECORD_PAYLOAD: u8 = 1;
const RECORD_ROW: u8 = 2;

/// The size of a record's kind and its two lengths.
const RECORD_HEADER_BYTES: usize = 7;

const _: () = assert!(STORED_EVENT_BYTES_MAX + 8 <= VALUE_BYTES_MAX);
