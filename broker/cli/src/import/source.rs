//! Reads a Millrace of any release. Every request is a `GET`, so the source does not change. A
//! *list* is a queue, or the parked events of a subscription.

mod gaps;

use std::cmp::Reverse;

use anyhow::{Context as _, Result, anyhow};
use bytes::Bytes;
use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::Value;
use serde_json::value::RawValue;

use super::item::{DeadLetter, Gap, Inventory, Item, List, Page, Place, State};
use super::request::{self, CreationTime, Listing};
use crate::client::profile::Profile;
use crate::client::response::{Page as Listed, decode};
use crate::client::{Client, Endpoint, lookups};
use crate::config::Resources;
use crate::failure::{self, Problem, Usage};
use crate::input::values::Subscription;

/// The number of items in one page.
const PAGE_ITEMS: u32 = 1_000;

/// One account of the broker that is copied.
pub(super) struct Source {
    client: Client,
}

/// A list that is being read.
pub(super) struct Reader<'a> {
    client: &'a mut Client,
    list: &'a List,
    /// The queue or subscription when the reading began.
    owner: Status,
}

/// The state of a queue, topic or subscription. Each has only some of the fields.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Status {
    created_at: String,
    kind: Option<String>,
    group: Option<u32>,
    moving: Option<IgnoredAny>,
    counters: Option<Counters>,
}

#[derive(Clone, Copy, Default, Deserialize)]
#[serde(default)]
struct Counters {
    ready: u64,
    delayed: u64,
    leased: u64,
    rewindable: Option<u64>,
    kept: Option<u64>,
}

#[derive(Deserialize)]
/// A message of a queue, read without a lease.
struct Peeked {
    sequence: u64,
    state: String,
    enqueued_at: String,
    receive_count: u64,
    visible_at: Option<String>,
    dead_letter: Option<DeadLetter>,
    /// The source queue, which is all that release 0.1.0 shows of a dead letter.
    dead_letter_source: Option<String>,
    event: Box<RawValue>,
}

#[derive(Deserialize)]
struct Parked {
    sequence: u64,
    parked_at: String,
    code: String,
    reason: String,
    plugin: Option<String>,
    event: Box<RawValue>,
}

impl Source {
    pub(super) fn new(profile: &Profile) -> Result<Self, Usage> {
        let client = profile.client().map_err(|usage| {
            // Name the source's flags: `--from-ca` for `--ca`, and `--from` for `--server`.
            let why = usage.to_string().replacen("--", "--from-", 1);
            Usage::new(why.replacen("--from-server", "--from", 1))
        })?;
        Ok(Self { client })
    }

    pub(super) fn authority(&self) -> &str {
        self.client.authority()
    }

    /// Lists the resources, and finds out what cannot be copied.
    pub(super) async fn inventory(&mut self) -> Result<Inventory> {
        let listing = request::list_all(&mut self.client).await;
        let Listing {
            mut inventory,
            raw_resources: responses,
            forbidden,
        } = listing.map_err(source_error)?;
        // Only the default account may list accounts, and only it has any.
        for kind in forbidden.into_iter().filter(|kind| *kind != "accounts") {
            let why = "the source credentials lack permission to list them";
            inventory.gaps.push(Gap::new(kind, "*", why));
        }
        for topic in inventory.configs.entry("topics".to_owned()).or_default() {
            // Release 0.1.0 retains no events, and shows a retention of 0.
            if let (_, Value::Object(config)) = topic {
                config.retain(|field, value| field != "retention_seconds" || *value != 0);
            }
        }
        inventory.lists = lists(&responses)?;
        let gaps = self.gaps(&responses).await;
        inventory.gaps.extend(gaps.map_err(source_error)?);
        Ok(inventory)
    }

    /// Downloads the component of a plugin version.
    pub(super) async fn component(&mut self, name: &str, version: &str) -> Result<Bytes> {
        let endpoint = Endpoint::of(["v1", "plugins", name, "versions", version]);
        let endpoint = endpoint.query("format", Some("wasm"));
        let response = request::get(&mut self.client, &endpoint).await;
        Ok(response.map_err(source_error)?.body)
    }

