//! Searches the history of a queue, in bounded steps.

use std::ops::ControlFlow;

use millrace_model::base::row;
use millrace_model::messaging::exit::{ExitFilter, ExitPage, ExitPosition};
use millrace_model::{Fault, QueueId, Tables, Timestamp, limit};

use super::Histories;
use super::page::{NAME, Summary};

/// The most pages that one step reads. The group applies no commands meanwhile.
const PAGES_MAX: usize = 512;

/// The pages per read of the tables. A search for recent exits usually ends within them.
const PAGES_AT_ONCE: usize = 32;

/// The most exits that one step compares.
const EXAMINED_MAX: usize = 2 * limit::HISTORY_READ_EXITS_MAX as usize;

/// One step of a search.
struct Step<'f> {
    filter: &'f ExitFilter,
    /// The first position that is not examined yet.
    from: ExitPosition,
    limit: usize,
    examined: usize,
    found: ExitPage,
}

impl Step<'_> {
    /// Searches a page. Breaks when the step is over.
    fn search(&mut self, page: &Summary, runs: &[u8]) -> Result<ControlFlow<()>, Fault> {
        if self.filter.to_time.is_some_and(|end| page.first.at >= end) {
            return Ok(ControlFlow::Break(()));
        }

        if page.may_match(self.filter) {
            let mut runs = page.decode_runs(runs)?;
            runs.retain(|run| run.may_match(self.filter, self.from));
            for run in runs {
                for index in 0..run.count {
                    let exit = run.nth(index);
                    if exit.position < self.from {
                        continue;
                    }
                    if self.found.exits.len() == self.limit || self.examined == EXAMINED_MAX {
                        self.found.next = Some(exit.position);
                        return Ok(ControlFlow::Break(()));
                    }

                    self.examined += 1;
                    if self.filter.matches(&exit) {
                        self.found.exits.push(exit);
                    }
                }
            }
        }

        let behind_page = ExitPosition {
            at: page.last.at,
            number: page.last.number + 1,
        };
        self.from = self.from.max(behind_page);
        Ok(ControlFlow::Continue(()))
    }
}

impl Histories {
    /// Returns up to `limit` matching exits from the position `from` on. `now` is the group's time.
    pub(crate) fn search(
        &self,
        tables: &dyn Tables,
        now: Timestamp,
        (queue, from): (QueueId, ExitPosition),
        filter: &ExitFilter,
        limit: u32,
    ) -> Result<ExitPage, Fault> {
        let head = Self::head_of(tables, now, queue)?;
        let mut step = Step {
            filter,
            from,
            limit: limit.clamp(1, limit::HISTORY_READ_EXITS_MAX) as usize,
            examined: 0,
            found: ExitPage {
                complete_since: head.complete_since.max(self.began_at),
                oldest_at: head.oldest_at,
                ..ExitPage::default()
            },
        };

        for _ in 0..PAGES_MAX / PAGES_AT_ONCE {
            let rows = head.sealed(tables, queue, step.from, PAGES_AT_ONCE)?;
            for (_, value) in &rows {
                let mut runs = &value[..];
                let page = row::take(NAME, &mut runs)?;
                if step.search(&page, runs)?.is_break() {
                    return Ok(step.found);
                }
            }

            if rows.len() < PAGES_AT_ONCE {
                if let Some(page) = &head.open {
                    let _ = step.search(page, &head.runs)?;
                }
                return Ok(step.found);
            }
        }

        step.found.next = Some(step.from);
        Ok(step.found)
    }
}
