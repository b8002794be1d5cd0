//! Reads a Millrace of any release. Every request is a `GET`, so the source does not change.

mod gaps;

use std::cmp::Reverse;

use anyhow::{Context as _, Result, anyhow};
use bytes::Bytes;
use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::Value;
use serde_json::value::RawValue;

use super::item::{DeadLetter, Gap, Inventory, Item, List, Page, Place, State};
use super::request::{self, Created, Listing};
use crate::client::profile::Profile;
use crate::client::response::{Page as Listed, decode};
use crate::client::{Client, Endpoint};
use crate::config::Resources;
use crate::failure::{Problem, Usage};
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
        let listed = request::list_all(&mut self.client).await;
        let Listing {
            mut inventory,
            shown,
            forbidden,
        } = listed.map_err(source_error)?;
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
        inventory.lists = lists(&shown)?;
        let gaps = self.gaps(&shown).await;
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
        let below = |segment| {
            let endpoint = self.list.owner().then(segment);
            (endpoint.query("limit", Some(PAGE_ITEMS))).query("after", Some(after))
        };
        let (items, next) = if let Place::Queue(_) = self.list.place {
            let page: Listed<Peeked> = read(self.client, &below("messages")).await?;
            let is_fifo = self.owner.kind.as_deref() == Some("fifo");
            let items = page.items.into_iter().map(|it| it.into_item(is_fifo));
            (items.collect::<Vec<_>>(), page.next)
        } else {
            let page: Listed<Parked> = read(self.client, &below("parked")).await?;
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
        let is_still = now.moving.is_none() && self.owner.moving.is_none();
        let is_same = self.list.origin == origin(&self.list.place, &now.created_at);
        if is_still && is_same && now.group == self.owner.group {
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
        let named = self.dead_letter_source.map(|queue| DeadLetter {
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
                deliver_at: self.visible_at.clone().filter(|_| is_delayed),
                leased_until: self.visible_at.filter(|_| self.state == "leased"),
                dead_letter: self.dead_letter.or(named),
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
fn lists(shown: &Resources) -> Result<Vec<List>> {
    let queues = &shown["queues"];
    let depth = |queue: &Value| {
        let next = |queue: &&Value| queues.get(queue["dead_letter"]["queue"].as_str()?);
        let chain = std::iter::successors(Some(queue), next);
        chain.take(queues.len()).count()
    };
    let plain = queues.iter().filter(|(_, it)| it["transactions"].is_null());
    let mut ordered = Vec::from_iter(plain);
    ordered.sort_by_cached_key(|(_, queue)| Reverse(depth(queue)));
    let queues = ordered.into_iter();
    let queues = queues.map(|(name, queue)| (Place::Queue(name.clone()), queue));
    let parked = shown["subscriptions"].iter();
    let parked = parked.map(|(name, shown)| (Place::Parked(subscription(name)), shown));
    let list = |(place, shown)| {
        let origin = origin(&place, &decode::<Created>(shown)?.created_at);
        Ok(List { place, origin })
    };
    let link_lists = outbound_links(shown)
        .map(|(name, own)| (Place::Parked(subscription(&own)), &shown["links"][name]));
    queues.chain(parked).chain(link_lists).map(list).collect()
}

/// Returns the outbound links, each with its subscription as `TOPIC/NAME`. The listing of
/// subscriptions omits those.
fn outbound_links(shown: &Resources) -> impl Iterator<Item = (&String, String)> {
    let links = shown.get("links").into_iter().flatten();
    let outbound = links.filter(|(_, it)| it["direction"] == "outbound");
    outbound.filter_map(|(name, it)| {
        Some((
            name,
            format!("{}/link.{name}", it["local"]["topic"].as_str()?),
        ))
    })
}

/// Builds the origin of a list. It omits the URL, so that an import can resume through any node or
/// address of the source.
fn origin(place: &Place, created: &str) -> String {
    match place {
        Place::Queue(name) => format!("millrace {name} {created}"),
        Place::Parked(it) => format!("millrace {}/{} {created}", it.topic, it.name),
    }
}

/// Parses a listing's key `TOPIC/NAME`.
fn subscription(key: &str) -> Subscription {
    let (topic, name) = key.split_once('/').unwrap_or_default();
    Subscription::new(topic.to_owned(), name.to_owned())
}

fn entries(queue: &Status) -> u64 {
    queue
        .counters
        .map_or(0, |it| it.ready + it.delayed + it.leased)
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
                 MILLRACE_FROM_TOKEN, --from-cert or --from-profile.",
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
