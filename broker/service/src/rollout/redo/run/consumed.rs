//! Lists the events of a redo whose wrong messages a consumer has had.
//!
//! The list is not stored. A page compares its events again, as a dry run does.

use std::collections::BTreeMap;

use millrace_lane::StepSize;
use millrace_model::messaging::decision::Status;
use millrace_model::rollout::redo::{RedoMode, RedoOptions, RedoTask, RedoVersion};
use millrace_model::{Catalog, Name};

use super::withdrawn::{redirected, redoing};
use super::{EVENTS_MAX, Here, Step};
use crate::auth::access::{Action, Resource};
use crate::base::lookup;
use crate::rollout::redo::remote::Recalled;
use crate::rollout::wrong_messages::Wrong;
use crate::{Principal, Rollout, ServiceError};

/// An event with wrong messages that can no longer be retracted.
#[derive(Debug)]
pub struct ConsumedEvent {
    /// Its sequence in the topic.
    pub sequence: u64,
    /// Its `id`.
    pub id: String,
    /// The queues of those messages.
    pub queues: Vec<Name>,
}

impl Rollout<'_> {
    /// A page of the consumed events of the last redo, and the sequence after which the next page
    /// begins. A page can be empty before the end.
    ///
    /// # Errors
    /// As [`Self::last_redo`], and what keeps its plugins from running.
    pub async fn redo_consumed(
        self,
        principal: Principal,
        (topic, name): (&str, &str),
        after: u64,
    ) -> Result<(Vec<ConsumedEvent>, Option<u64>), ServiceError> {
        self.auth()
            .authorize(principal, Action::Peek, Resource::Topic(topic))
            .await?;
        let done = self.last_redo(principal, (topic, name)).await?.task;
        let catalog = self.context.fresh_for_topic(topic).await?;
        let (route, found) = lookup::subscription(&catalog, topic, name)?;
        let options = done.mode.options();
        let is_unknown = options.version == RedoVersion::Unknown;
        if let Some(number) = redirected(found, &done).filter(|_| is_unknown) {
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
        let here = Here {
            catalog: &catalog,
            route,
            subscription: &redoing(&catalog, (route, found), &task)?,
            task: &task,
            recalled: &Recalled::default(),
        };
        let (mut step, until) = (
            Step::new(here),
            tokio::time::Instant::now() + StepSize::TIME_MAX,
        );
        while step.goes_on(&task) {
            self.plan_page(here, EVENTS_MAX / 4, &mut step).await?;
            if tokio::time::Instant::now() >= until {
                break;
            }
        }
        let mut search = here.recalled.search.lock().await;
        self.find_waiting((&catalog, &found.name), &mut step.wrong, &mut search)
            .await?;
        let next = (step.next <= task.to).then(|| step.next - 1);
        Ok((consumed(&catalog, &step.wrong.all, options), next))
    }
}

fn consumed(catalog: &Catalog, wrong: &[Wrong], options: RedoOptions) -> Vec<ConsumedEvent> {
    let mut all = BTreeMap::<u64, ConsumedEvent>::new();
    for of_event in wrong.chunk_by(|one, next| one.event == next.event) {
        let is_uncorrected = of_event.iter().any(|it| it.message.is_current());
        let listed = of_event
            .iter()
            .filter(|it| match options.is_dry || options.is_waiting_only {
                true => is_uncorrected && it.waits_at.is_none(),
                false => it.message.detail.status == Status::Superseded,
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