    /// Downloads the JSON Lines of a lookup's version.
    pub(super) async fn table(&mut self, name: &str, version: &str) -> Result<Bytes> {
        let endpoint = lookups::endpoint(name, version).query("format", Some("rows"));
        let response = request::get(&mut self.client, &endpoint).await;
        let advice = "Provide credentials for the source that have lookup:use.";
        let error = match response {
            Ok(response) => return Ok(response.body),
            Err(error) if failure::has_code(&error, "forbidden") => error,
            Err(error) => return Err(source_error(error)),
        };
        Err(failure::with_advice(error, "forbidden", advice).context("cannot read the source"))
    }

    /// Begins to read a list.
    pub(super) async fn open<'a>(&'a mut self, list: &'a List) -> Result<Reader<'a>> {
        let client = &mut self.client;
        let owner = read(client, &list.owner()).await?;
        Ok(Reader {
            client,
            list,
            owner,
        })
    }
}

impl Reader<'_> {
    /// Returns the number of items that the list had at the start, if the source shows it.
    pub(super) fn total(&self) -> Option<u64> {
        matches!(self.list.place, Place::Queue(_)).then(|| entries(&self.owner))
    }

    /// Reads the next page of items after a sequence, in all states.
    pub(super) async fn page(&mut self, after: u64) -> Result<Page> {
        let endpoint_of = |segment| {
            let endpoint = self.list.owner().then(segment);
            (endpoint.query("limit", Some(PAGE_ITEMS))).query("after", Some(after))
        };
        let (items, next) = if let Place::Queue(_) = self.list.place {
            let page: Listed<Peeked> = read(self.client, &endpoint_of("messages")).await?;
            let is_fifo = self.owner.kind.as_deref() == Some("fifo");
            let items = page
                .items
                .into_iter()
                .map(|message| message.into_item(is_fifo));
            (items.collect::<Vec<_>>(), page.next)
        } else {
            let page: Listed<Parked> = read(self.client, &endpoint_of("parked")).await?;
            let items = page.items.into_iter().map(Parked::into_item);
            (items.collect(), page.next)
        };

        if !items.is_empty() || self.owner.moving.is_some() {
            self.check_unchanged().await?;
        }
        Ok(Page {
            is_last: next.is_none() || items.is_empty(),
            items,
        })
    }

    /// Fails if the list is being moved or was recreated. A moving queue shows only some of its
    /// messages, and a new list counts from 1 again, so the target's position would skip items.
    async fn check_unchanged(&mut self) -> Result<()> {
        let now: Status = read(self.client, &self.list.owner()).await?;
        let is_moving = now.moving.is_some() || self.owner.moving.is_some();
        let is_recreated = self.list.origin != origin(&self.list.place, &now.created_at);
        if !is_moving && !is_recreated && now.group == self.owner.group {
            return Ok(());
        }
        let detail = "it is being moved or was replaced in the source";
        Err(Problem::local("queue_moving", detail).into())
    }
}

impl Peeked {
    fn into_item(self, is_fifo: bool) -> Item {
        // A FIFO message that waits for its retry holds back its key. A delayed copy would not.
        let is_delayed = self.state == "delayed" && !(is_fifo && self.receive_count > 0);
        // For release 0.1.0, the unknown sequence and number of receives are 0.
        let legacy_dead_letter = self.dead_letter_source.map(|queue| DeadLetter {
            queue,
            sequence: 0,
            reason: "receives".to_owned(),
            detail: None,
            receives: 0,
            first_received_at: None,
            dead_at: self.enqueued_at,
        });

        Item {
            sequence: self.sequence,
            state: State::Message {
                deliver_at: if is_delayed {
                    self.visible_at.clone()
                } else {
                    None
                },
                leased_until: if self.state == "leased" {
                    self.visible_at
                } else {
                    None
                },
                dead_letter: self.dead_letter.or(legacy_dead_letter),
            },
            event: self.event,
        }
    }
}

