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
        let mut draft = Self {
            items: Vec::new(),
            payloads: Vec::new(),
            refusals: Vec::new(),
        };
        for entry in entries {
            // A refused entry gets an item too, so that the position passes it.
            let sequence = entry.sequence;
            let copy = match draft.add_event(entry, &copy) {
                Ok(copied) => Some(copied),
                Err(error) => {
                    draft.refusals.push((sequence, error));
                    None
                }
            };
            draft.items.push(ImportItem { sequence, copy });
        }
        draft
    }

    /// Checks the size of an entry's event, adds it to the payloads, and returns its copy.
    fn add_event<S>(
        &mut self,
        entry: &ImportEntry<S>,
        copy: impl Fn(&Event, &S, u32) -> Result<T, ServiceError>,
    ) -> Result<T, ServiceError> {
        let event = entry.event.as_ref().map_err(Clone::clone)?;
        let bytes = Incoming::linked(event.clone(), true).bytes();
        if bytes > limit::EVENT_BYTES_MAX {
            return Err(too_large(bytes, limit::EVENT_BYTES_MAX));
        }
        let stored = event.stored();
        if stored.len() > limit::STORED_EVENT_BYTES_MAX {
            return Err(too_large(stored.len(), limit::STORED_EVENT_BYTES_MAX));
        }

        let ordinal = u32::try_from(self.payloads.len()).expect("the count was checked");
        let copied = copy(event, &entry.state, ordinal)?;
        self.payloads.push(stored);
        Ok(copied)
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
        for name in letter_queues(messages) {
            self.authorize_letter_source(principal, &catalog, name)
                .await?;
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
            let command = Import { origin, target };
            let proposal = Proposal {
                command,
                payloads: draft.payloads,
            };
            let imported = self.context.commit(queue.group, proposal).await?;
            let refusals = draft.refusals;
            Ok(imported.map(|imported| ImportResult { imported, refusals }))
        });
        imported.await
    }

    /// Authorizes the import of dead letters that name the queue `name` as their source. A redrive
    /// would send them there.
    async fn authorize_letter_source(
        self,
        principal: Principal,
        catalog: &Catalog,
        name: &str,
    ) -> Result<(), ServiceError> {
        let name = Name::new(name)
            .map_err(|error| ServiceError::problem("/items", "invalid_name", error.to_string()))?;
        let queue = Resource::Queue(name.as_str());
        let may_send = self.auth().authorize(principal, Action::Send, queue);
        let owner = catalog.owner(queue);

        // A link takes the dead letters of its name, even if it is inbound or is created later.
        let (account, short_name) = Account::split(name.as_str());
        if let Some(link_name) = link::Parts::link_name(short_name)
            && (owner.is_some() || !catalog.queues.contains_key(&name))
        {
            let link_name = account.map_or(link_name.into(), |account| account.full(link_name));
            self.auth()
                .authorize(principal, Action::Put, Resource::Link(&link_name))
                .await?;
        }

        match (may_send.await, owner.and_then(|link| link.parts())) {
            // A link's buffer accepts no sends. Its messages come from the topic, so the right to
            // publish there is required instead.
            (Err(error), Some(parts)) if error.code() == "in_use" => {
                let topic = Resource::Topic(parts.topic.as_str());
                self.auth()
                    .authorize(principal, Action::Publish, topic)
                    .await
            }
            (may_send, _) => may_send,
        }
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

        let attempt = |catalog: Arc<Catalog>| async move {
            let (route, subscription) =
                lookup::subscription(&catalog, list.topic, list.subscription)?;

            // A redrive fires a parked timer, which needs the same permission as setting a timer.
            let mut readable = events.iter().filter_map(|entry| entry.event.as_ref().ok());
            if readable
                .any(|event| timer::is_event_of(event, &route.topic.name, &subscription.name))
            {
                self.auth()
                    .authorize_destinations(principal, list.topic, &subscription.settings.config)
                    .await?;
            }

            let id = subscription.id;
            let draft = Draft::new(events, |_, state, payload| {
                let plugin = state.plugin.as_deref();
                let plugin = plugin.map(|plugin| cut(plugin, limit::PARK_DETAIL_BYTES_MAX));
                Ok(CopiedPark {
                    park: Park::new(
                        id,
                        payload,
                        state.code.clone(),
                        state.reason.clone(),
                        plugin,
                    ),
                    parked_at: state.parked_at,
                })
            });

            let command = Import {
                // The lists of a topic share one scope of keys.
                origin: key_of("parked import", format!("{id} {origin}").as_bytes()).key,
                target: ImportTarget::Parked(route.topic.id, id, draft.items),
            };
            let proposal = Proposal {
                command,
                payloads: draft.payloads,
            };
            let imported = self.context.commit(route.topic.group, proposal).await??;
            Ok(ImportResult {
                imported,
                refusals: draft.refusals,
            })
        };
        self.context.with_topic(list.topic, attempt).await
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

        // The sequences must ascend, and be exact as JSON numbers.
        let mut last = 0;
        for (index, entry) in entries.iter().enumerate() {
            let pointer = format!("/items/{index}/sequence");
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
            let events = entries.iter().filter_map(|entry| entry.event.clone().ok());
            let sizes = events.map(|event| Incoming::new(event).bytes());
            self.context.take_bytes(sizes)?;
        }
        Ok(catalog)
    }

    /// Converts a message for `queue`. `payload` is the ordinal of its event in the command.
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
            queue: (catalog.queues.get(&*letter.name)).map_or(NO_QUEUE, |source| source.id),
            name: self.context.account().full(&letter.name).into_owned(),
            reason: (letter.reason.as_deref())
                .map(|reason| cut(reason, limit::REJECT_REASON_BYTES_MAX)),
            cause: letter.cause.stored_at(self.context.format()),
            ..*letter
        });

        let mut metadata = queue.settings.config.kind.marks(event, "");
        metadata.stamp = self.stamp_seed().map_or(Stamp::None, Stamp::Random);
        // Dead letters do not expire. Neither does a message that the origin still holds after its
        // `expirytime`: it was redriven, or the origin does not know the attribute.
        metadata.expires_at = metadata
            .expires_at
            .filter(|time| letter.is_none() && *time > now);

        let has_digest = letter.is_some() || state.leased_until.is_some();
        Ok(CopiedMessage {
            payload,
            digest: has_digest.then(|| key_of("imported lease", &event.stored()).key),
            deliver_at: state.deliver_at,
            leased_until: state.leased_until,
            marks: metadata,
            letter: letter.map(Box::new),
        })
    }
}

/// Returns the names of the dead letters' source queues.
fn letter_queues(messages: &[ImportEntry<MessageState>]) -> BTreeSet<&str> {
    let letters = messages
        .iter()
        .filter_map(|message| message.state.letter.as_ref());
    letters.map(|letter| letter.name.as_str()).collect()
}

/// Truncates `text` to at most `bytes_max`, at a character boundary.
pub(crate) fn cut(text: &str, bytes_max: usize) -> String {
    text[..text.floor_char_boundary(bytes_max)].to_owned()
}
