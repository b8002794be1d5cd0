//! Lists, redrives and discards parked events: those on which a subscription's plugin failed.

mod redrive;

pub use redrive::ParkedRedrive;

use std::collections::BTreeSet;
use std::sync::Arc;

use futures::future::join_all;
use millrace_model::catalog::{Catalog, Subscription, TopicRoute};
use millrace_model::log::command::Discard;
use millrace_model::log::query::ParkedEvent;
use millrace_model::observe::plugin_log::{LogLine, LogQuery};
use millrace_model::{Account, Event, GroupId, Proposal, Query, SubscriptionId, limit};

use crate::auth::access::{Action, Resource};
use crate::base::lookup;
use crate::context::idempotency::{Execution, numbers};
use crate::limits::memory::{ReservedPage, truncate_to_response_limit};
use crate::{IdempotencyKey, Messaging, Principal, ServiceError};

/// The parked list of a subscription.
#[derive(Clone, Copy, Debug)]
pub struct ParkedList<'a> {
    /// The name of the topic.
    pub topic: &'a str,
    /// The name of the subscription within the topic.
    pub subscription: &'a str,
}

/// Selects events of a parked list. All conditions that are set must hold.
#[derive(Clone, Debug, Default)]
pub struct ParkedSelection {
    /// Only events with a larger sequence.
    pub after: Option<u64>,
    /// Only events with one of these sequences.
    pub sequences: Option<BTreeSet<u64>>,
    /// Events that were parked for a reason with this code.
    pub code: Option<String>,
    /// Events that this plugin version (`name@version`) failed on.
    pub plugin: Option<String>,
}

impl ParkedSelection {
    /// Returns whether every event after `after` matches.
    fn has_no_filter(&self) -> bool {
        self.sequences.is_none() && self.code.is_none() && self.plugin.is_none()
    }

    fn matches(&self, event: &ParkedEvent) -> bool {
        let sequences = self.sequences.as_ref();
        sequences.is_none_or(|selection| selection.contains(&event.sequence))
            && self.code.as_ref().is_none_or(|code| *code == event.code)
            && (self.plugin.as_deref()).is_none_or(|plugin| {
                Some(without_account(plugin)) == event.plugin.as_deref().map(without_account)
            })
    }

    /// Returns the sequence after which the first match can be.
    fn begins_after(&self) -> Option<u64> {
        let first = self.sequences.as_ref().and_then(BTreeSet::first);
        self.after.max(first.map(|first| first.saturating_sub(1)))
    }

    /// Returns whether no event after the sequence `last` can match.
    fn ends_at(&self, last: u64) -> bool {
        let max = self.sequences.as_ref().map(BTreeSet::last);
        max.is_some_and(|max| max.is_none_or(|max| *max <= last))
    }
}

/// Strips the account from a plugin version. The host records it, but a caller may omit it.
fn without_account(plugin: &str) -> &str {
    Account::split(plugin).1
}

/// The maximum number of plugin log lines that are shown with a parked event.
const LINES_MAX: u32 = 100;

/// The maximum number of pages that one request scans for matching events.
const PAGES_MAX: u32 = 20;

/// The result of discarding a selection of parked events.
#[derive(Clone, Copy, Debug)]
pub struct ParkedDiscard {
    /// The number of events that were deleted.
    pub discarded: u64,
    /// The sequence after which to continue, if more events may match.
    pub next: Option<u64>,
}

/// Encodes the `next` of a response for an idempotency record.
fn encode_next(next: Option<u64>) -> u64 {
    next.map_or(0, |next| next + 1)
}

fn decode_next(number: u64) -> Option<u64> {
    number.checked_sub(1)
}

fn not_parked(sequence: u64) -> ServiceError {
    let detail = format!("no event with the sequence {sequence} is parked");
    ServiceError::problem("", "parked_event_not_found", detail)
}

pub(crate) struct ParkedMatches {
    pub(crate) found: Vec<ParkedEvent>,
    /// The sequence after which to continue, if more events may match.
    next: Option<u64>,
}

impl ParkedList<'_> {
    fn resource(&self) -> Resource<'_> {
        Resource::Subscription(self.topic, self.subscription)
    }

    fn find(
        self,
        catalog: &Catalog,
    ) -> Result<(&Arc<TopicRoute>, &Arc<Subscription>), ServiceError> {
        lookup::subscription(catalog, self.topic, self.subscription)
    }
}

