//! Imports messages and parked events that another broker holds. They are stored as they are: no
//! subscription, plugin, schema or deduplication window sees them.

mod partitions;

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use millrace_model::catalog::Queue;
use millrace_model::log::command::{
    CopiedMessage, CopiedPark, Import, ImportItem, ImportTarget, Park,
};
use millrace_model::log::outcome::Imported;
use millrace_model::messaging::dead_letter::DeadLetterOrigin;
use millrace_model::messaging::timer;
use millrace_model::{
    Account, Catalog, Event, Feature, Name, Proposal, QueueId, Stamp, Timestamp, config::link,
    limit,
};

use crate::auth::access::{Action, Resource};
use crate::base::lookup;
use crate::messaging::event::{expiry_error, key_of, too_large};
use crate::{Incoming, Messaging, ParkedList, Principal, ServiceError};

/// The longest name of an origin, in bytes.
const ORIGIN_BYTES_MAX: u64 = 1_024;

/// The id of a dead letter's queue that does not exist here. A redrive needs `to` for it.
pub(crate) const NO_QUEUE: QueueId = QueueId(u32::MAX);

/// One message or parked event of an origin, as decoded from the request.
#[derive(Debug)]
pub struct ImportEntry<T> {
    /// Its sequence in the origin. The sequences of a request ascend, from 1.
    pub sequence: u64,
    /// Its event, or why this broker cannot read the event.
    pub event: Result<Event, ServiceError>,
    /// Its state in the origin.
    pub state: T,
}

/// The state of a message in its origin.
#[derive(Debug)]
pub struct MessageState {
    /// When its delay ends.
    pub deliver_at: Option<Timestamp>,
    /// When its lease ends.
    pub leased_until: Option<Timestamp>,
    /// Where the message became a dead letter, if it is one. The service looks up `queue` by
    /// `name`.
    pub letter: Option<DeadLetterOrigin>,
}

/// Why and when the origin parked an event.
#[derive(Debug)]
pub struct ParkedState {
    /// When it was parked.
    pub parked_at: Timestamp,
    /// The stable code of the reason.
    pub code: String,
    /// The human-readable reason.
    pub reason: String,
    /// The plugin version that failed, as `name@version`.
    pub plugin: Option<String>,
}

/// The result of an import request.
#[derive(Debug)]
pub struct ImportResult {
    /// The counts and the position that the group reported.
    pub imported: Imported,
    /// The sequence of each refused item, with the reason.
    pub refusals: Vec<(u64, ServiceError)>,
}

/// The items of a command while they are checked.
struct Draft<T> {
    items: Vec<ImportItem<T>>,
    payloads: Vec<Bytes>,
    refusals: Vec<(u64, ServiceError)>,
}

impl<T> Draft<T> {
    /// Makes the item of each entry with `copy`, which gets the ordinal of the event's payload.
    fn new<S>(
        entries: &[ImportEntry<S>],
        copy: impl Fn(&Event, &S, u32) -> Result<T, ServiceError>,
    ) -> Self {
        let (mut items, mut payloads, mut refusals) = (Vec::new(), Vec::new(), Vec::new());
        for entry in entries {
            let ordinal = u32::try_from(payloads.len()).expect("the count was checked");
            let copied = entry
                .event
                .as_ref()
                .map_err(Clone::clone)
                .and_then(|event| {
                    let bytes = Incoming::linked(event.clone(), true).bytes();
                    if bytes > limit::EVENT_BYTES_MAX {
                        return Err(too_large(bytes, limit::EVENT_BYTES_MAX));
                    }
                    let (stored, max) = (event.stored(), limit::STORED_EVENT_BYTES_MAX);
                    if stored.len() > max {
                        return Err(too_large(stored.len(), max));
                    }
                    let copied = copy(event, &entry.state, ordinal)?;
                    payloads.push(stored);
                    Ok(copied)
                });
            let sequence = entry.sequence;
            let copy = copied.map_err(|why| refusals.push((sequence, why))).ok();
            items.push(ImportItem { sequence, copy });
        }
        Self {
            items,
            payloads,
            refusals,
        }
    }
}

