//! Sends a page of one topic's candidates: skips the messages that still exist, plans the others
//! under the routing in force, and commits them together with their records.

mod page;
mod presence;
mod tally;

use std::collections::BTreeMap;
use std::sync::Arc;

use millrace_model::base::unknown::UnknownReason;
use millrace_model::catalog::TopicRoute;
use millrace_model::log::outcome::CorrectionResult;
use millrace_model::rollout::resend::ResendStep;
use millrace_model::{Event, Timestamp};
use tokio::time::Instant;

use self::page::Page;
use self::tally::Tally;
use super::pairing::{self, Likeness, Replacement};
use super::source::{Candidate, Source, messages_in};
use super::{Indexes, Run};
use crate::limits::memory::truncate_to_response_limit;
use crate::messaging::event::expiry_error;
use crate::messaging::plugin_state::is_stateful;
use crate::messaging::search::Matcher;
use crate::rollout::repair::admission::Admissions;
use crate::rollout::repair::commit::{Stop, Writer};
use crate::rollout::repair::effect::Left;
use crate::rollout::repair::history::Published;
use crate::rollout::repair::outputs::Input;
use crate::rollout::repair::page_time::PageTime;
use crate::rollout::repair::parts::Place;
use crate::rollout::repair::today::{Planned, Today};
use crate::{Rollout, ServiceError};

/// A candidate with its stored event.
struct Draft<'c> {
    candidate: &'c Candidate,
    /// `None` if the event is erased. It then has no places.
    stored: Option<Input>,
    /// The selected messages that no longer exist.
    places: Vec<Place>,
    tally: Tally,
}

impl Draft<'_> {
    fn stored(&self) -> &Input {
        self.stored
            .as_ref()
            .expect("an event with places is not erased")
    }
}

pub(super) struct Sender<'r> {
    run: &'r Run,
    writer: Writer<'r>,
    matcher: Matcher,
    admissions: Admissions<'r>,
    today: Today<'r>,
}

impl<'r> Sender<'r> {
    pub(super) fn new(
        rollout: Rollout<'r>,
        run: &'r Run,
        route: &'r Arc<TopicRoute>,
    ) -> Result<Self, ServiceError> {
        let scope = &run.scope;
        Ok(Self {
            run,
            writer: Writer {
                rollout,
                scope,
                topic: &route.topic,
            },
            matcher: run.matcher()?,
            admissions: Admissions::new(rollout.context, scope, route),
            today: Today::new(rollout, scope, route),
        })
    }

    /// Sends the first candidates that were accepted up to `until`, and removes those that are
    /// done. Returns why the next one has to wait, if it has to.
    pub(super) async fn send_page(
        &mut self,
        source: &mut Source<'_>,
        until: Timestamp,
        indexes: &mut Indexes,
        results: &mut ResendStep,
    ) -> Result<Option<Stop>, ServiceError> {
        let unsent = source.remaining();
        let candidates = source.candidates.iter();
        let due = candidates.take_while(|candidate| candidate.record.event.accepted_at <= until);
        let mut drafts = self.read_events(due.collect()).await?;

        let search = indexes.searches.entry(self.writer.topic.id).or_default();
        search.unsent = Some(unsent.clone());
        self.skip_existing(&mut drafts, search).await?;
        for Draft { places, tally, .. } in &mut drafts {
            tally.confirm_acks(places);
        }

        let delays = self.writer.recorded_delays(unsent.start).await?;
        let allowance = self.run.request.limit.map_or(u64::MAX, u64::from);
        let mut page = Page::new(self.run, self.writer);
        let mut time = PageTime::new(Instant::now());
        let mut stop = None;
        for mut draft in drafts {
            let is_over = time.is_over(Instant::now());
            if !draft.places.is_empty() && results.sent + page.sent() >= allowance {
                stop = Some(Stop::Limit);
                break;
            }
            if page.is_full() || (is_over && !page.is_empty()) {
                break;
            }

            let replacements = self.plan(&mut draft, &delays).await?;
            stop = page.add(draft, replacements, indexes).await?;
            if stop.is_some() {
                break;
            }
        }

        for (tally, result) in page.commit(&indexes.order).await? {
            match result {
                CorrectionResult::Done => tally.add_to(results),
                CorrectionResult::Blocked(refusal) => return Err(refusal.into()),
                CorrectionResult::Consumed => {
                    return Err(ServiceError::bug("nothing is retracted"));
                }
            }
            source.candidates.pop_front();
        }
        Ok(stop)
    }

