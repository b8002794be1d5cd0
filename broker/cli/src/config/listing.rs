//! Reads the configuration of one account from a broker.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use serde_json::Value;

use crate::catalog::queue::feed;
use crate::client::response::{Coverage, Named, Pages, decode};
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

/// Configurations by kind and name. The name of a subscription is `TOPIC/NAME`.
pub(crate) type Resources = BTreeMap<String, BTreeMap<String, Value>>;

/// The result of [`read_listed`].
pub(super) struct Listing {
    pub(super) resources: Resources,
    /// The kinds of which the caller may list only some names.
    pub(super) partial_kinds: BTreeSet<&'static str>,
}

/// Returns all kinds, in an order that satisfies most dependencies.
pub(super) fn kinds() -> Vec<&'static str> {
    let [leading_kinds @ .., links, last_kind] = KINDS;
    let mut kinds = Vec::from(leading_kinds);
    // A subscription may need what the policy of a queue allows. A link must not pull events into a
    // topic before the topic has its subscriptions.
    kinds.extend(RESOURCE_POLICIES.map(|(kind, _)| kind));
    kinds.extend([SUBSCRIPTIONS, links, last_kind]);
    kinds
}

/// Reads the settings of all resources in the client's account.
pub(crate) async fn all(client: &mut Client) -> Result<Resources> {
    let resources = read_own_account(client).await?;
    Ok(settings(resources, &ReadOnly::fetch(client).await))
}

/// Reads the resources of the client's own account, with their read-only fields.
pub(super) async fn read_own_account(client: &mut Client) -> Result<Resources> {
    // Only the default account may list accounts.
    let mut is_optional = |kind: &'static str, error: &anyhow::Error| {
        kind == ACCOUNTS && failure::has_code(error, "forbidden")
    };
    read_resources(client, &mut is_optional).await
}

/// Reads the resources of another account, with their read-only fields.
pub(super) async fn read_account(client: &mut Client, account: &str) -> Result<Resources> {
    let previous_account = client.replace_account(Some(account.to_owned()));
    let resources = read_resources(client, &mut |kind, _| kind == ACCOUNTS).await;
    client.replace_account(previous_account);
    let mut resources = resources?;
    // An operator can list the accounts from any account, but they belong to none.
    resources.remove(ACCOUNTS);
    Ok(resources)
}

