//! Previews: the whole results of two versions for a few events, fast enough for an editor.

use std::time::Duration;

use bytes::Bytes;
use millrace_lane::Tenant;
use millrace_model::log::query::{EventsWanted, RetainedEventRef};
use millrace_model::observe::printout::Printed;
use millrace_model::rollout::backtest::{Backtest, BacktestReport};
use tokio::time::Instant;

use super::BacktestRun;
use super::run::events;
use super::versions::{Retained, Versions};
use crate::rollout::rehearse::rehearsal::Rehearsal;
use crate::rollout::rehearse::rehearsal::passage::Visit;
use crate::{PluginTarget, Principal, Rollout, ServiceError};

/// The most events in a preview.
const EVENTS_MAX: usize = 5;

/// The most outputs that are listed for one event and version.
const OUTPUTS_MAX: usize = 20;

/// No further output is listed once the modified events of a result have this size.
const OUTPUT_BYTES_MAX: usize = 1 << 20;

/// How long a preview searches for events that a filter takes.
const SEARCH_MAX: Duration = Duration::from_secs(1);

/// The most events that are read at once.
const PAGE_ITEMS: u32 = 16;

/// The newest events of a range that the filter of either version takes.
#[derive(Debug, Default)]
pub struct Preview {
    /// The events, newest first.
    pub items: Vec<PreviewedEvent>,
    /// How many events were examined, including those that neither filter takes.
    pub examined: u64,
    /// What the new version has printed.
    pub printed: Printed,
}

/// An event with the result of each version.
#[derive(Debug)]
pub struct PreviewedEvent {
    /// The retained event.
    pub stored: (RetainedEventRef, Bytes),
    /// Whether a backtest would count it as changed.
    pub is_changed: bool,
    /// The results of the current version and of the new one.
    pub results: [PreviewResult; 2],
}

/// What a version does with an event.
#[derive(Debug)]
pub enum PreviewResult {
    /// Its filter does not take the event.
    Filtered,
    /// It has no output.
    Dropped,
    /// It has no output yet, and has set a timer.
    Held,
    /// It fails, or refuses the event at admission.
    Failed {
        /// The error code.
        code: String,
        /// The reason.
        detail: String,
    },
    /// It has outputs.
    Delivered {
        /// The first outputs, sorted by destination.
        outputs: Vec<PreviewOutput>,
        /// The number of further ones.
        omitted: usize,
    },
}

/// An event at one destination.
#[derive(Debug)]
pub struct PreviewOutput {
    /// The queue or topic.
    pub to: String,
    /// The delay that a plugin has set.
    pub delay_ms: Option<u64>,
    /// The event, if the version has modified it.
    pub event: Option<Bytes>,
}

impl PreviewResult {
    fn of(visit: Option<&Visit>, stored: &Bytes, has_timers: bool) -> Self {
        let Some(visit) = visit else {
            return Self::Filtered;
        };
        if let Some((code, detail)) = visit.failure.clone() {
            return Self::Failed { code, detail };
        }
        let sent = visit.sent();
        if sent.is_empty() {
            return if has_timers {
                Self::Held
            } else {
                Self::Dropped
            };
        }

        let mut outputs = Vec::new();
        let mut bytes = 0;
        for output in sent.iter().take(OUTPUTS_MAX) {
            if bytes >= OUTPUT_BYTES_MAX {
                break;
            }
            let event = (output.event != stored).then(|| output.event.clone());
            bytes += event.as_ref().map_or(0, Bytes::len);
            outputs.push(PreviewOutput {
                to: output.to.to_owned(),
                delay_ms: output.delay_ms,
                event,
            });
        }

        let omitted = sent.len() - outputs.len();
        Self::Delivered { outputs, omitted }
    }
}

impl Rollout<'_> {
    /// Runs the current version and a new one on the newest events of a backtest's range. A
    /// stateful version starts with an empty state for each event.
    ///
    /// # Errors
    /// As [`Self::start_backtest`], and `conflicting_settings` for `fire_pending`.
    pub async fn preview(
        self,
        principal: Principal,
        target: PluginTarget<'_>,
        wanted: Backtest,
    ) -> Result<Preview, ServiceError> {
        if wanted.fire_pending {
            let detail = "a preview fires no timers";
            return Err(ServiceError::problem(
                "/fire_pending",
                "conflicting_settings",
                detail,
            ));
        }

        let (run, range) = self.prepare_backtest(principal, target, wanted).await?;
        let mut versions = Versions::new(self.messaging(), &run);

        // The previews of an account take turns with each other, and with the pages of backtests.
        let tenant = Tenant::of(&run.route.topic.name, 0);
        let search = Box::pin(self.preview_newest(&run, &mut versions, &range));
        let mut preview = self.state.backtest_turns.run(tenant, search).await.0?;
        preview.printed = versions.printout.printed();
        Ok(preview)
    }

    /// Reads the range backwards in pages, until it has previewed enough events or its time is up.
    async fn preview_newest(
        self,
        run: &BacktestRun,
        versions: &mut Versions,
        range: &BacktestReport,
    ) -> Result<Preview, ServiceError> {
        let deadline = Instant::now() + SEARCH_MAX;
        let mut preview = Preview::default();
        let mut last = range.to_sequence;
        let mut size = PAGE_ITEMS;

        while last >= range.from_sequence {
            let first = last.saturating_sub(u64::from(size) - 1);
            let first = first.max(range.from_sequence);
            let wanted = EventsWanted::From(first);
            let mut page = self
                .messaging()
                .read_with_erased(&run.route.topic, wanted, size)
                .await?;
            let is_cut = page
                .items
                .last()
                .is_some_and(|(event, _)| event.sequence < last);
            if is_cut && size > 1 {
                // Large events have filled the page before its newest one.
                size /= 2;
                continue;
            }
            page.items.retain(|(event, _)| event.sequence <= last);
            if page.items.is_empty() {
                break;
            }

            page.items.retain(|(event, _)| !event.is_erased());
            for stored in page.items.drain(..).rev() {
                preview.examined += 1;
                match preview_event(run, versions, stored).await? {
                    Some(item) => preview.items.push(item),
                    // Only the search is timed: a busy node still shows the events that match.
                    None if Instant::now() >= deadline => return Ok(preview),
                    None => {}
                }
                if preview.items.len() == EVENTS_MAX {
                    return Ok(preview);
                }
            }
            last = first - 1;
        }
        Ok(preview)
    }
}

/// Returns `None` if the sample or both filters exclude the event.
async fn preview_event(
    run: &BacktestRun,
    versions: &mut Versions,
    stored: Retained,
) -> Result<Option<PreviewedEvent>, ServiceError> {
    if !run.wanted.takes(stored.0.sequence) {
        return Ok(None);
    }

    versions.sides.iter_mut().for_each(Rehearsal::reset_states);
    let batch = std::slice::from_ref(&stored);
    let tested = versions.run(batch, &events(batch).await?).await?.pop();
    let visits = tested.unwrap_or_default().map(|tested| tested.visit);
    if visits.iter().all(Option::is_none) {
        return Ok(None);
    }

    let results = [0, 1].map(|side| {
        let has_timers = versions.sides[side].next_timer().is_some();
        PreviewResult::of(visits[side].as_ref(), &stored.1, has_timers)
    });
    let [old, new] = visits.map(Option::unwrap_or_default);
    Ok(Some(PreviewedEvent {
        stored,
        is_changed: !old.is_like(&new),
        results,
    }))
}