    /// Reads the events of the first candidates, and applies the filter.
    async fn read_events<'c>(
        &mut self,
        mut candidates: Vec<&'c Candidate>,
    ) -> Result<Vec<Draft<'c>>, ServiceError> {
        truncate_to_response_limit(&mut candidates, |candidate| candidate.record.event.payload);
        let events = Vec::from_iter(candidates.iter().map(|candidate| candidate.record.event));
        let messaging = self.writer.rollout.messaging();
        let texts = messaging.retained_texts(self.writer.topic.group, &events);

        let mut drafts = Vec::new();
        for (candidate, text) in candidates.into_iter().zip(texts.await?) {
            let mut places = Vec::new();
            let mut tally = Tally::default();
            if candidate.record.event.is_erased() {
                tally.leave(UnknownReason::Erased);
                let stored = None;
                drafts.push(Draft {
                    candidate,
                    stored,
                    places,
                    tally,
                });
                continue;
            }

            let undecided_before = self.matcher.undecided;
            if self.matcher.matches(&text) {
                places = tally.select(&candidate.choice);
            } else if self.matcher.undecided > undecided_before {
                tally.leave(UnknownReason::LimitReached);
            }

            let event = Event::from_stored(text)
                .map_err(|_| ServiceError::bug("a stored event cannot be read"))?;
            drafts.push(Draft {
                candidate,
                stored: Some(Input::new(event)),
                places,
                tally,
            });
        }
        Ok(drafts)
    }

    /// Returns the messages to send for an event, and counts the selected ones that get none.
    /// `delays` has the delays that publishers gave events.
    async fn plan(
        &mut self,
        draft: &mut Draft<'_>,
        delays: &BTreeMap<u64, Option<u64>>,
    ) -> Result<Vec<Replacement>, ServiceError> {
        if draft.places.is_empty() {
            return Ok(Vec::new());
        }
        let planned = match self.route(draft).await? {
            Ok(planned) => planned,
            Err(Left::Unknown(reason)) => {
                draft.tally.leave(reason);
                return Ok(Vec::new());
            }
            Err(_) => {
                draft.tally.failed += draft.places.len() as u64;
                return Ok(Vec::new());
            }
        };

        let history = &self.run.scope.history;
        let failed = planned.failed.iter().filter_map(|id| history.index_of(*id));
        let stopped = Vec::from_iter(failed.chain(self.today.paused.iter().copied()));
        let recorded = (&draft.candidate.entries[..], draft.stored());
        let mut replacements = pairing::pair(history, recorded, planned, self.run.queue.id);

        let event = draft.candidate.record.event;
        let delay_ms = delays.get(&event.sequence).copied().flatten();
        replacements.retain_mut(|replacement| {
            for (_, wanted) in &mut replacement.new {
                if let Some(delay_ms) = delay_ms
                    && wanted.takes_publishers_delay
                {
                    wanted.due = event.accepted_at.plus_ms(delay_ms);
                }
            }
            self.accept(draft, replacement, &stopped)
        });

        // An event that is sent anew as a whole has the ids of today.
        let mut likenesses = replacements.iter().map(|each| each.likeness);
        if likenesses.all(|likeness| likeness != Likeness::Unknown) {
            for replacement in &mut replacements {
                replacement.keep_id(history, (&draft.candidate.entries, draft.stored()))?;
            }
        }
        Ok(replacements)
    }

    /// Runs the admission and the subscriptions in force.
    async fn route(&mut self, draft: &Draft<'_>) -> Result<Result<Planned, Left>, ServiceError> {
        let record = &draft.candidate.record;
        let published = Published {
            event: &draft.stored().event,
            acceptance: record.acceptance,
            at: record.event.accepted_at,
        };
        let readmitted = self.admissions.readmit(published, draft.stored()).await?;
        if readmitted.is_undecided {
            return Ok(Err(Left::Unknown(UnknownReason::OtherAdmission)));
        }
        if readmitted.is_refused {
            return Ok(Err(Left::Fails));
        }

        let input = match &readmitted.altered {
            Some(altered) => (altered, false),
            None => (draft.stored(), true),
        };
        self.today.plan(input, published.at, |_| false).await
    }

    /// Returns whether a replacement is sent, and otherwise counts why its selected messages are
    /// not. `stopped` has the subscriptions that are paused, or fail on the event.
    fn accept(&self, draft: &mut Draft<'_>, replacement: &Replacement, stopped: &[usize]) -> bool {
        let old = replacement.old.iter();
        let selected = old.filter(|place| draft.places.contains(place)).count();
        if selected == 0 {
            return false;
        }

        let history = &self.run.scope.history;
        let entries = &draft.candidate.entries;
        let old_authors = replacement.old.iter();
        let old_authors =
            old_authors.filter_map(|place| history.index_of(entries[place.0].author()));
        let new_authors = replacement.new.iter().map(|(author, _)| *author);
        let authors = Vec::from_iter(old_authors.chain(new_authors));
        let leads_here = |first: usize| authors.iter().any(|last| history.leads_to(first, *last));

        let now = self.writer.rollout.context.clock().now();
        let new = || replacement.new.iter().map(|(_, wanted)| wanted);
        let mut on_record = entries
            .iter()
            .filter_map(|entry| history.index_of(entry.author()));
        let current = messages_in(entries, self.run.queue.id).filter(|(_, it)| it.is_current());
        let is_whole_event = draft.places.len() == current.count();

        let tally = &mut draft.tally;
        if on_record.any(|author| leads_here(author) && self.keeps_state(author)) {
            tally.leave(UnknownReason::Stateful);
        } else if stopped.iter().copied().any(leads_here)
            || new().any(|new| expiry_error(&self.run.queue, Some(new.due.since(now))).is_some())
        {
            tally.failed += selected as u64;
        } else if replacement.new.is_empty() {
            tally.not_routed += selected as u64;
        } else if replacement.likeness == Likeness::Unknown && !is_whole_event {
            tally.leave_regrouped();
        } else if new().any(|new| new.delivery.marks.expires_at.is_some_and(|at| at <= now)) {
            tally.leave_expired();
        } else {
            return true;
        }
        false
    }

    /// Returns whether a subscription has a stateful plugin, whose output cannot be made again.
    fn keeps_state(&self, subscription: usize) -> bool {
        let scope = &self.run.scope;
        let timeline = &scope.history.timelines[subscription];
        let stages = timeline.template.settings.config.stages();
        is_stateful(&scope.catalog, stages)
    }
}