/// Reads the resources of the selected account, with their read-only fields. A kind that cannot be
/// listed is empty if `is_optional` accepts the error.
pub(crate) async fn read_resources(
    client: &mut Client,
    is_optional: &mut impl FnMut(&'static str, &anyhow::Error) -> bool,
) -> Result<Resources> {
    let listing = read_listed(client, is_optional, Coverage::Complete, false).await?;
    Ok(listing.resources)
}

/// As [`read_resources`], optionally with dormant topics and subscriptions, which needs format 6.
pub(super) async fn read_listed(
    client: &mut Client,
    is_optional: &mut impl FnMut(&'static str, &anyhow::Error) -> bool,
    coverage: Coverage,
    with_dormant: bool,
) -> Result<Listing> {
    let dormant = with_dormant.then_some(true);
    let mut resources = Resources::new();
    let mut partial_kinds = BTreeSet::new();
    for kind in KINDS {
        let mut endpoint = Endpoint::of(["v1", kind]);
        if kind == TOPICS {
            endpoint = endpoint.query("dormant", dormant);
        }
        let mut pages = Pages::covering(endpoint, coverage);
        let configs = match read_pages(client, &mut pages).await {
            // Older brokers have no links, and older policies do not allow listing them.
            Err(error) if kind == "links" && failure::has_code(&error, "not_found") => {
                BTreeMap::new()
            }
            Err(error) if is_optional(kind, &error) => BTreeMap::new(),
            Err(error) if kind == "links" && failure::has_code(&error, "forbidden") => {
                failure::note("links are omitted: you lack permission to list them");
                BTreeMap::new()
            }
            configs => configs?,
        };
        resources.insert(kind.to_owned(), configs);
        if pages.is_partial() {
            partial_kinds.insert(kind);
        }
    }

    // Leave out the built-in policies and alarms (version 0).
    for kind in ["policies", "alarms"] {
        let resources = resources.entry(kind.to_owned()).or_default();
        resources.retain(|_, resource| resource["version"] != 0);
    }

    // A team that sees no topic may still have subscriptions on those of others.
    let mut all_subscriptions = BTreeMap::new();
    if !resources[TOPICS].is_empty() || partial_kinds.contains(TOPICS) {
        let endpoint = Endpoint::of(["v1", SUBSCRIPTIONS]).query("dormant", dormant);
        let mut pages = Pages::covering(endpoint, coverage);
        all_subscriptions = subscriptions(client, &mut pages, &resources[TOPICS], dormant).await?;
        if pages.is_partial() {
            partial_kinds.insert(SUBSCRIPTIONS);
        }
    }
    resources.insert(SUBSCRIPTIONS.to_owned(), all_subscriptions);

    for (kind, owner_kind) in RESOURCE_POLICIES {
        let mut policies = BTreeMap::new();
        let owners = resources[owner_kind].iter();
        for (name, _) in owners.filter(|(_, owner)| owner["has_policy"] == true) {
            let policy = client.get(policy_of(owner_kind, name)).await?;
            policies.insert(name.clone(), policy);
        }
        resources.insert(kind.to_owned(), policies);
    }
    Ok(Listing {
        resources,
        partial_kinds,
    })
}

/// The number of the default account.
pub(super) const DEFAULT_ACCOUNT: &str = "000000000000";

/// Returns the account that the client has selected, unless it is the default one.
pub(super) fn selected_account(client: &Client) -> Option<String> {
    let account = client
        .account()
        .filter(|account| *account != DEFAULT_ACCOUNT);
    account.map(str::to_owned)
}

/// Reads the subscriptions in `pages`, or else those of `topics`, keyed by `TOPIC/NAME`.
pub(super) async fn subscriptions(
    client: &mut Client,
    pages: &mut Pages,
    topics: &BTreeMap<String, Value>,
    dormant: Option<bool>,
) -> Result<BTreeMap<String, Value>> {
    let mut subscriptions = BTreeMap::new();
    loop {
        let items = match pages.next(client).await {
            Ok(Some(items)) => items,
            Ok(None) => return Ok(subscriptions),
            // Older brokers lack this route, and a policy may allow only single topics.
            Err(error) if ["not_found", "forbidden"].contains(&failure::code(&error)) => break,
            Err(error) => return Err(error),
        };
        for mut item in items {
            let topic = item
                .as_object_mut()
                .and_then(|fields| fields.remove("topic"));
            let topic = topic.as_ref().and_then(Value::as_str).unwrap_or_default();
            let name = decode::<Named>(&item)?.name;
            subscriptions.insert(format!("{topic}/{name}"), item);
        }
    }

    // Fall back to one listing for each topic.
    for topic in topics.keys() {
        let endpoint = Endpoint::of(["v1", TOPICS, topic, SUBSCRIPTIONS]).query("dormant", dormant);
        let configs = list(client, &endpoint).await?.into_iter();
        subscriptions.extend(configs.map(|(name, config)| (format!("{topic}/{name}"), config)));
    }
    Ok(subscriptions)
}

/// Removes the read-only fields from all configurations.
pub(crate) fn settings(mut resources: Resources, read_only: &ReadOnly) -> Resources {
    for (kind, configs) in &mut resources {
        for config in configs.values_mut() {
            *config = settings_of(kind, config, read_only);
        }
    }
    resources
}

/// Removes the read-only fields from one configuration.
pub(super) fn settings_of(kind: &str, response: &Value, read_only: &ReadOnly) -> Value {
    let mut fields = read_only.settings(&path_of(kind), response);
    fields.retain(|field, value| !is_shown_default(field, value));
    if crate::input::trial::is_in_change(response) {
        fields.retain(|field, _| field != "canary" && field != "admission_canary");
    }
    if let Some(push) = fields.get_mut("push") {
        feed::trim_relay(push);
    }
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

/// Returns whether a response has this default although the stored configuration omits it.
fn is_shown_default(field: &str, value: &Value) -> bool {
    match field {
        "content_deduplication" => *value == false,
        "rewind_seconds" => *value == 0,
        "history" => *value == true,
        _ => false,
    }
}

/// Returns the fixed segments in the path of a resource of this kind.
fn path_of(kind: &str) -> String {
    let mut policies = RESOURCE_POLICIES.iter();
    match policies.find(|(policy_kind, _)| *policy_kind == kind) {
        Some((_, owner_kind)) => format!("{owner_kind}/policy"),
        None if kind == SUBSCRIPTIONS => format!("topics/{kind}"),
        None => kind.to_owned(),
    }
}

pub(super) fn policy_of(owner_kind: &str, name: &str) -> Endpoint {
    Endpoint::of(["v1", owner_kind, name, "policy"])
}

/// Reads all pages of a list, keyed by name.
pub(crate) async fn list(
    client: &mut Client,
    endpoint: &Endpoint,
) -> Result<BTreeMap<String, Value>> {
    read_pages(client, &mut Pages::new(endpoint.clone())).await
}

pub(super) async fn read_pages(
    client: &mut Client,
    pages: &mut Pages,
) -> Result<BTreeMap<String, Value>> {
    let mut resources = BTreeMap::new();
    while let Some(items) = pages.next(client).await? {
        for item in items {
            resources.insert(decode::<Named>(&item)?.name, item);
        }
    }
    Ok(resources)
}