impl Messaging<'_> {
    /// Deletes up to [`limit::REDRIVE_MESSAGES_MAX`] matching parked events, oldest first.
    ///
    /// # Errors
    /// As [`Self::parked`].
    pub async fn discard_selected(
        self,
        principal: Principal,
        list: ParkedList<'_>,
        selection: &ParkedSelection,
        key: Option<IdempotencyKey>,
    ) -> Result<ParkedDiscard, ServiceError> {
        self.auth()
            .authorize_audited(principal, Action::Discard, list.resource())
            .await?;

        let attempt = |catalog: Arc<Catalog>| async move {
            let (route, subscription) = list.find(&catalog)?;
            let group = route.topic.group;
            let id = subscription.id;
            let matches = self.find_parked(group, id, selection, limit::REDRIVE_MESSAGES_MAX);
            let ParkedMatches {
                found: mut events,
                next,
            } = matches.await?;

            // Store the selection under the idempotency key, so that a retry deletes the same
            // events and no later ones.
            let last = events.last().map_or(0, |event| event.sequence);
            let record = vec![last, events.len() as u64, encode_next(next)];
            let record = self
                .context
                .first_context(self.context.topic_target(&route.topic, key), record);
            let [last, selected, next] = numbers(&record.await?)?;
            events.retain(|event| event.sequence <= last);
            let discarded_earlier = selected.saturating_sub(events.len() as u64);

            // Proposed at once, so that they go into the log together.
            let discards = events.iter().map(|event| {
                let discard = Discard {
                    subscription: id,
                    sequence: Some(event.sequence),
                };
                self.context.commit_bare(group, discard)
            });
            let mut count = 0;
            let mut failure = None;
            for discarded in join_all(discards).await {
                match discarded {
                    Ok(Ok(deleted)) => count += deleted,
                    Ok(Err(refusal)) => failure = failure.or(Some(refusal.into())),
                    Err(unavailable) => failure = failure.or(Some(unavailable)),
                }
            }

            self.state.metrics.discarded.inc_by(count);
            let discard = ParkedDiscard {
                discarded: discarded_earlier + count,
                next: decode_next(next),
            };
            failure.map_or(Ok(discard), Err)
        };
        self.context.with_topic(list.topic, attempt).await
    }

    /// Deletes the parked event with this sequence, or all of them, and returns the number deleted.
    ///
    /// # Errors
    /// `topic_not_found`, `subscription_not_found`, `invalid_name`, `parked_event_not_found`, or an
    /// availability error.
    pub async fn discard_parked(
        self,
        principal: Principal,
        list: ParkedList<'_>,
        sequence: Option<u64>,
        key: Option<IdempotencyKey>,
    ) -> Result<u64, ServiceError> {
        self.auth()
            .authorize_audited(principal, Action::Discard, list.resource())
            .await?;

        let attempt = |catalog: Arc<Catalog>| async move {
            let (route, subscription) = list.find(&catalog)?;

            let discard = Discard {
                subscription: subscription.id,
                sequence,
            };
            let target = self.context.topic_target(&route.topic, key);
            let count = self
                .context
                .commit_keyed(target, &[], Proposal::bare(discard));
            let count = match count.await?? {
                Execution::First(count) => count,
                repeat @ Execution::Repeat(_) => return repeat.count(),
            };

            if let (0, Some(sequence)) = (count, sequence) {
                return Err(not_parked(sequence));
            }
            self.state.metrics.discarded.inc_by(count);
            Ok(count)
        };
        self.context.with_topic(list.topic, attempt).await
    }

    /// Lists parked events, oldest first.
    ///
    /// # Errors
    /// `topic_not_found`, `subscription_not_found`, `invalid_name`, `overloaded`, or an
    /// availability error.
    pub async fn parked(
        self,
        principal: Principal,
        list: ParkedList<'_>,
        selection: &ParkedSelection,
        limit: u32,
    ) -> Result<ReservedPage<ParkedEvent>, ServiceError> {
        self.auth()
            .authorize(principal, Action::Peek, list.resource())
            .await?;

        let attempt = |catalog: Arc<Catalog>| async move {
            let (route, subscription) = list.find(&catalog)?;

            let page = self.read_parked(route.topic.group, subscription.id, selection, limit);
            let mut page = page.await?;
            for (event, _) in &mut page.items {
                event.plugin = event
                    .plugin
                    .as_deref()
                    .map(|plugin| without_account(plugin).to_owned());
            }
            Ok(page)
        };
        self.context.with_topic(list.topic, attempt).await
    }

    /// Returns one parked event, with its plugin's log lines about it that the nodes still have.
    ///
    /// # Errors
    /// As [`Self::parked`], and `parked_event_not_found`.
    pub async fn parked_event(
        self,
        principal: Principal,
        list: ParkedList<'_>,
        sequence: u64,
    ) -> Result<(ReservedPage<ParkedEvent>, Vec<(u64, LogLine)>), ServiceError> {
        let selection = ParkedSelection {
            sequences: Some(BTreeSet::from([sequence])),
            ..ParkedSelection::default()
        };
        let page = self.parked(principal, list, &selection, 1).await?;
        let Some((parked, stored)) = page.items.first() else {
            return Err(not_parked(sequence));
        };

        // The log lines need a right of their own.
        let event = Event::from_json(stored.clone()).ok();
        let plugin = parked.plugin.clone();
        let plugin =
            plugin.filter(|plugin| self.auth().may_read_log(principal, list.resource(), plugin));
        let Some((plugin, event)) = plugin.zip(event) else {
            return Ok((page, Vec::new()));
        };

        let query = LogQuery {
            plugin: Some(plugin),
            topic: Some(list.topic.to_owned()),
            subscription: Some(list.subscription.to_owned()),
            event: Some(event.id),
            limit: LINES_MAX,
            ..LogQuery::default()
        };
        let lines = self.plugin_lines(query).await.lines;
        Ok((page, lines))
    }

    /// Finds up to `max` matching parked events, without their payloads.
    pub(crate) async fn find_parked(
        self,
        group: GroupId,
        subscription: SubscriptionId,
        selection: &ParkedSelection,
        max: u32,
    ) -> Result<ParkedMatches, ServiceError> {
        let page_size = if selection.has_no_filter() {
            max
        } else {
            limit::PAGE_ITEMS_MAX
        };

        let mut events = Vec::new();
        let mut after = selection.begins_after();
        for _ in 0..PAGES_MAX {
            let page = self
                .parked_page(group, subscription, after, page_size)
                .await?;
            let is_last_page = page.len() < page_size as usize;
            let last = page.last().map(|event| event.sequence);
            events.extend(page.into_iter().filter(|event| selection.matches(event)));

            if events.len() >= max as usize {
                events.truncate(max as usize);
                let next = events.last().map(|event| event.sequence);
                return Ok(ParkedMatches {
                    found: events,
                    next,
                });
            }
            if is_last_page || last.is_none_or(|last| selection.ends_at(last)) {
                return Ok(ParkedMatches {
                    found: events,
                    next: None,
                });
            }
            after = last;
        }
        Ok(ParkedMatches {
            found: events,
            next: after,
        })
    }

    /// Reads up to `limit` events of a parked list, without their payloads.
    pub(crate) async fn parked_page(
        self,
        group: GroupId,
        subscription: SubscriptionId,
        after: Option<u64>,
        limit: u32,
    ) -> Result<Vec<ParkedEvent>, ServiceError> {
        let query = Query::Parked {
            subscription,
            after,
            limit,
        };
        Ok(self.context.read(group, query).await??)
    }

    /// Reads up to `max` matching parked events with their payloads, within one response.
    async fn read_parked(
        self,
        group: GroupId,
        subscription: SubscriptionId,
        selection: &ParkedSelection,
        max: u32,
    ) -> Result<ReservedPage<ParkedEvent>, ServiceError> {
        let matches = self.find_parked(group, subscription, selection, max);
        let ParkedMatches {
            found: mut parked,
            mut next,
        } = matches.await?;
        if truncate_to_response_limit(&mut parked, |event| event.payload) {
            next = parked.last().map(|event| event.sequence);
        }
        self.listed(group, parked, |event| event.payload, next)
            .await
    }
}
