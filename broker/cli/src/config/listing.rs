//! Reads the configuration of one account from a broker.

use std::collections::BTreeMap;

use anyhow::Result;
use serde_json::Value;

use crate::client::response::{Named, Pages, decode};
use crate::client::{Client, Endpoint};
use crate::resource::ReadOnly;
use crate::{KINDS, failure};

/// The one kind that does not belong to an account.
pub(super) const ACCOUNTS: &str = "accounts";

pub(super) const TOPICS: &str = "topics";

/// Subscriptions are keyed by topic and name, as in `orders/billing`.
pub(super) const SUBSCRIPTIONS: &str = "subscriptions";

/// The kinds of resource policies, each with the kind of its owners.
pub(super) const RESOURCE_POLICIES: [(&str, &str); 2] =
    [("queue_policies", "queues"), ("topic_policies", "topics")];

/// Configurations by kind and name; subscriptions by topic and name.
pub(crate) type Things = BTreeMap<String, BTreeMap<String, Value>>;

/// All kinds in an order that mostly works: things before those that need them.
pub(super) fn kinds() -> Vec<&'static str> {
    let [first @ .., links, last] = KINDS;
    let mut kinds = Vec::from(first);
    // A subscription may need what the policy of a queue allows. A link must not pull into a
    // topic before that has its subscriptions.
    kinds.extend(RESOURCE_POLICIES.map(|(kind, _)| kind));
    kinds.extend([SUBSCRIPTIONS, links, last]);
    kinds
}

/// Everything that the broker has.
pub(crate) async fn all(client: &mut Client) -> Result<Things> {
    let things = shown_in_own(client).await?;
    Ok(settings(things, &ReadOnly::fetch(client).await))
}

/// The resources of the client's own account, with the read-only fields.
pub(super) async fn shown_in_own(client: &mut Client) -> Result<Things> {
    // Only the default account may list accounts.
    let mut is_optional = |kind: &'static str, error: &anyhow::Error| {
        kind == ACCOUNTS && failure::is(error, "forbidden")
    };
    shown(client, &mut is_optional).await
}

/// The resources of another account than the client's own, with the read-only fields.
pub(super) async fn shown_in(client: &mut Client, account: &str) -> Result<Things> {
    let own = client.replace_account(Some(account.to_owned()));
    let things = shown(client, &mut |kind, _| kind == ACCOUNTS).await;
    client.replace_account(own);
    let mut things = things?;
    // Operators see the list of accounts in each of them.
    things.remove(ACCOUNTS);
    Ok(things)
}

