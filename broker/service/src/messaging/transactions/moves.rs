//! A transaction for a topic can be committed only in the group of that topic. So its queue stays
//! there while the transaction is open.

use millrace_model::catalog::{Catalog, Queue};
use millrace_model::config::subscription::Destination;
use millrace_model::log::query::States;
use millrace_model::{Event, GroupId, limit};

use super::{KIND, TransactionData};
use crate::{Messaging, PeekRequest, Principal, ServiceError};

impl Messaging<'_> {
    /// Refuses to move a queue out of `group` while it has an open transaction that can be
    /// committed only there. Needs an unscoped context.
    ///
    /// # Errors
    /// `groups_differ`, or the error of a peek.
    pub(crate) async fn check_may_leave(
        self,
        queue: &Queue,
        group: GroupId,
    ) -> Result<(), ServiceError> {
        let mut request = PeekRequest {
            states: States::ALL,
            after: None,
            limit: limit::PAGE_ITEMS_MAX,
        };

        loop {
            let page = self.peek(Principal::BROKER, queue.name.as_str(), request);
            let page = page.await?;
            let catalog = self.context.fresh().await?;
            for (entry, stored) in page.items {
                let holder = Event::from_json(stored);
                if holder.is_ok_and(|holder| is_bound_to(&catalog, queue, &holder, group)) {
                    let detail = format!(
                        "transaction {} of queue {} has events for a topic in group {group}, and \
                         cannot be committed in another group: commit it or roll it back first",
                        entry.sequence, queue.name
                    );
                    return Err(ServiceError::problem("", "groups_differ", detail));
                }
            }

            if page.next.is_none() {
                return Ok(());
            }
            request.after = page.next;
            // A page takes a while to parse.
            tokio::task::yield_now().await;
        }
    }
}

/// Returns the queue with `transactions` that moves together with `queue`, if any. Such a queue has
/// no dead-letter queue, so it is the last one in the chain.
pub(crate) fn transaction_queue<'a>(catalog: &'a Catalog, queue: &'a Queue) -> Option<&'a Queue> {
    let chain = std::iter::successors(Some(queue), |queue| {
        let dead_letter = queue.settings.config.dead_letter.as_ref()?;
        catalog.queues.get(&dead_letter.queue).map(|next| &**next)
    });
    let mut chain = chain.take(limit::MOVE_QUEUES_MAX);
    chain.find(|queue| queue.settings.config.transactions.is_some())
}

/// Returns whether `holder` is a transaction with topics, all of which are in `group`.
fn is_bound_to(catalog: &Catalog, queue: &Queue, holder: &Event, group: GroupId) -> bool {
    if holder.kind != KIND {
        return false;
    }
    let data = holder.data.bytes();
    let Ok(transaction) = serde_json::from_slice::<TransactionData<'_>>(&data) else {
        return false;
    };

    let account = queue.name.account().unwrap_or_default();
    let topics = transaction
        .messages
        .iter()
        .filter_map(|message| match &message.to {
            Destination::Topic(name) => Some(catalog.topics.get(&name.full(account))),
            Destination::Queue(_) => None,
        });
    let groups: Vec<_> = topics.map(|route| Some(route?.topic.group)).collect();
    !groups.is_empty() && groups.iter().all(|topic_group| *topic_group == Some(group))
}