impl Messaging<'_> {
    /// Checks the rights for [`Self::import_messages`], before the request is read. An import
    /// bypasses the limits that the queue sets for senders, so it needs the right to change them.
    ///
    /// # Errors
    /// `forbidden`.
    pub async fn may_import_messages(
        self,
        principal: Principal,
        queue: &str,
    ) -> Result<(), ServiceError> {
        for action in [Action::Send, Action::Put] {
            self.auth()
                .authorize(principal, action, Resource::Queue(queue))
                .await?;
        }
        Ok(())
    }

    /// Checks the rights for [`Self::import_parked`], before the request is read. A redrive
    /// delivers the events although the topic has not checked them, so an import needs the right
    /// to change the topic.
    ///
    /// # Errors
    /// `forbidden`.
    pub async fn may_import_parked(
        self,
        principal: Principal,
        list: ParkedList<'_>,
    ) -> Result<(), ServiceError> {
        let topic = Resource::Topic(list.topic);
        let subscription = Resource::Subscription(list.topic, list.subscription);
        self.auth()
            .authorize(principal, Action::Publish, topic)
            .await?;
        self.auth().authorize(principal, Action::Put, topic).await?;
        self.auth()
            .authorize(principal, Action::Put, subscription)
            .await
    }

    /// Appends the messages of an origin that the queue has not imported yet. Without messages,
    /// only returns the position.
    ///
    /// # Errors
    /// `forbidden`, `queue_not_found`, `queue_moving`, `upgrade_first`, `conflicting_settings` for
    /// a queue of transactions, a problem of the request, or an availability error.
    pub async fn import_messages(
        self,
        principal: Principal,
        queue: &str,
        origin: &str,
        messages: &[ImportEntry<MessageState>],
    ) -> Result<ImportResult, ServiceError> {
        self.may_import_messages(principal, queue).await?;
        let catalog = self.check_import(origin, messages).await?;
        // A redrive sends dead letters to the queues that they name.
        for name in letter_queues(messages) {
            let name = Name::new(name)
                .map_err(|why| ServiceError::problem("/items", "invalid_name", why.to_string()))?;
            let sent =
                self.auth()
                    .authorize(principal, Action::Send, Resource::Queue(name.as_str()));
            let link = catalog.owner(Resource::Queue(name.as_str()));
            // A link takes the dead letters of its name, even if it is inbound or is created later.
            let (account, own) = Account::split(name.as_str());
            if let Some(owner) = link::Parts::link_name(own)
                && (link.is_some() || !catalog.queues.contains_key(&name))
            {
                let owner = account.map_or(owner.into(), |it| it.full(owner));
                self.auth()
                    .authorize(principal, Action::Put, Resource::Link(&owner))
                    .await?;
            }
            match (sent.await, link.and_then(|it| it.parts())) {
                // A link's buffer accepts no sends. Its messages come from the topic, so the right
                // to publish there is required instead.
                (Err(error), Some(parts)) if error.code() == "in_use" => {
                    let topic = Resource::Topic(parts.topic.as_str());
                    self.auth()
                        .authorize(principal, Action::Publish, topic)
                        .await?;
                }
                (sent, _) => sent?,
            }
        }
        let origin = key_of("import", origin.as_bytes()).key;
        let imported = self.context.locate(queue, |catalog, queue| async move {
            if queue.settings.config.transactions.is_some() {
                let detail = "messages cannot be imported into a queue with `transactions`";
                return Err(ServiceError::problem("", "conflicting_settings", detail));
            }
            let draft = Draft::new(messages, |event, state, payload| {
                self.copy_message(&catalog, &queue, event, payload, state)
            });
            if queue.is_partitioned() {
                let imported = Box::pin(self.import_partitioned(&queue, origin, &draft)).await?;
                let refusals = draft.refusals;
                return Ok(imported.map(|imported| ImportResult { imported, refusals }));
            }
            let target = ImportTarget::Queue(queue.id, draft.items);
            let (command, payloads) = (Import { origin, target }, draft.payloads);
            let imported = self
                .context
                .commit(queue.group, Proposal { command, payloads });
            let refusals = draft.refusals;
            Ok((imported.await?).map(|imported| ImportResult { imported, refusals }))
        });
        imported.await
    }

    /// Appends the events of an origin that a parked list has not imported yet. Without events,
    /// only returns the position.
    ///
    /// # Errors
    /// `forbidden`, `topic_not_found`, `subscription_not_found`, `upgrade_first`, a problem of the
    /// request, or an availability error.
    pub async fn import_parked(
        self,
        principal: Principal,
        list: ParkedList<'_>,
        origin: &str,
        events: &[ImportEntry<ParkedState>],
    ) -> Result<ImportResult, ServiceError> {
        self.may_import_parked(principal, list).await?;
        self.check_import(origin, events).await?;
        let catalog = self.context.fresh_for_topic(list.topic).await?;
        let (route, subscription) = lookup::subscription(&catalog, list.topic, list.subscription)?;
        let mut readable = events.iter().filter_map(|it| it.event.as_ref().ok());
        // A redrive fires a parked timer, which needs the same permission as setting a timer.
        if readable.any(|it| timer::is_event_of(it, &route.topic.name, &subscription.name)) {
            self.auth()
                .authorize_destinations(principal, list.topic, &subscription.settings.config)
                .await?;
        }
        let id = subscription.id;
        let draft = Draft::new(events, |_, state, payload| {
            let (code, reason) = (state.code.clone(), state.reason.clone());
            let plugin = state.plugin.as_deref();
            let plugin = plugin.map(|it| cut(it, limit::PARK_DETAIL_BYTES_MAX));
            Ok(CopiedPark {
                park: Park::new(id, payload, code, reason, plugin),
                parked_at: state.parked_at,
            })
        });
        let command = Import {
            // The lists of a topic share one scope of keys.
            origin: key_of("parked import", format!("{id} {origin}").as_bytes()).key,
            target: ImportTarget::Parked(route.topic.id, id, draft.items),
        };
        let (payloads, refusals) = (draft.payloads, draft.refusals);
        let imported = self
            .context
            .commit(route.topic.group, Proposal { command, payloads });
        let imported = imported.await??;
        Ok(ImportResult { imported, refusals })
    }

    /// Checks the request, the cluster's format and the quotas. Returns the current catalog.
    async fn check_import<S>(
        self,
        origin: &str,
        entries: &[ImportEntry<S>],
    ) -> Result<Arc<Catalog>, ServiceError> {
        ServiceError::check_range("/origin", origin.len() as u64, 1, ORIGIN_BYTES_MAX)?;
        let max = limit::REQUEST_EVENTS_MAX as u64;
        ServiceError::check_range("/items", entries.len() as u64, 0, max)?;
        let mut last = 0;
        for (at, entry) in entries.iter().enumerate() {
            let pointer = format!("/items/{at}/sequence");
            ServiceError::check_range(&pointer, entry.sequence, last + 1, (1 << 53) - 1)?;
            last = entry.sequence;
        }
        let catalog = self.context.fresh().await?;
        if !catalog.has(Feature::Import) {
            let detail = format!(
                "an import requires format {}, but the cluster is at format {}: finish its upgrade",
                Feature::Import.since(),
                catalog.version
            );
            return Err(ServiceError::problem("", "upgrade_first", detail));
        }
        if !entries.is_empty() {
            self.check_storage()?;
            let events = entries.iter().filter_map(|it| it.event.clone().ok());
            let sizes = events.map(|event| Incoming::new(event).bytes());
            self.context.take_bytes(sizes)?;
        }
        Ok(catalog)
    }

    fn copy_message(
        self,
        catalog: &Catalog,
        queue: &Queue,
        event: &Event,
        payload: u32,
        state: &MessageState,
    ) -> Result<CopiedMessage, ServiceError> {
        let now = self.context.clock().now();
        if let Some(error) = expiry_error(queue, state.deliver_at.map(|at| at.since(now))) {
            return Err(error);
        }
        let letter = state.letter.as_ref().map(|letter| DeadLetterOrigin {
            queue: (catalog.queues.get(&*letter.name)).map_or(NO_QUEUE, |it| it.id),
            name: self.context.account().full(&letter.name).into_owned(),
            reason: (letter.reason.as_deref()).map(|it| cut(it, limit::REJECT_REASON_BYTES_MAX)),
            death: letter.death.stored_at(self.context.format()),
            ..*letter
        });
        let mut marks = queue.settings.config.kind.marks(event, "");
        marks.stamp = self.stamp_seed().map_or(Stamp::None, Stamp::Random);
        // Dead letters do not expire. Neither does a message that the origin still holds after its
        // `expirytime`: it was redriven, or the origin does not know the attribute.
        marks.expires_at = marks.expires_at.filter(|at| letter.is_none() && *at > now);
        let has_digest = letter.is_some() || state.leased_until.is_some();
        Ok(CopiedMessage {
            payload,
            digest: has_digest.then(|| key_of("imported lease", &event.stored()).key),
            deliver_at: state.deliver_at,
            leased_until: state.leased_until,
            marks,
            letter: letter.map(Box::new),
        })
    }
}

/// Returns the names of the dead letters' source queues.
fn letter_queues(messages: &[ImportEntry<MessageState>]) -> BTreeSet<&str> {
    let letters = messages.iter().filter_map(|it| it.state.letter.as_ref());
    letters.map(|it| it.name.as_str()).collect()
}

pub(crate) fn cut(text: &str, bytes_max: usize) -> String {
    text[..text.floor_char_boundary(bytes_max)].to_owned()
}