impl Parked {
    fn into_item(self) -> Item {
        Item {
            sequence: self.sequence,
            state: State::Parked {
                parked_at: self.parked_at,
                code: self.code,
                reason: self.reason,
                plugin: self.plugin,
            },
            event: self.event,
        }
    }
}

/// Returns the lists to copy. A queue comes before its dead-letter queue, so that a message that is
/// dead-lettered meanwhile is not missed. Transactions are omitted, because their ids would change.
fn lists(responses: &Resources) -> Result<Vec<List>> {
    let queues = &responses["queues"];
    let chain_length = |queue: &Value| {
        let dead_letter_queue =
            |queue: &&Value| queues.get(queue["dead_letter"]["queue"].as_str()?);
        let chain = std::iter::successors(Some(queue), dead_letter_queue);
        // The limit ends a cycle.
        chain.take(queues.len()).count()
    };

    let mut ordered_queues = Vec::from_iter(queues);
    ordered_queues.retain(|(_, queue)| queue["transactions"].is_null());
    ordered_queues.sort_by_cached_key(|(_, queue)| Reverse(chain_length(queue)));

    let list = |place: Place, owner: &Value| {
        let origin = origin(&place, &decode::<CreationTime>(owner)?.created_at);
        anyhow::Ok(List { place, origin })
    };
    let mut lists = Vec::new();
    for (name, queue) in ordered_queues {
        lists.push(list(Place::Queue(name.clone()), queue)?);
    }
    for (name, owner) in &responses["subscriptions"] {
        lists.push(list(Place::Parked(subscription(name)), owner)?);
    }
    for (name, subscription_name) in outbound_links(responses) {
        let place = Place::Parked(subscription(&subscription_name));
        lists.push(list(place, &responses["links"][name])?);
    }
    Ok(lists)
}

/// Returns the outbound links, each with its subscription as `TOPIC/NAME`. The listing of
/// subscriptions omits those.
fn outbound_links(responses: &Resources) -> impl Iterator<Item = (&String, String)> {
    let links = responses.get("links").into_iter().flatten();
    let outbound = links.filter(|(_, link)| link["direction"] == "outbound");
    outbound.filter_map(|(name, link)| {
        let topic = link["local"]["topic"].as_str()?;
        Some((name, format!("{topic}/link.{name}")))
    })
}

/// Builds the name under which the target stores its position in a list. It omits the URL, so that
/// an import can resume through any node or address of the source.
fn origin(place: &Place, created: &str) -> String {
    match place {
        Place::Queue(name) => format!("millrace {name} {created}"),
        Place::Parked(subscription) => format!(
            "millrace {}/{} {created}",
            subscription.topic, subscription.name
        ),
    }
}

/// Parses a listing's key `TOPIC/NAME`.
fn subscription(key: &str) -> Subscription {
    let (topic, name) = key.split_once('/').unwrap_or_default();
    Subscription::new(topic.to_owned(), name.to_owned())
}

fn entries(queue: &Status) -> u64 {
    let counters = queue.counters.unwrap_or_default();
    counters.ready + counters.delayed + counters.leased
}

async fn read<T: DeserializeOwned>(client: &mut Client, endpoint: &Endpoint) -> Result<T> {
    let response = request::get(client, endpoint).await.map_err(source_error)?;
    serde_json::from_slice(&response.body)
        .context("unexpected response from the source; is it a Millrace broker?")
}

/// Marks an error as the source's, and replaces the client's advice, which names the target's
/// flags.
fn source_error(error: anyhow::Error) -> anyhow::Error {
    match error.downcast::<Problem>() {
        Ok(mut problem) => {
            problem.advice = matches!(problem.status, 401 | 403).then_some(
                "Provide credentials with list, get and peek permissions: --from-token-file, \
                 MILLRACE_FROM_TOKEN, --from-cert or --from-profile."
                    .into(),
            );
            anyhow::Error::new(problem).context("cannot read the source")
        }
        Err(error) => {
            let text = format!("{error:#}");
            let cause = text.lines().next().unwrap_or_default();
            anyhow!("cannot read the source: {cause}\n  Check --from, and for https --from-ca.")
        }
    }
}
