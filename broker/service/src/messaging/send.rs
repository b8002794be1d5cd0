//! Sends events to a queue.

mod partitioned;
mod repeat;

use std::collections::BTreeSet;
use std::sync::Arc;

use millrace_model::catalog::Queue;
use millrace_model::log::command::Transferred;
use millrace_model::log::command::{EventOptions, PullKind, Send};
use millrace_model::{
    DeduplicationKey, EntryMetadata, Feature, KeyScope, Proposal, QueueKind, Stamp,
};
use tracing::Instrument as _;

use super::ordered::{self, keep_order};
use super::retries::{may_hide_repeat, to_outcome_unknown};
use super::transfer::Origin;
use crate::auth::access::{Action, Resource};
use crate::base::spans;
use crate::context::commit::GroupResult;
use crate::context::locate::moving;
use crate::limits::rates::Limited;
use crate::messaging::event::DeduplicationRules;
use crate::messaging::publish::{Request, deduplication, pending, refused, results};
use crate::{
    EventResult, Incoming, Messaging, Options, Principal, Published, Refused, ServiceError,
};

/// A condition on the queue that a send goes to.
type Check<'a> = dyn Fn(&Queue) -> Result<(), ServiceError> + Sync + 'a;

/// Events on their way to a queue.
#[derive(Clone, Copy)]
struct Sending<'a> {
    messaging: Messaging<'a>,
    request: &'a Request,
    check: &'a Check<'a>,
    /// Set if the events come from a link.
    origin: Option<&'a Origin>,
    options: Options,
}

impl Messaging<'_> {
    /// Looks up a queue for [`Self::send`]. Call it before the events are read, so that an unknown
    /// queue costs nothing.
    ///
    /// # Errors
    /// `queue_not_found`, `invalid_name`, or an availability error.
    pub async fn queue_for_events(
        self,
        principal: Principal,
        name: &str,
    ) -> Result<Arc<Queue>, ServiceError> {
        self.auth()
            .authorize(principal, Action::Send, Resource::Queue(name))
            .await?;
        self.context.queue(name).await
    }

    /// Draws a random number for the stamps of one command, if the cluster's format has stamps.
    pub(crate) fn stamp_seed(self) -> Option<u64> {
        // 55 bits, so that a stamp is encoded in 8 bytes.
        let has_stamps = self.context.full_catalog().has(Feature::UniqueIds);
        has_stamps.then(|| self.context.entropy().number() >> 9)
    }

    /// Sends events directly to a queue.
    ///
    /// # Errors
    /// As [`Self::publish`].
    pub fn send(
        self,
        queue: &Queue,
        events: Vec<Result<Incoming, Refused>>,
        options: Options,
    ) -> impl Future<Output = Result<Published, ServiceError>> {
        self.send_if(queue, events, options, None, &|_| Ok(()))
    }

    /// As [`Self::send`]. Before each attempt, `check` may refuse the queue's current state.
    pub(crate) async fn send_if(
        self,
        queue: &Queue,
        events: Vec<Result<Incoming, Refused>>,
        options: Options,
        origin: Option<&Origin>,
        check: &Check<'_>,
    ) -> Result<Published, ServiceError> {
        ordered::check(self.context, options)?;
        let bytes = events.iter().flatten().map(Incoming::charged).sum();
        let config = &queue.settings.config;
        let now = self.context.clock().now();

        let check_event = |event: Incoming| {
            let event = event
                .check_kind(config.kind)?
                .check_delay(queue, now, options.delay_ms)?;
            event.check_size(config.event_bytes_max())
        };

        // A retry must get its earlier results, even for events that the queue's limits now refuse.
        let mut already_stored = BTreeSet::new();
        if origin.is_none() && repeat::may_meet_new_limits(queue, options, now) {
            let is_refused = |event: &Incoming| check_event(event.clone()).is_err();
            let lookup = repeat::find_stored_events(self, queue, &events, options, &is_refused);
            already_stored = Box::pin(lookup).await.map_err(to_outcome_unknown)?;
        }

        // A link's dead letters are exempt from the checks, and pulled messages have no delay.
        let events = events.into_iter().enumerate();
        let events = events.map(|(index, event)| match Origin::pulls(origin) {
            Some(pulls) if pulls.kind == PullKind::Rejected || pulls.is_redrive => {
                event?.check_size(usize::MAX)
            }
            Some(_) => event?
                .check_kind(config.kind)?
                .check_size(config.event_bytes_max()),
            None if already_stored.contains(&index) => event?.check_size(usize::MAX),
            None => check_event(event?),
        });
        let mut events: Vec<_> = events.collect();
        if origin.is_some() || options.is_ordered {
            keep_order(&mut events);
        }

        let request = Request::from_checked(events);
        let sending = Sending {
            origin,
            messaging: self,
            request: &request,
            check,
            options,
        };

        let find_earlier_send = |key, refusal: Option<ServiceError>| {
            Box::pin(async move {
                let find = |_, queue| sending.find_earlier_send(queue, key, refusal.as_ref());
                self.context.locate(queue.name.as_str(), find).await
            })
        };

        // The command itself recognizes a retry. Look for one beforehand only if this node has
        // seen the key recently.
        if let Some(key) = options.deduplication
            && self.state.recent_keys.insert(key)
            && let Some(results) = find_earlier_send(key, None).await?
        {
            return Ok(Published::new(request, results)?.for_client(options));
        }

        let results = match (sending.send_anew(queue, bytes).await, options.deduplication) {
            // An earlier attempt may have succeeded before there was a cause for this error.
            (Err(error), Some(key)) if may_hide_repeat(&error) => {
                find_earlier_send(key, Some(error.clone()))
                    .await
                    .map_err(to_outcome_unknown)?
                    .ok_or(error)?
            }
            (results, _) => results?,
        };
        Ok(Published::new(request, results)?.for_client(options))
    }
}

