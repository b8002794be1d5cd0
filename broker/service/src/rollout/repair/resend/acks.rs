//! Reads the acks that a queue's consumers sent in a period.

use std::ops::Range;

use millrace_model::messaging::exit::{ExitFilter, ExitOutcome, ExitRecord};
use millrace_model::{QueueId, Timestamp, TopicId, limit};

use super::Run;
use crate::messaging::exits::reader::{ExitCursor, ExitReader};
use crate::{Context, ServiceError};

pub(super) struct Acks<'c> {
    queue: QueueId,
    /// The queue's own history.
    pub(super) own: ExitReader<'c>,
    /// That of its dead-letter queue, which has the acks that came after a last lease had ended.
    late: Option<ExitReader<'c>>,
}

impl<'c> Acks<'c> {
    /// Reads all acks of a period, or those of some events.
    pub(super) async fn open(
        context: &'c Context,
        run: &Run,
        times: Range<Timestamp>,
        events: Option<(TopicId, Range<u64>)>,
    ) -> Result<Self, ServiceError> {
        let filter = ExitFilter {
            to_time: Some(times.end),
            outcomes: vec![ExitOutcome::Acknowledged],
            events,
            ..ExitFilter::default()
        };
        let start = (filter, ExitCursor::at(times.start));
        let page_exits = limit::HISTORY_READ_EXITS_MAX;

        let rule = run.queue.settings.config.dead_letter.as_ref();
        let mut late = None;
        if let Some(letters) = rule.and_then(|rule| run.scope.catalog.queues.get(&rule.queue)) {
            late = Some(ExitReader::open(context, letters, start.clone(), page_exits).await?);
        }
        Ok(Self {
            queue: run.queue.id,
            own: ExitReader::open(context, &run.queue, start, page_exits).await?,
            late,
        })
    }

    /// Returns the next ack, in no particular order. A late one has the sequence that its message
    /// had in the queue.
    pub(super) async fn next(&mut self) -> Result<Option<ExitRecord>, ServiceError> {
        while let Some(late) = &mut self.late
            && let Some(mut exit) = late.next(None).await?
        {
            // A dead letter that was received has been acked by a consumer of the other queue.
            if let Some((source, sequence)) = exit.links.from.take()
                && source == self.queue
                && exit.receive_count == 0
            {
                return Ok(Some(ExitRecord { sequence, ..exit }));
            }
        }
        self.own.next(None).await
    }
}
