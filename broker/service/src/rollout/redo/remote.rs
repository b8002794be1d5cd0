//! Retracts wrong messages from queues in other data groups. The topic's group does not know their
//! sequences, so it finds a message by its content, among those that arrived at about its time.

use std::collections::BTreeMap;

use futures::future::join_all;
use millrace_model::catalog::Catalog;
use millrace_model::command::Purge;
use millrace_model::decision::Edited;
use millrace_model::query::{Peeked, States};
use millrace_model::redo::Corrected;
use millrace_model::{GroupId, PayloadRef, Proposal, QueueId, Refusal, Timestamp, limit};

use crate::limits::memory::answer_bytes;
use crate::messaging::peek::PeekRequest;
use crate::{Rollout, ServiceError};

/// How long a message may be under way to its group, in milliseconds: the order of a queue can
/// differ from the order of times by this much.
const UNDER_WAY_MS: u64 = 10_000;

/// How far the clock of the other group may be behind, in milliseconds. A message bears the earlier
/// time.
const CLOCKS_MS: u64 = 1_000;

/// Messages that are read at once.
const READ_AT_ONCE: usize = 128;

/// No queue has such a sequence.
const SEQUENCE_MAX: u64 = 1 << 56;

/// The states in which a message can be taken back.
const WAITING: States = States {
    ready: true,
    delayed: true,
    leased: false,
};

/// A wrong message in another group.
#[derive(Clone, Debug)]
pub(super) struct Astray {
    pub(super) queue: QueueId,
    /// Its sequence; 0 when that is not known.
    pub(super) sequence: u64,
    /// When it may have been sent.
    pub(super) times: Vec<Timestamp>,
    /// The form of the event, as [`Edited::form`] has it.
    pub(super) form: u64,
}

/// What a redo has taken back in other groups. It is kept until the topic's group has recorded it.
/// That group may refuse a step, and a second search could then remove another message with the
/// same content.
#[derive(Debug, Default)]
pub(super) struct Recalled {
    /// The wrong messages of each event, by its sequence: queue and number, as the topic has them.
    events: BTreeMap<u64, Vec<(QueueId, u64)>>,
    /// Results of messages that the redo does not count yet.
    counts: Vec<(QueueId, Corrected)>,
}

impl Recalled {
    /// Whether these wrong messages of an event were taken back.
    pub(super) fn has(&self, event: u64, wrong: &[(QueueId, u64)]) -> bool {
        self.events.get(&event).is_some_and(|own| own == wrong)
    }

    /// The results that are not counted yet, followed by `more`.
    pub(super) fn with(&self, more: Vec<(QueueId, Corrected)>) -> Vec<(QueueId, Corrected)> {
        self.counts.iter().copied().chain(more).collect()
    }

    /// Notes the events and counts of a step that was committed, or refused as stale.
    pub(super) fn note(
        &mut self,
        settled: Vec<(u64, Vec<(QueueId, u64)>)>,
        counts: Vec<(QueueId, Corrected)>,
        is_stale: bool,
    ) {
        self.events.extend(settled);
        self.counts = if is_stale { counts } else { Vec::new() };
    }

    /// Forgets the events in front of this one: they are done.
    pub(super) fn forget(&mut self, next: u64) {
        self.events = self.events.split_off(&next);
    }
}