/// Everything that the broker has, with the read-only fields. A kind that cannot be listed is empty
/// if `is_optional` accepts the error.
pub(crate) async fn shown(
    client: &mut Client,
    is_optional: &mut impl FnMut(&'static str, &anyhow::Error) -> bool,
) -> Result<Things> {
    let mut things = Things::new();
    for kind in KINDS {
        let own = match list(client, &Endpoint::of(["v1", kind])).await {
            // Brokers and policies from before links keep working.
            Err(error) if kind == "links" && failure::is(&error, "not_found") => BTreeMap::new(),
            Err(error) if is_optional(kind, &error) => BTreeMap::new(),
            Err(error) if kind == "links" && failure::is(&error, "forbidden") => {
                failure::note("links are omitted: you lack permission to list them");
                BTreeMap::new()
            }
            own => own?,
        };
        things.insert(kind.to_owned(), own);
    }
    // Leave out the built-in policies and alarms (version 0).
    for kind in ["policies", "alarms"] {
        let things = things.entry(kind.to_owned()).or_default();
        things.retain(|_, thing| thing["version"] != 0);
    }
    let subscriptions = subscriptions(client, &things[TOPICS]).await?;
    things.insert(SUBSCRIPTIONS.to_owned(), subscriptions);
    for (kind, of) in RESOURCE_POLICIES {
        let mut policies = BTreeMap::new();
        let owners = things[of].iter().filter(|(_, it)| it["has_policy"] == true);
        for (name, _) in owners {
            let policy = client.get(policy_of(of, name)).await?;
            policies.insert(name.clone(), policy);
        }
        things.insert(kind.to_owned(), policies);
    }
    Ok(things)
}

/// The subscriptions of these topics, by topic and name.
async fn subscriptions(
    client: &mut Client,
    topics: &BTreeMap<String, Value>,
) -> Result<BTreeMap<String, Value>> {
    let mut found = BTreeMap::new();
    if topics.is_empty() {
        return Ok(found);
    }
    let mut pages = Pages::new(Endpoint::of(["v1", SUBSCRIPTIONS]));
    loop {
        let items = match pages.next(client).await {
            Ok(Some(items)) => items,
            Ok(None) => return Ok(found),
            // The list of all topics is newer, and a policy can allow only those of single ones.
            Err(error) if ["not_found", "forbidden"].contains(&failure::code(&error)) => break,
            Err(error) => return Err(error),
        };
        for mut item in items {
            let topic = item
                .as_object_mut()
                .and_then(|it| it.remove("topic"))
                .unwrap_or_default();
            let name = decode::<Named>(&item)?.name;
            found.insert(
                format!("{}/{name}", topic.as_str().unwrap_or_default()),
                item,
            );
        }
    }
    for topic in topics.keys() {
        let endpoint = Endpoint::of(["v1", TOPICS, topic, SUBSCRIPTIONS]);
        let own = list(client, &endpoint).await?.into_iter();
        found.extend(own.map(|(name, config)| (format!("{topic}/{name}"), config)));
    }
    Ok(found)
}

/// The configurations without the read-only fields.
pub(crate) fn settings(mut things: Things, read_only: &ReadOnly) -> Things {
    for (kind, configs) in &mut things {
        for config in configs.values_mut() {
            *config = settings_of(kind, config, read_only);
        }
    }
    things
}

/// One configuration without the read-only fields.
pub(super) fn settings_of(kind: &str, shown: &Value, read_only: &ReadOnly) -> Value {
    let mut fields = read_only.settings(&path_of(kind), shown);
    fields.retain(|field, value| !is_shown_default(field, value));
    // Responses have only the names of these secrets. Without the member, a `PUT` keeps them.
    let secrets = match kind {
        "queues" => Some(("push", "headers")),
        "links" => Some(("remote", "credentials")),
        _ => None,
    };
    if let Some((field, member)) = secrets
        && let Some(Value::Object(holder)) = fields.get_mut(field)
    {
        holder.remove(member);
    }
    fields.into()
}

/// The kinds that have `paused` or `push.paused`.
pub(super) const PAUSABLE: [&str; 3] = ["queues", SUBSCRIPTIONS, "links"];

/// Whether a response has this default although the stored configuration omits it.
fn is_shown_default(field: &str, value: &Value) -> bool {
    match field {
        "content_deduplication" => *value == false,
        "rewind_seconds" => *value == 0,
        _ => false,
    }
}

/// The fixed segments in the path of a resource of this kind.
fn path_of(kind: &str) -> String {
    match RESOURCE_POLICIES.iter().find(|(own, _)| *own == kind) {
        Some((_, of)) => format!("{of}/policy"),
        None if kind == SUBSCRIPTIONS => format!("topics/{kind}"),
        None => kind.to_owned(),
    }
}

pub(super) fn policy_of(things: &str, name: &str) -> Endpoint {
    Endpoint::of(["v1", things, name, "policy"])
}

/// The things of a list by name.
pub(crate) async fn list(
    client: &mut Client,
    endpoint: &Endpoint,
) -> Result<BTreeMap<String, Value>> {
    let (mut pages, mut things) = (Pages::new(endpoint.clone()), BTreeMap::new());
    while let Some(items) = pages.next(client).await? {
        for item in items {
            things.insert(decode::<Named>(&item)?.name, item);
        }
    }
    Ok(things)
}
