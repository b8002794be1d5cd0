//! [`Footprint`]: the memory that an instance really uses.
//!
//! Most of a new linear memory is an untouched stack, or data that all instances of the component
//! share until they write to it. wasmtime does not expose the memories of a component, so the page
//! faults during its calls are counted instead.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::LazyLock;

/// The host's own structures and page tables for an instance.
const OVERHEAD_BYTES: usize = 32 << 10;

static HAS_SMALL_PAGES: LazyLock<bool> =
    LazyLock::new(|| millrace_platform::disable_huge_pages().is_ok());

#[derive(Default)]
pub(super) struct Footprint {
    /// The linear memory that the instance started with.
    pub(super) initial_bytes: usize,
    /// An upper bound of what its calls have made resident; `usize::MAX` if that is unknown.
    faulted_bytes: usize,
}

impl Footprint {
    /// Runs a call. Each poll is measured alone, since other tasks use the thread in between.
    pub(super) async fn measure<F: Future>(&mut self, mut call: Pin<&mut F>) -> F::Output {
        poll_fn(|context| {
            let before = if *HAS_SMALL_PAGES {
                millrace_platform::faulted_bytes()
            } else {
                None
            };
            let progress = call.as_mut().poll(context);
            let after = millrace_platform::faulted_bytes();

            let added = before
                .zip(after)
                .map_or(usize::MAX, |(before, after)| after - before);
            self.faulted_bytes = self.faulted_bytes.saturating_add(added);
            progress
        })
        .await
    }

    /// The bytes charged for an idle instance. Memory that it has requested counts as used.
    pub(super) fn bytes(&self, linear_bytes: usize) -> usize {
        let used = self.faulted_bytes.max(linear_bytes - self.initial_bytes);
        used.saturating_add(OVERHEAD_BYTES).min(linear_bytes)
    }
}
