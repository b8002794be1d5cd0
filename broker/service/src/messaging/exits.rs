//! Lists the history of a queue: how and when its messages left it.

pub(crate) mod reader;

use std::collections::BTreeMap;

use millrace_model::auth::access::{Action, Resource};
use millrace_model::catalog::Queue;
use millrace_model::messaging::exit::{ExitFilter, ExitOutcome, ExitRecord};
use millrace_model::messaging::timeline::NamedExit;
use millrace_model::{Catalog, Feature, Name, QueueId, Timestamp, TopicId, limit};
use tokio::time::Instant;
use uuid::Uuid;

use self::reader::{ExitCursor, ExitReader};
use super::Messaging;
use super::scan::SCAN_TIME;
use crate::base::feature::check_feature;
use crate::base::lookup;
use crate::{Auth, Principal, ServiceError};

/// Conditions on exits, all of which must hold, and where their list continues.
#[derive(Clone, Debug, Default)]
pub struct ExitSelection {
    /// Only those at this time or later.
    pub from_time: Option<Timestamp>,
    /// Only those before this time.
    pub to_time: Option<Timestamp>,
    /// Only those with one of these outcomes; empty for all.
    pub outcomes: Vec<ExitOutcome>,
    /// Only those with this sequence in the queue.
    pub sequence: Option<u64>,
    /// Only those of the message whose send has returned this id.
    pub message_id: Option<Uuid>,
    /// The `next` of the previous page.
    pub after: Option<ExitCursor>,
}

/// One page of a queue's history.
#[derive(Debug)]
pub struct ExitList {
    /// Oldest first.
    pub exits: Vec<NamedExit>,
    /// Where the list continues. A page can end early, also without an exit.
    pub next: Option<ExitCursor>,
    /// From this time on, no exit is missing; `None` if the queue records none.
    pub complete_since: Option<Timestamp>,
    /// Whether a purge has removed messages whose exits are yet to be recorded.
    pub is_purging: bool,
}

impl Messaging<'_> {
    /// Lists up to `limit` exits of a queue, for the time of one request.
    ///
    /// # Errors
    /// `queue_not_found`, `upgrade_first`, `out_of_range`, or an availability error.
    pub async fn history(
        self,
        principal: Principal,
        queue: &str,
        selection: ExitSelection,
        limit: u32,
    ) -> Result<ExitList, ServiceError> {
        self.auth()
            .authorize(principal, Action::Peek, Resource::Queue(queue))
            .await?;
        ServiceError::check_range("/limit", limit.into(), 1, limit::PAGE_ITEMS_MAX.into())?;
        let catalog = self.context.fresh().await?;
        let queue = lookup::queue(&catalog, queue)?.clone();
        check_feature(&catalog, Feature::History, "a queue's history")?;

        let filter = ExitFilter {
            to_time: selection.to_time,
            outcomes: selection.outcomes,
            sequence: selection.sequence,
            events: None,
            message_id: selection.message_id.map(|id| (queue.id, id.into_bytes())),
        };
        let start = ExitCursor::at(selection.from_time.unwrap_or_default());
        let from = selection.after.map_or(start, |after| after.max(start));

        self.in_scan_lane(async move |messaging| {
            let deadline = Instant::now() + SCAN_TIME;
            // One more shows whether the list goes on.
            let opening = ExitReader::open(messaging.context, &queue, (filter, from), limit + 1);
            let mut reader = opening.await?;

            let mut namer = Namer::new(messaging.auth(), principal, &catalog);
            let mut exits = Vec::new();
            while exits.len() < limit as usize
                && let Some(exit) = reader.next(Some(deadline)).await?
            {
                exits.push(namer.name(&queue, &exit));
            }
            Ok(ExitList {
                exits,
                next: reader.cursor(),
                complete_since: reader.complete_since,
                is_purging: reader.is_purging,
            })
        })
        .await
    }
}

/// Replaces the ids in exits by the names that a caller may read.
pub(crate) struct Namer<'a> {
    auth: Auth<'a>,
    principal: Principal,
    catalog: &'a Catalog,
    topics: BTreeMap<TopicId, Option<Name>>,
}

impl<'a> Namer<'a> {
    pub(crate) fn new(auth: Auth<'a>, principal: Principal, catalog: &'a Catalog) -> Self {
        Self {
            auth,
            principal,
            catalog,
            topics: BTreeMap::new(),
        }
    }

    /// Names an exit from `queue`.
    pub(crate) fn name(&mut self, queue: &Queue, exit: &ExitRecord) -> NamedExit {
        let topic = exit.origin.and_then(|origin| self.topic(origin.topic));
        let mut event_sequence = None;
        if topic.is_some() {
            event_sequence = exit.origin.map(|origin| origin.sequence);
        }
        let message_id = exit.message_id(queue.id).map(|bytes| {
            let id = uuid::Builder::from_custom_bytes(bytes).into_uuid();
            id.to_string()
        });

        NamedExit {
            queue: queue.name.clone(),
            sequence: exit.sequence,
            outcome: exit.outcome,
            at: exit.position.at,
            enqueued_at: exit.enqueued_at,
            receive_count: exit.receive_count,
            to: exit.links.to.and_then(|id| self.queue(id)),
            reason: exit.links.reason,
            source: exit.links.from.and_then(|(id, _)| self.queue(id)),
            source_sequence: exit.links.from.map(|(_, sequence)| sequence),
            topic,
            event_sequence,
            message_id,
        }
    }

    pub(crate) fn queue(&self, id: QueueId) -> Option<Name> {
        let name = &self.catalog.whole_queue(id)?.name;
        self.if_readable(name, Resource::Queue(name.as_str()))
    }

    fn topic(&mut self, id: TopicId) -> Option<Name> {
        if let Some(known) = self.topics.get(&id) {
            return known.clone();
        }

        let mut topics = self.catalog.topics.values().map(|route| &route.topic);
        let name = topics
            .find(|topic| topic.id == id)
            .and_then(|topic| self.if_readable(&topic.name, Resource::Topic(topic.name.as_str())));
        self.topics.insert(id, name.clone());
        name
    }

    fn if_readable(&self, name: &Name, resource: Resource<'_>) -> Option<Name> {
        let is_own = name.account().is_none();
        (is_own && self.auth.may_get(self.principal, resource)).then(|| name.clone())
    }
}
