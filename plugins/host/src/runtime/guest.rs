//! [`Guest`]: the host's state for one instance: limits, running time and log.

use std::sync::Arc;
use std::time::Duration;

use millrace_model::config::lookup::LookupTable;
use millrace_model::messaging::memory::PluginStateAccess;
use millrace_model::messaging::timer::{self, Attributes};
use millrace_model::observe::plugin_log::Level;
use millrace_model::{Event, Name, Timestamp};
use wasmtime::component::WasmStr;
use wasmtime::{ResourceLimiter, StoreContextMut, StoreHookState, UpdateDeadline};

use crate::limits::Limits;
use crate::observe::log_writer::LogWriter;
use crate::runtime::clock::FIRST_SLICE;
use crate::runtime::contract;
use crate::runtime::line_buffer::LineBuffer;
use crate::runtime::memory_budget::Lease;
use crate::runtime::output_tail::OutputTail;
use crate::runtime::random::Random;
use crate::runtime::slow_lane::{Permit, Place, SlowLane, thread_time};

/// Pages of expired values that the scans of one call may skip: more than a full state has.
pub(crate) const SKIPPED_PAGES_MAX: u32 = 2_048;

/// The data of a store.
pub(crate) struct Guest {
    limits: Arc<Limits>,
    lane: SlowLane,
    place: Place,
    log: Arc<LogWriter>,
    /// The log lines of the current call.
    lines: Vec<(Level, String)>,
    /// Running time of the current call.
    ran: Duration,
    time_max: Duration,
    /// Processor time of host calls in the first slice.
    host_time: Duration,
    skipped_pages: u32,
    memory_bytes: usize,
    memory_refused: bool,
    lease: Lease,
    /// The size to which the node's budget did not let the memory grow.
    starved_at: Option<usize>,
    lines_left: u32,
    lines_lost: u32,
    /// Bytes of log that are still decoded in this call.
    log_bytes_left: usize,
    said: OutputTail,
    printed: LineBuffer,
    /// The time that clocks show.
    now: Timestamp,
    random: Random,
    /// The plugin's state, while it handles an event.
    memory: Option<Arc<dyn PluginStateAccess>>,
    /// The attributes that timers inherit from the present event.
    timer_attributes: Option<Attributes>,
    lookups: Vec<PinnedLookup>,
}

/// A loaded version of a lookup that a stage pins.
#[derive(Clone)]
pub(crate) struct PinnedLookup {
    /// The name by which the plugin knows it.
    pub(crate) name: Name,
    pub(crate) is_secret: bool,
    pub(crate) table: Arc<LookupTable>,
}

/// Why the host ended a call that took too long.
#[derive(Debug)]
pub(crate) enum TimedOut {
    /// It exceeded its running time.
    Running,
    /// Its scans skipped too many pages of expired values.
    Skipping,
}

impl std::fmt::Display for TimedOut {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("the plugin exceeded its time limit")
    }
}

impl std::error::Error for TimedOut {}

impl Guest {
    /// Creates a guest. It cannot run until [`Guest::begin`] is called.
    pub(crate) fn new(
        limits: Arc<Limits>,
        lane: SlowLane,
        log: Arc<LogWriter>,
        lease: Lease,
    ) -> Self {
        Self {
            limits,
            lane,
            place: Place::default(),
            log,
            lines: Vec::new(),
            ran: Duration::ZERO,
            time_max: Duration::ZERO,
            host_time: Duration::ZERO,
            skipped_pages: 0,
            memory_bytes: 0,
            memory_refused: false,
            lease,
            starved_at: None,
            lines_left: 0,
            lines_lost: 0,
            log_bytes_left: 0,
            said: OutputTail::default(),
            printed: LineBuffer::default(),
            now: Timestamp(0),
            random: Random::default(),
            memory: None,
            timer_attributes: None,
            lookups: Vec::new(),
        }
    }

    /// Gives the plugin the lookups of its stage.
    pub(crate) fn set_lookups(&mut self, lookups: Vec<PinnedLookup>) {
        self.lookups = lookups;
    }

    /// The lookups that the plugin may use.
    pub(crate) fn lookups(&self) -> &[PinnedLookup] {
        &self.lookups
    }

