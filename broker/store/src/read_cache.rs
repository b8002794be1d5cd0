//! The eviction policy of the caches that a draining backlog reads through.

use quick_cache::{Options, OptionsBuilder};

/// A drain reads each item a few times in a row, and never again. By default, items that were read
/// twice keep 97 % of the cache, and new ones are evicted before their second read.
pub(crate) fn options(items: usize) -> Options {
    OptionsBuilder::new()
        .estimated_items_capacity(items)
        .weight_capacity(items as u64)
        .hot_allocation(0.1)
        .build()
        .expect("both capacities are set")
}
