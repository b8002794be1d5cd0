//! Reads a Millrace of any release. Every request is a `GET`, so the source does not change.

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
use crate::config::Things;
use crate::failure::{Problem, Usage};
use crate::input::values::Subscription;
use crate::output::count;

/// Items that one request asks for.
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

/// The size of a subscription's backlog or plugin state.
#[derive(Default, Deserialize)]
struct Size {
    lag: Option<u64>,
    keys: Option<u64>,
    timers: Option<Timers>,
}

#[derive(Deserialize)]
struct Timers {
    pending: u64,
}

#[derive(Deserialize)]
struct ParkedType {
    event: Option<EventType>,
}

#[derive(Deserialize)]
struct EventType {
    #[serde(default)]
    r#type: String,
}

#[derive(Default, Deserialize)]
struct Link {
    counters: Size,
}

#[derive(Deserialize)]
struct Peeked {
    sequence: u64,
    state: String,
    enqueued_at: String,
    receive_count: u64,
    visible_at: Option<String>,
    dead_letter: Option<DeadLetter>,
    /// All that the first release shows of a dead letter.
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
        } = listed.map_err(of_source)?;
        // Only the default account may list accounts, and only it has any.
        for kind in forbidden.into_iter().filter(|kind| *kind != "accounts") {
            let why = "the source credentials lack permission to list them";
            inventory.gaps.push(Gap::new(kind, "*", why));
        }
        for topic in inventory.configs.entry("topics".to_owned()).or_default() {
            // The first release keeps no events, and shows that as 0.
            if let (_, Value::Object(config)) = topic {
                config.retain(|field, value| field != "retention_seconds" || *value != 0);
            }
        }
        inventory.lists = lists(&shown)?;
        let gaps = self.gaps(&shown).await;
        inventory.gaps.extend(gaps.map_err(of_source)?);
        Ok(inventory)
    }

    /// The stored data that no import route takes.
    async fn gaps(&mut self, shown: &Things) -> Result<Vec<Gap>> {
        let mut gaps = Vec::new();
        for (name, queue) in &shown["queues"] {
            let rewinds = queue["rewind_seconds"].as_u64().is_some_and(|it| it > 0);
            if !rewinds && queue["transactions"].is_null() {
                continue;
            }
            let status: Status = self.look(&Endpoint::of(["v1", "queues", name])).await?;
            if let Some(acked @ 1..) = status.counters.and_then(|it| it.rewindable) {
                let acked = count(acked, "acked message");
                gaps.push(Gap::new("queues", name, format!("{acked} to rewind to")));
            }
            if let (open @ 1.., false) = (entries(&status), queue["transactions"].is_null()) {
                let open = count(open, "open transaction");
                let detail = format!("{open}: commit or roll back in the source");
                gaps.push(Gap::new("queues", name, detail).failure());
            }
        }
        for (name, _) in (shown["topics"].iter()).filter(|(_, it)| it["retention_seconds"] != 0) {
            let topic = Endpoint::of(["v1", "topics", name]).query("usage", Some(true));
            let status: Status = self.look(&topic).await?;
            if let Some(kept @ 1..) = status.counters.and_then(|it| it.kept) {
                let detail = format!("{} for replays", count(kept, "retained event"));
                gaps.push(Gap::new("topics", name, detail));
            }
        }
        for (name, _) in (shown["subscriptions"].iter()).filter(|it| it.1["run"] == "from_events") {
            gaps.extend(self.cursor_gaps(name).await?);
        }
        for (name, subscription) in outbound_links(shown) {
            let link: Link = self.look(&Endpoint::of(["v1", "links", name])).await?;
            if let Some(lag @ 1..) = link.counters.lag {
                let detail = format!(
                    "{} not yet sent: let it drain in the source",
                    count(lag, "event")
                );
                gaps.push(Gap::new("links", name, detail).failure());
            }
            gaps.extend(self.state_gap(&subscription).await?);
        }
        gaps.extend(self.default_gaps(shown).await?);
        for name in shown["users"].keys() {
            let keys = Endpoint::of(["v1", "users", name, "keys"]);
            let keys: Option<Listed<IgnoredAny>> = self.look(&keys).await?;
            if let Some(keys @ 1..) = keys.map(|it| it.items.len()) {
                let noun = if keys == 1 { "key" } else { "keys" };
                let detail = format!("{keys} {noun}: create new ones with `millrace key create`");
                gaps.push(Gap::new("users", name, detail));
            }
        }
        Ok(gaps)
    }

    /// The behaviour that a source before format 3 has by default, and the target does not.
    async fn default_gaps(&mut self, shown: &Things) -> Result<Vec<Gap>> {
        let detail = "its `exists: false` also matches events without message attributes: \
                      update it in the target with `--absence lenient`";
        let mut gaps = Vec::new();
        for kind in ["subscriptions", "links"] {
            let affected = shown.get(kind).into_iter().flatten().filter(|(_, it)| {
                let filter = &it["filter"];
                filter["scope"] == "message"
                    && filter["match"].to_string().contains(r#""exists":false"#)
            });
            gaps.extend(affected.map(|(name, _)| Gap::new(kind, name, detail)));
        }
        let dropping = shown.get("links").into_iter().flatten().filter(|(_, it)| {
            let queue = it["local"]["queue"].as_str();
            let queue = queue.and_then(|name| shown["queues"].get(name));
            queue.is_some_and(|it| it["overflow"] == "drop_oldest")
        });
        let detail = "it lets its full queue drop: update it in the target with `--drop-oldest`";
        gaps.extend(dropping.map(|(name, _)| Gap::new("links", name, detail)));
        if !gaps.is_empty() {
            let cluster: Value = self.look(&Endpoint::of(["v1", "cluster"])).await?;
            gaps.retain(|_| cluster["format_version"].as_u64().is_some_and(|it| it < 3));
        }
        Ok(gaps)
    }

    async fn cursor_gaps(&mut self, name: &str) -> Result<Vec<Gap>> {
        let (subscription, mut gaps) = (subscription(name), Vec::new());
        let cursor: Size = self.look(&subscription.endpoint("cursor")).await?;
        if let Some(lag @ 1..) = cursor.lag {
            let lag = count(lag, "event");
            let detail = format!("{lag} not yet processed: let the source catch up");
            gaps.push(Gap::new("subscriptions", name, detail).failure());
        }
        let state = self.state_gap(name).await?;
        let timers = match cursor.timers {
            Some(Timers { pending }) => Some(count(pending, "pending timer")),
            // It is copied, but makes its output of the state, which is not.
            None if state.is_some() && self.has_parked_timer(&subscription).await? => {
                Some("the state of parked timers".to_owned())
            }
            None => None,
        };
        gaps.extend(timers.map(|timers| {
            let detail = format!(
                "{timers}: fire or redrive the timers in the source; or let the source catch up, \
                 pause both subscriptions, move the state with `millrace plugin state export` and \
                 `import`, `reset` it in the source, repeat this import, and then resume the target"
            );
            Gap::new("subscriptions", name, detail).failure()
        }));
        gaps.extend(state);
        Ok(gaps)
    }

    async fn has_parked_timer(&mut self, subscription: &Subscription) -> Result<bool> {
        let list = subscription
            .endpoint("parked")
            .query("limit", Some(PAGE_ITEMS));
        let mut after = None;
        loop {
            let page = list.clone().query("after", after);
            let Some(page) = self.look::<Option<Listed<ParkedType>>>(&page).await? else {
                return Ok(false);
            };
            let mut events = page.items.iter().filter_map(|it| it.event.as_ref());
            let has_timer = events.any(|it| it.r#type == "millrace.timer");
            if has_timer || page.next.is_none() {
                return Ok(has_timer);
            }
            after = page.next;
        }
    }

    async fn state_gap(&mut self, name: &str) -> Result<Option<Gap>> {
        let state = subscription(name).endpoint("state").query("limit", Some(1));
        let keys = self.look::<Size>(&state).await?.keys.filter(|it| *it > 0);
        let detail = keys.map(|keys| format!("the state of its plugin (keys: {keys})"));
        Ok(detail.map(|detail| Gap::new("subscriptions", name, detail)))
    }

    /// A document that only serves the report; empty if the source does not show it.
    async fn look<T: DeserializeOwned + Default>(&mut self, endpoint: &Endpoint) -> Result<T> {
        let is_denied = |it: &Problem| (400..500).contains(&it.status);
        match request::get(&mut self.client, endpoint).await {
            Err(error) if error.downcast_ref::<Problem>().is_some_and(is_denied) => {
                Ok(T::default())
            }
            response => decode(&response?.json()?),
        }
    }

    /// The bytes of a plugin version.
    pub(super) async fn component(&mut self, name: &str, version: &str) -> Result<Bytes> {
        let endpoint = Endpoint::of(["v1", "plugins", name, "versions", version]);
        let endpoint = endpoint.query("format", Some("wasm"));
        let response = request::get(&mut self.client, &endpoint).await;
        Ok(response.map_err(of_source)?.body)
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
    /// How many items the list had at the start, if the source shows that.
    pub(super) fn total(&self) -> Option<u64> {
        matches!(self.list.place, Place::Queue(_)).then(|| entries(&self.owner))
    }

    /// The items after a sequence, whatever their state.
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

    /// A queue that moves shows only some of its messages, and a new list of the same name counts
    /// from 1 again. In both cases the target's position would pass over items.
    async fn check_unchanged(&mut self) -> Result<()> {
        let now: Status = read(self.client, &self.list.owner()).await?;
        let is_still = now.moving.is_none() && self.owner.moving.is_none();
        let is_same = self.list.origin == origin(&self.list.place, &now.created_at);
        if is_still && is_same && now.group == self.owner.group {
            return Ok(());
        }
        let detail = "it is being moved or was replaced in the source";
        Err(Problem::found("queue_moving", detail).into())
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

/// The lists to copy. A queue comes before its dead-letter queue, so that a message that dies
/// meanwhile is not missed. Transactions are left out: their ids would change.
fn lists(shown: &Things) -> Result<Vec<List>> {
    let queues = &shown["queues"];
    let depth = |queue: &Value| {
        let next = |queue: &&Value| queues.get(queue["dead_letter"]["queue"].as_str()?);
        let chain = std::iter::successors(Some(queue), next);
        chain.take(queues.len()).count()
    };
    let mut ordered = Vec::from_iter(queues.iter().filter(|it| it.1["transactions"].is_null()));
    ordered.sort_by_cached_key(|(_, queue)| Reverse(depth(queue)));
    let queues = ordered.into_iter();
    let queues = queues.map(|(name, queue)| (Place::Queue(name.clone()), queue));
    let parked = shown["subscriptions"].iter();
    let parked = parked.map(|(name, shown)| (Place::Parked(subscription(name)), shown));
    let list = |(place, shown)| {
        let origin = origin(&place, &decode::<Created>(shown)?.created_at);
        Ok(List { place, origin })
    };
    let of_links = outbound_links(shown)
        .map(|(name, own)| (Place::Parked(subscription(&own)), &shown["links"][name]));
    queues.chain(parked).chain(of_links).map(list).collect()
}

/// The outbound links, each with its subscription as `TOPIC/NAME`, which no listing has.
fn outbound_links(shown: &Things) -> impl Iterator<Item = (&String, String)> {
    let links = shown.get("links").into_iter().flatten();
    let outbound = links.filter(|(_, it)| it["direction"] == "outbound");
    outbound.filter_map(|(name, it)| {
        Some((
            name,
            format!("{}/link.{name}", it["local"]["topic"].as_str()?),
        ))
    })
}

/// The origin leaves out the URL, so that any node and any address of the source continues an
/// import.
fn origin(place: &Place, created: &str) -> String {
    match place {
        Place::Queue(name) => format!("millrace {name} {created}"),
        Place::Parked(it) => format!("millrace {}/{} {created}", it.topic, it.name),
    }
}

/// The subscription that a listing names `TOPIC/NAME`.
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
    let response = request::get(client, endpoint).await.map_err(of_source)?;
    serde_json::from_slice(&response.body)
        .context("unexpected response from the source; is it a Millrace broker?")
}

/// Marks an error as the source's, and replaces the client's advice, which names the target's
/// flags.
fn of_source(error: anyhow::Error) -> anyhow::Error {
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