impl Rollout<'_> {
    /// Takes messages back that wait, or only counts them. All others were consumed, or are under
    /// way yet.
    pub(super) async fn recall_away(
        self,
        catalog: &Catalog,
        astray: Vec<Astray>,
        is_dry: bool,
    ) -> Result<Vec<(QueueId, Corrected)>, ServiceError> {
        let mut by_queue = BTreeMap::<QueueId, Vec<Astray>>::new();
        for one in astray {
            by_queue.entry(one.queue).or_default().push(one);
        }
        let mut corrected = Vec::with_capacity(by_queue.len());
        for (id, wrong) in by_queue {
            let count = wrong.len() as u64;
            let recalled = match catalog.queue(id) {
                Some(queue) => self.recall(queue.name.as_str(), wrong, is_dry).await?,
                None => 0,
            };
            let counts = Corrected {
                recalled,
                consumed: count - recalled,
                sent: 0,
            };
            corrected.push((id, counts));
        }
        Ok(corrected)
    }

    /// The same for one queue. Returns the number of messages.
    async fn recall(
        self,
        queue: &str,
        wrong: Vec<Astray>,
        is_dry: bool,
    ) -> Result<u64, ServiceError> {
        let found = self.find_waiting(queue, wrong).await?;
        if is_dry {
            return Ok(found.len() as u64);
        }
        let taken = found.into_iter().map(|sequence| {
            self.context.locate(queue, move |_, queue| async move {
                let purge = Purge {
                    queue: queue.id,
                    sequence: Some(sequence),
                };
                let purged = self
                    .context
                    .commit(queue.group, Proposal::bare(purge))
                    .await?;
                Ok(match purged {
                    // A consumer was faster.
                    Err(Refusal::MessageLeased(_)) => Ok(0),
                    purged => purged,
                })
            })
        });
        let mut recalled = 0;
        for taken in join_all(taken).await {
            recalled += taken?;
        }
        Ok(recalled)
    }

    /// The sequences of those messages that wait.
    async fn find_waiting(self, queue: &str, wrong: Vec<Astray>) -> Result<Vec<u64>, ServiceError> {
        let (known, mut wrong): (Vec<_>, Vec<_>) =
            wrong.into_iter().partition(|it| it.sequence > 0);
        let mut found = Vec::new();
        for Astray { sequence, .. } in known {
            let (_, next) = self.waiting(queue, sequence - 1, 1).await?;
            let is_there = next.iter().any(|entry| entry.sequence == sequence);
            found.extend(is_there.then_some(sequence));
        }
        let times = wrong.iter().flat_map(|one| &one.times);
        for span in spans(times.map(|at| at.0).collect()) {
            self.find_in(queue, span, (&mut wrong, &mut found)).await?;
        }
        Ok(found)
    }

    /// Looks for messages among those that came between two times.
    async fn find_in(
        self,
        queue: &str,
        (first, last): (u64, u64),
        (wrong, found): (&mut Vec<Astray>, &mut Vec<u64>),
    ) -> Result<(), ServiceError> {
        let first = first.saturating_sub(CLOCKS_MS);
        let mut after = self
            .before(queue, first.saturating_sub(UNDER_WAY_MS))
            .await?;
        while !wrong.is_empty() {
            let (group, entries) = self.waiting(queue, after, limit::PAGE_ITEMS_MAX).await?;
            let came = |entry: &&Peeked| (first..=last).contains(&entry.enqueued_at.0);
            let near: Vec<&Peeked> = entries.iter().filter(came).collect();
            for some in near.chunks(READ_AT_ONCE) {
                self.compare(group, some, wrong, found).await?;
            }
            let is_last = entries.len() < limit::PAGE_ITEMS_MAX as usize;
            match entries.last() {
                Some(end) if !is_last && end.enqueued_at.0 <= last + UNDER_WAY_MS => {
                    after = end.sequence;
                }
                _ => break,
            }
        }
        Ok(())
    }

    /// Reads messages, and moves those that are wanted from one list to the other.
    async fn compare(
        self,
        group: GroupId,
        entries: &[&Peeked],
        wrong: &mut Vec<Astray>,
        found: &mut Vec<u64>,
    ) -> Result<(), ServiceError> {
        let places: Vec<PayloadRef> = entries.iter().map(|entry| entry.payload).collect();
        let bytes = answer_bytes(places.iter().copied());
        let _charge = self.context.responses().take(bytes).await?;
        let texts = self.context.log().payloads(group, places).await?;
        for (entry, text) in entries.iter().zip(texts) {
            let form = Edited::form(&text);
            if let Some(at) = wrong.iter().position(|one| one.form == form) {
                wrong.swap_remove(at);
                found.push(entry.sequence);
            }
        }
        Ok(())
    }

    /// A sequence in front of all waiting messages that came at a time or later, but for those that
    /// were under way.
    async fn before(self, queue: &str, at: u64) -> Result<u64, ServiceError> {
        let (mut low, mut high) = (0, SEQUENCE_MAX);
        while low + 1 < high {
            let middle = low + (high - low) / 2;
            let (_, next) = self.waiting(queue, middle, 1).await?;
            match next.first() {
                Some(entry) if entry.enqueued_at.0 < at => low = entry.sequence,
                _ => high = middle,
            }
        }
        Ok(low)
    }

    /// The next messages that wait.
    async fn waiting(
        self,
        queue: &str,
        after: u64,
        limit: u32,
    ) -> Result<(GroupId, Vec<Peeked>), ServiceError> {
        let request = PeekRequest {
            states: WAITING,
            after: Some(after),
            limit,
        };
        self.messaging().entries(queue, request).await
    }
}

/// Joins times that are near each other: the first and the last of each span.
fn spans(mut times: Vec<u64>) -> Vec<(u64, u64)> {
    times.sort_unstable();
    let near = times.chunk_by(|one, next| next - one <= UNDER_WAY_MS);
    near.map(|span| (span[0], span[span.len() - 1])).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_taken_back_is_known_until_its_event_is_done_and_counts_once() {
        let one = Corrected {
            recalled: 1,
            ..Corrected::default()
        };
        let (two, three) = ((QueueId(2), 0), (QueueId(3), 0));
        let mut recalled = Recalled::default();
        let settled = vec![(4, vec![two]), (7, vec![two, three])];
        recalled.note(settled, vec![(QueueId(2), one)], true);
        assert!(recalled.has(4, &[two]) && !recalled.has(4, &[three]));
        let all = recalled.with(vec![(QueueId(3), one)]);
        assert_eq!(all, [(QueueId(2), one), (QueueId(3), one)]);
        recalled.note(vec![], all, false);
        assert_eq!(recalled.with(vec![]), []);
        recalled.forget(5);
        assert!(!recalled.has(4, &[two]) && recalled.has(7, &[two, three]));
    }

    #[test]
    fn times_that_are_near_make_one_span() {
        assert_eq!(spans(vec![]), []);
        let far = 5 + UNDER_WAY_MS;
        assert_eq!(spans(vec![far + 1, 4, 5]), [(4, 5), (far + 1, far + 1)]);
        assert_eq!(spans(vec![far, 5, 4]), [(4, far)]);
    }
}