impl Sending<'_> {
    /// Charges the limits for the request, whose events have `bytes`, and commits it.
    async fn send_anew(
        self,
        queue: &Queue,
        bytes: usize,
    ) -> Result<Vec<EventResult>, ServiceError> {
        let Messaging { context, state } = self.messaging;
        let rate = (
            Limited::Sent(queue.id),
            queue.settings.config.max_sent_per_second,
        );
        self.messaging
            .charge_limits(rate, self.options, self.request.slots.len(), bytes)?;

        let results = context.locate(queue.name.as_str(), |_, queue| self.commit(queue));
        let results = results.await?;
        let unattempted = ordered::unattempted(self.options, &results);
        state.rates.refund(Limited::Sent(queue.id), unattempted);
        state.metrics.sent(&results);
        Ok(results)
    }

    /// Commits the events that passed the checks in the queue's current group. Returns one result
    /// for each event of the request.
    async fn commit(self, queue: Arc<Queue>) -> GroupResult<Vec<EventResult>> {
        if queue.is_partitioned() {
            return Box::pin(self.commit_partitioned(queue)).await;
        }

        let config = &queue.settings.config;
        let window_ms = config.deduplication_seconds * 1_000;
        let key_ms = self.options.window_ms.unwrap_or(window_ms);
        let key = if key_ms > 0 {
            self.options.deduplication
        } else {
            None
        };
        if let Some(key) = key {
            match self.find_earlier_results(&queue, key).await? {
                Ok(None) => {}
                Ok(Some(results)) => return Ok(Ok(results)),
                Err(refusal) => return Ok(Err(refusal)),
            }
        }

        (self.check)(&queue)?;
        let pending = pending(self.request);
        let payloads = self.request.passed.stored.clone();
        if payloads.is_empty() {
            return Ok(Ok(refused(pending)?));
        }

        let events = self.event_options(DeduplicationRules::for_queue(config));
        if queue.moving.is_some() && !Box::pin(self.ids_have_arrived(&queue, &events)).await? {
            return Ok(Err(moving(queue.name.as_str())));
        }

        let command = Send {
            queue: queue.id,
            deduplication: key
                .map(|key| deduplication(key, key_ms, &pending, self.options.is_ordered)),
            events,
            marks: self.entry_metadata(config.kind),
            partitions: None,
        };

        let context = self.messaging.context;
        let outcome = match self.origin {
            Some(origin) => {
                let events = Transferred::Send(command);
                let indexes = 0..payloads.len();
                Box::pin(origin.commit(context, queue.group, events, indexes, payloads)).await?
            }
            None if let Some(step) = self.options.split => {
                let events = Transferred::Send(command);
                Box::pin(step.commit(context, queue.group, events, payloads)).await?
            }
            None if self.options.is_ordered => {
                let events = Transferred::Send(command);
                Box::pin(ordered::commit(context, queue.group, events, payloads)).await?
            }
            None => {
                context
                    .commit(queue.group, Proposal { command, payloads })
                    .instrument(spans::commit(queue.group))
                    .await?
            }
        };
        match outcome {
            Ok(accepted) => Ok(Ok(results(pending, accepted, key.is_some())?)),
            Err(refusal) => Ok(Err(refusal)),
        }
    }

    /// Returns the options of each event that passed the checks.
    fn event_options(self, rules: DeduplicationRules) -> Vec<EventOptions> {
        let events = self.request.passed.events.iter().enumerate();
        events
            .map(|(index, event)| {
                Origin::options(self.origin, index, self.options.of(event, rules))
            })
            .collect()
    }

    /// Returns whether none of the events has a deduplication id that is still in transit to the
    /// queue.
    async fn ids_have_arrived(
        &self,
        queue: &Queue,
        events: &[EventOptions],
    ) -> Result<bool, ServiceError> {
        let Some(moving) = queue.moving.filter(|moving| moving.handover_started) else {
            return Ok(true);
        };
        let keys = events
            .iter()
            .filter_map(|event| Some(event.once?.key))
            .collect();
        self.messaging
            .context
            .keys_have_arrived(moving.from, moving.to, KeyScope::Queue(queue.id), keys)
            .await
    }

    /// Looks up the idempotency key in the two cases where the command cannot. A moving queue hands
    /// its keys over last, so its old group is queried. If all events were refused, there is no
    /// command, so the current group is queried.
    async fn find_earlier_results(
        &self,
        queue: &Queue,
        key: DeduplicationKey,
    ) -> GroupResult<Option<Vec<EventResult>>> {
        if self.request.passed.stored.is_empty() {
            return self.find_earlier_in_queue(queue, key).await;
        }

        let Some(moving) = queue.moving.filter(|moving| moving.handover_started) else {
            return Ok(Ok(None));
        };
        let scope = KeyScope::Queue(queue.id);
        self.messaging
            .find_earlier_results(moving.from, scope, key, true)
            .await
    }

    /// Returns the metadata that the queue needs for each event. Empty if no event has any.
    fn entry_metadata(self, kind: QueueKind) -> Vec<EntryMetadata> {
        let seed = self.messaging.stamp_seed();
        let pulls = Origin::pulls(self.origin);
        let events = self.request.passed.events.iter().enumerate();
        let entries = events.map(|(index, event)| {
            let mut metadata = EntryMetadata {
                stamp: seed.map_or(Stamp::None, |seed| Stamp::Random(seed + index as u64)),
                ..kind.marks(event, "")
            };
            if let Some(pulls) = pulls {
                pulls.adapt(index, &mut metadata);
            }
            metadata
        });
        let entries: Vec<_> = entries.collect();

        let has_any = entries
            .iter()
            .any(|metadata| *metadata != EntryMetadata::default());
        if has_any { entries } else { Vec::new() }
    }
}
