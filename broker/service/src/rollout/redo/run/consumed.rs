//! Lists the events of a redo whose wrong messages a consumer has had.
//!
//! The list is not stored. A page compares its events again, as a dry run does.

use std::collections::BTreeMap;

use millrace_lane::StepSize;
use millrace_model::messaging::decision::Status;
use millrace_model::rollout::redo::{RedoMode, RedoOptions, RedoTask, RedoVersion};
use millrace_model::{Catalog, Name};

use super::withdrawn::{redirected, redo_subscription};
use super::{EVENTS_MAX, Step, StepInputs};
use crate::auth::access::{Action, Resource};
use crate::base::lookup;
use crate::rollout::redo::remote::Retractions;
use crate::rollout::wrong_messages::WrongMessage;
use crate::{Principal, Rollout, ServiceError, SubscriptionName};

/// An event with wrong messages that can no longer be retracted.
#[derive(Debug)]
pub struct ConsumedEvent {
    /// The event's sequence in the topic.
    pub sequence: u64,
    /// The event's `id` attribute.
    pub id: String,
    /// The queues of those messages.
    pub queues: Vec<Name>,
}

/// A page of the consumed events of a redo.
#[derive(Debug)]
pub struct ConsumedPage {
    /// Can be empty even if more pages follow.
    pub events: Vec<ConsumedEvent>,
    /// The sequence after which the next page begins; `None` at the end.
    pub next: Option<u64>,
}

impl Rollout<'_> {
    /// Returns a page of the consumed events of the last redo.
    ///
    /// # Errors
    /// As [`Self::last_redo`], or a planning error.
    pub async fn redo_consumed(
        self,
        principal: Principal,
        names: SubscriptionName<'_>,
        after: u64,
    ) -> Result<ConsumedPage, ServiceError> {
        let SubscriptionName { topic, name } = names;
        self.auth()
            .authorize(principal, Action::Peek, Resource::Topic(topic))
            .await?;
        let done = self.last_redo(principal, names).await?.task;
        let catalog = self.context.fresh_for_topic(topic).await?;
        let (route, subscription) = lookup::subscription(&catalog, topic, name)?;
        let options = done.mode.options();
        let is_unknown = options.version == RedoVersion::Unknown;
        if let Some(number) = redirected(subscription, &done).filter(|_| is_unknown) {
            let detail = format!("deployment {number} has changed the destinations since the redo");
            return Err(ServiceError::problem("", "deployment_ended", detail));
        }
        let task = RedoTask {
            mode: RedoMode::Selective(RedoOptions {
                is_dry: true,
                version: options
                    .version
                    .number()
                    .map_or(RedoVersion::Unknown, RedoVersion::Named),
                ..options
            }),
            next: done.from.max(after.saturating_add(1)),
            to: done.next - 1,
            obstacle: None,
            ..done
        };
        let inputs = StepInputs {
            catalog: &catalog,
            route,
            subscription: &redo_subscription(&catalog, route, subscription, &task)?,
            task: &task,
            retractions: &Retractions::default(),
        };
        let (mut step, until) = (
            Step::new(inputs),
            tokio::time::Instant::now() + StepSize::TIME_MAX,
        );
        while step.can_continue(&task) {
            self.plan_page(inputs, EVENTS_MAX / 4, &mut step).await?;
            if tokio::time::Instant::now() >= until {
                break;
            }
        }
        let mut search = inputs.retractions.search.lock().await;
        self.find_waiting(
            &catalog,
            Some(&subscription.name),
            &mut step.wrong,
            &mut search,
        )
        .await?;
        let next = (step.next <= task.to).then(|| step.next - 1);
        let events = consumed(&catalog, &step.wrong.all, options);
        Ok(ConsumedPage { events, next })
    }
}

fn consumed(catalog: &Catalog, wrong: &[WrongMessage], options: RedoOptions) -> Vec<ConsumedEvent> {
    let mut all = BTreeMap::<u64, ConsumedEvent>::new();
    for of_event in wrong.chunk_by(|one, next| one.event == next.event) {
        let is_uncorrected = of_event.iter().any(|it| it.message.is_current());
        let listed = of_event.iter().filter(|it| {
            if options.is_dry || options.is_waiting_only {
                is_uncorrected && it.waits_at.is_none() && !it.is_unknown()
            } else {
                it.message.detail.status == Status::Superseded
            }
        });
        for one in listed {
            let event = all.entry(one.event).or_insert_with(|| ConsumedEvent {
                sequence: one.event,
                id: one.event_id.to_string(),
                queues: Vec::new(),
            });
            let queue = catalog.whole_queue(one.message.queue);
            let queue = queue.filter(|it| !event.queues.contains(&it.name));
            event.queues.extend(queue.map(|it| it.name.clone()));
        }
    }
    all.into_values().collect()
}
