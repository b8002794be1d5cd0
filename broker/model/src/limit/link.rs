//! Limits of links.

/// Most links of the default account. Each other account may have a tenth of this.
pub const LINKS_MAX: usize = 1_000;

/// Most URLs of a remote cluster.
pub const LINK_URLS_MAX: usize = 8;

/// Most events in the buffer of an outbound link. Later ones wait in the topic.
pub const LINK_BUFFER_EVENTS_MAX: u64 = 65_536;

/// Most bytes of events in that buffer.
pub const LINK_BUFFER_BYTES_MAX: u64 = 32 * 1024 * 1024;

/// Bytes of events after which a batch of an outbound link ends.
pub const LINK_BATCH_BYTES: usize = 960 * 1024;

/// Most clusters that an event can pass through.
pub const LINK_HOPS_MAX: usize = 32;

/// Most link streams and import origins that one topic or queue tracks.
pub const LINK_STREAMS_MAX: u64 = 10_000;

/// The memory of all links of a node, for the batches and responses that they hold.
pub const LINK_MEMORY_BYTES_MAX: usize = 256 << 20;