    /// Gives the plugin access to its state; `None` takes the access away.
    pub(crate) fn lend(&mut self, memory: Option<Arc<dyn PluginStateAccess>>) {
        self.memory = memory;
        self.timer_attributes = None;
    }

    /// Lets the plugin set timers for `event`, until the next [`Self::lend`].
    pub(crate) fn allow_timers(&mut self, event: &Event) {
        self.timer_attributes = Some(timer::inherited(event));
    }

    /// The attributes of a new timer; `None` if the plugin cannot set one now.
    pub(crate) fn timer_attributes(&self) -> Option<&Attributes> {
        self.timer_attributes.as_ref()
    }

    /// The plugin's state.
    pub(crate) fn memory(&self) -> Option<Arc<dyn PluginStateAccess>> {
        self.memory.clone()
    }

    /// Starts a call with a time limit and a fresh allowance of log lines.
    pub(crate) fn begin(&mut self, time: Duration) {
        self.ran = Duration::ZERO;
        self.host_time = Duration::ZERO;
        self.skipped_pages = 0;
        self.time_max = time;
        self.lines_left = self.limits.log_lines_max;
        self.log_bytes_left = self.limits.log_bytes_max();
        self.lines_lost = 0;
        self.said.clear();
        self.random.begin();
    }

    /// Starts the next call in the slow lane.
    pub(crate) fn begin_slowly(&mut self, place: Permit) {
        self.place.take(place);
    }

    /// Ends a call.
    pub(crate) fn end(&mut self) {
        self.place.leave();
        let last = self.printed.end();
        self.keep_lines(last);
    }

    /// Writes the lines of the last call to the log, tagged with its events.
    pub(crate) fn write_lines(&mut self, events: &[&Event]) {
        if !self.lines.is_empty() {
            let lines = std::mem::take(&mut self.lines);
            self.log.write(lines, self.lines_lost, events);
        }
    }

    /// The time that clocks show. It is 1970 while the guest starts, so that starts are
    /// reproducible.
    pub(crate) fn now(&self) -> Timestamp {
        self.now
    }

    /// Sets the clocks.
    pub(crate) fn set_now(&mut self, now: Timestamp) {
        self.now = now;
    }

    /// The source of random numbers.
    pub(crate) fn random(&mut self) -> &mut Random {
        &mut self.random
    }

    /// Whether the plugin may have seeded a generator with the random numbers of an event.
    pub(crate) fn retains_random(&self) -> bool {
        self.random.is_retained()
    }

    /// Whether the plugin asked for random numbers in the last call while no event had seeded them.
    pub(crate) fn drew_unseeded(&self) -> bool {
        self.random.is_loose()
    }

    /// Computing time of the last call, without its last slice.
    pub(crate) fn ran(&self) -> Duration {
        self.ran
    }

    /// Bytes of linear memory that the instance has.
    pub(crate) fn memory_bytes(&self) -> usize {
        self.memory_bytes
    }

    /// The instance's part of the node's memory budget.
    pub(crate) fn lease(&mut self) -> &mut Lease {
        &mut self.lease
    }

    /// The bytes that the guest needed when the node's budget stopped it.
    pub(crate) fn starved_at(&self) -> Option<usize> {
        self.starved_at
    }

    /// Whether the guest asked for more memory than it may have.
    pub(crate) fn memory_refused(&self) -> bool {
        self.memory_refused
    }

    /// The end of the text that the guest printed, or logged as an error, during the call.
    pub(crate) fn output_tail(&self) -> Option<String> {
        self.said.text()
    }

    /// Records text that the guest prints, such as an uncaught error.
    pub(crate) fn print(&mut self, level: Level, text: &[u8]) {
        self.said.add(text);
        let lines = self
            .printed
            .add(level, text, self.limits.log_line_bytes_max);
        self.keep_lines(lines);
    }

    fn keep_lines(&mut self, lines: impl IntoIterator<Item = (Level, String)>) {
        for (level, text) in lines {
            if self.takes_line() {
                let text = cut(&text, self.limits.log_line_bytes_max).to_owned();
                self.lines.push((level, text));
            }
        }
    }

    /// Whether one more line may be written. If not, it counts as lost.
    fn takes_line(&mut self) -> bool {
        let takes = self.lines_left > 0 && self.log_bytes_left > 0;
        if takes {
            self.lines_left -= 1;
        } else {
            self.lines_lost = self.lines_lost.saturating_add(1);
        }
        takes
    }

