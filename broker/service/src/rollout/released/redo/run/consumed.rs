//! Lists the events of a redo whose wrong messages a consumer has had.
//!
//! The list is not stored. A page compares its events again, as a dry run does.

use std::collections::BTreeMap;

use millrace_lane::StepSize;
use millrace_model::messaging::decision::RecordedStatus;
use millrace_model::observe::printout::Printouts;
use millrace_model::rollout::redo::{RedoMode, RedoOptions, RedoTask, RedoVersion};
use millrace_model::{Catalog, Name};
use tokio::time::Instant;

use super::withdrawn::{redirected, redo_subscription};
use super::{EVENTS_MAX, Step, StepInputs};
use crate::auth::access::{Action, Resource};
use crate::base::lookup;
use crate::rollout::released::redo::remote::Retractions;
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
        let last_redo = self.last_redo(principal, names).await?.task;
        let catalog = self.context.fresh_for_topic(topic).await?;
        let (route, subscription) = lookup::subscription(&catalog, topic, name)?;

        let options = last_redo.mode.options();
        let is_unknown = options.version == RedoVersion::Unknown;
        if is_unknown && let Some(number) = redirected(subscription, &last_redo) {
            let detail = format!("deployment {number} has changed the destinations since the redo");
            return Err(ServiceError::problem("", "deployment_ended", detail));
        }

        // Plan the finished part of the redo again, as a dry run of the same version.
        let task = RedoTask {
            mode: RedoMode::Selective(RedoOptions {
                is_dry: true,
                version: options
                    .version
                    .number()
                    .map_or(RedoVersion::Unknown, RedoVersion::Named),
                ..options
            }),
            next: last_redo.from.max(after.saturating_add(1)),
            to: last_redo.next - 1,
            obstacle: None,
            ..last_redo
        };
        let isolated = self.context.router().isolated(Printouts::new());
        let inputs = StepInputs {
            catalog: &catalog,
            route,
            subscription: &redo_subscription(&catalog, route, subscription, &task)?,
            task: &task,
            retractions: &Retractions::default(),
            isolated: Some(&*isolated),
        };

        let mut step = Step::new(inputs);
        let until = Instant::now() + StepSize::TIME_MAX;
        while step.can_continue(&task) {
            self.plan_page(inputs, EVENTS_MAX / 4, &mut step).await?;
            if Instant::now() >= until {
                break;
            }
        }

        let mut search = inputs.retractions.search.lock().await;
        self.find_waiting(
            &catalog,
            inputs.task.topic,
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

/// Groups the consumed messages by their events. `wrong` is in the order of the events.
fn consumed(catalog: &Catalog, wrong: &[WrongMessage], options: RedoOptions) -> Vec<ConsumedEvent> {
    let mut events = BTreeMap::<u64, ConsumedEvent>::new();
    for messages in wrong.chunk_by(|left, right| left.event == right.event) {
        let is_uncorrected = messages.iter().any(|wrong| wrong.message.is_current());
        for wrong in messages {
            let is_consumed = if options.is_dry || options.is_waiting_only {
                // Such a redo has recorded nothing for the event, so the search decides.
                is_uncorrected && wrong.waits_at.is_none() && !wrong.is_unknown()
            } else {
                wrong.message.detail.status == RecordedStatus::Superseded
            };
            if !is_consumed {
                continue;
            }

            let event = events.entry(wrong.event).or_insert_with(|| ConsumedEvent {
                sequence: wrong.event,
                id: wrong.event_id.to_string(),
                queues: Vec::new(),
            });
            if let Some(queue) = catalog.whole_queue(wrong.message.queue)
                && !event.queues.contains(&queue.name)
            {
                event.queues.push(queue.name.clone());
            }
        }
    }
    events.into_values().collect()
}
