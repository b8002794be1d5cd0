//! Eviction settings for the log block cache and the table page cache.

use quick_cache::{Options, OptionsBuilder};

/// Favours recent items, because consumers reuse a block or page only briefly. The default leaves
/// 3 % of the cache for new items, which can evict them before their second read.
pub(crate) fn options(items: usize) -> Options {
    OptionsBuilder::new()
        .estimated_items_capacity(items)
        .weight_capacity(items as u64)
        .hot_allocation(0.1)
        .build()
        .expect("both capacities are set")
}