    /// Handles the end of a time slice: yields, or ends the call.
    ///
    /// Only the processor time of the thread counts, not time spent waiting. To keep short calls
    /// cheap, the first slice is not measured: it counts as `FIRST_SLICE` plus the time of its host
    /// calls.
    pub(crate) fn slice_over(
        mut store: StoreHookState<'_, Self>,
    ) -> wasmtime::Result<UpdateDeadline> {
        let guest = store.data_mut();
        let slice = guest.place.leave();
        guest.ran += slice.unwrap_or(FIRST_SLICE + guest.host_time);
        if guest.ran > guest.time_max {
            return Err(wasmtime::Error::new(TimedOut::Running));
        }
        Ok(UpdateDeadline::YieldCustom(1, Box::pin(guest.next_slice())))
    }

    fn next_slice(&self) -> impl Future<Output = ()> + Send + use<> {
        let lane = self.lane.clone();
        lane.take(self.lease.tenant(), self.place.clone())
    }

    /// Records that a scan skipped a page of expired values. The future yields the thread, and
    /// waits for the slow lane. The plugin is not charged the time, since removing these values is
    /// the broker's job.
    ///
    /// # Errors
    /// [`TimedOut`] when the call has skipped too many pages.
    pub(crate) fn skipped_page(
        &mut self,
    ) -> wasmtime::Result<impl Future<Output = ()> + Send + use<>> {
        self.place.leave();
        self.skipped_pages += 1;
        if self.skipped_pages > SKIPPED_PAGES_MAX {
            return Err(wasmtime::Error::new(TimedOut::Skipping));
        }
        Ok(self.next_slice())
    }

    /// The host side of `log.write`.
    pub(crate) fn log(
        mut store: StoreContextMut<'_, Self>,
        (level, message): (contract::Level, WasmStr),
    ) -> wasmtime::Result<()> {
        let guest = store.data_mut();
        if !guest.takes_line() {
            return Ok(());
        }

        let bytes_max = guest.limits.log_line_bytes_max;
        let is_first_slice = guest.ran.is_zero();
        let began = thread_time();
        // wasmtime decodes the whole line, which is most of the cost of a long one.
        let text = message.to_str(&store)?;
        let bytes = text.len();
        let line = cut(&text, bytes_max).to_owned();
        drop(text);

        let guest = store.data_mut();
        let level = Level::from(level);
        if level == Level::Error {
            guest.said.add(line.as_bytes());
            guest.said.add(b"\n");
        }

        guest.lines.push((level, line));
        guest.log_bytes_left = guest.log_bytes_left.saturating_sub(bytes);
        if is_first_slice {
            guest.host_time += thread_time().saturating_sub(began);
        }
        Ok(())
    }
}

/// The first `bytes_max` bytes of `text`, or a few less where a character would be split.
pub(crate) fn cut(text: &str, bytes_max: usize) -> &str {
    &text[..text.floor_char_boundary(bytes_max)]
}

impl ResourceLimiter for Guest {
    fn memory_growing(
        &mut self,
        current: usize,
        desired: usize,
        _: Option<usize>,
    ) -> wasmtime::Result<bool> {
        // wasmtime asks per memory; the limit is on the sum.
        let total = self
            .memory_bytes
            .saturating_add(desired.saturating_sub(current));
        if total > self.limits.memory_bytes_max {
            self.memory_refused = true;
            return Ok(false);
        }
        if !self.lease.grow_to(total) {
            // A trap, which the guest cannot catch: its result must not depend on the node's load.
            self.starved_at = Some(total);
            return Err(wasmtime::Error::msg("the memory budget is spent"));
        }
        self.memory_bytes = total;
        Ok(true)
    }

    fn table_growing(
        &mut self,
        _: usize,
        desired: usize,
        _: Option<usize>,
    ) -> wasmtime::Result<bool> {
        Ok(desired <= self.limits.table_elements_max)
    }

    fn instances(&self) -> usize {
        self.limits.core_instances_max
    }

    fn tables(&self) -> usize {
        self.limits.tables_max
    }

    fn memories(&self) -> usize {
        self.limits.memories_max
    }
}
