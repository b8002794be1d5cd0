//! One step of a resend: it reads on from its position until its time or its limit is used up.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use millrace_model::base::unknown::UnknownReason;
use millrace_model::rollout::resend::ResendStep;
use millrace_model::{QueueKind, Refusal, Timestamp, TopicId};
use tokio::time::Instant;

use super::Run;
use super::position::Position;
use super::sender::Sender;
use super::source::Source;
use crate::messaging::scan::SCAN_TIME;
use crate::rollout::repair::commit::Stop;
use crate::rollout::repair::order::Order;
use crate::rollout::repair::room::AccountRoom;
use crate::rollout::repair::step::describe;
use crate::rollout::wrong_messages::Search;
use crate::{Rollout, ServiceError};

/// What a resend has read of its queue and its account.
#[derive(Default)]
pub(in crate::rollout::repair) struct Indexes {
    pub(super) searches: BTreeMap<TopicId, Search>,
    pub(super) order: Order,
    pub(super) account: AccountRoom,
}

impl Run {
    pub(super) async fn take_step(
        &self,
        rollout: Rollout<'_>,
        mut position: Position,
        mut indexes: Indexes,
    ) -> Result<ResendStep, ServiceError> {
        let mut results = ResendStep {
            id: self.id.to_string(),
            ..ResendStep::default()
        };
        let remaining_before = position.remaining();

        let mut sources = Vec::new();
        for route in &self.topics {
            let unread = position.unread.remove(&route.topic.id);
            sources.extend(unread.map(|unread| Source::new(route, unread)));
        }
        // The other topics were deleted since the run began.
        results
            .unknown
            .add(UnknownReason::NotRetained, position.remaining());

        let sending = self.send(rollout, &mut sources, &mut indexes, &mut results);
        let stop = sending
            .await
            .unwrap_or_else(|error| Some(Stop::Error(error)));

        let unread = sources.iter();
        let unread = unread.map(|source| (source.route.topic.id, source.remaining()));
        position.unread = unread.filter(|(_, events)| !events.is_empty()).collect();
        results.processed = remaining_before - position.remaining();
        results.next = position.next();

        match stop {
            None
            | Some(Stop::Limit | Stop::Error(ServiceError::Refused(Refusal::StalePlan(_)))) => {}
            Some(Stop::Full(obstacle)) => results.obstacle = Some(obstacle),
            Some(Stop::Error(ServiceError::Refused(refusal))) => {
                results.obstacle = Some(describe(&self.scope, refusal));
            }
            // The counts so far must not be lost. The next request meets the error again.
            Some(Stop::Error(_)) if results.processed > 0 => {}
            Some(Stop::Error(error)) => return Err(error),
        }

        if let Some(next) = &results.next {
            let paused = &rollout.state.paused.resends;
            paused.pause(self.scope.key(next), indexes);
        }
        Ok(results)
    }

    /// Sends the candidates of all sources. Returns `None` after the last.
    async fn send<'r>(
        &'r self,
        rollout: Rollout<'r>,
        sources: &mut [Source<'r>],
        indexes: &mut Indexes,
        results: &mut ResendStep,
    ) -> Result<Option<Stop>, ServiceError> {
        let until = Instant::now() + SCAN_TIME;
        let mut senders = BTreeMap::new();

        while let Some(next) = self.next_source(sources) {
            let source = &mut sources[next.index];
            if source.candidates.is_empty() {
                source.read(rollout, self, results).await?;
                // A step that has only filled its sources would not advance.
                if !source.candidates.is_empty() {
                    continue;
                }
            } else {
                let sender = match senders.entry(source.route.topic.id) {
                    Entry::Occupied(known) => known.into_mut(),
                    Entry::Vacant(new) => new.insert(Sender::new(rollout, self, source.route)?),
                };
                let stop = sender.send_page(source, next.until, indexes, results);
                if let Some(stop) = stop.await? {
                    return Ok(Some(stop));
                }
            }

            if Instant::now() >= until {
                return Ok(Some(Stop::Limit));
            }
        }
        Ok(None)
    }

    /// Chooses the source to read or to send from. A FIFO queue gets the events of several topics
    /// in the order of their times, and other queues get one topic after the other.
    fn next_source(&self, sources: &[Source<'_>]) -> Option<Turn> {
        let open = sources.iter().enumerate();
        let mut open = open.filter(|(_, source)| !source.remaining().is_empty());
        if self.queue.settings.config.kind != QueueKind::Fifo {
            let (index, _) = open.next()?;
            let until = Timestamp::MAX;
            return Some(Turn { index, until });
        }

        // A source without candidates sorts first, and is read before any is sent.
        let mut by_time = Vec::from_iter(open.map(|(index, source)| (source.next_time(), index)));
        by_time.sort_unstable();
        let (_, index) = *by_time.first()?;
        let second_time = by_time.get(1).and_then(|(time, _)| *time);
        Some(Turn {
            index,
            until: second_time.unwrap_or(Timestamp::MAX),
        })
    }
}

/// The source whose turn it is.
struct Turn {
    index: usize,
    /// It sends the events that were accepted up to this time.
    until: Timestamp,
}
