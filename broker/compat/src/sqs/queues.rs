//! The SQS actions that manage queues.

use std::collections::BTreeMap;
use std::sync::Arc;

use millrace_model::auth::access::ResourcePolicyConfig;
use millrace_model::catalog::Queue;
use millrace_model::document;
use millrace_model::{Name, QueueConfig, Refusal};
use millrace_service::{ServiceError, Span};
use serde::Deserialize;
use serde_json::{Value, json};

use super::attributes::{self, Attributes};
use super::policy::{self, ALLOW, NO_TARGET, REDRIVE};
use super::{permissions, strict};
use crate::aws::action::Output;
use crate::aws::call::{Call, missing_queue};
use crate::aws::fault::{Fault, Kind};
use crate::aws::permissions::POLICY;
use crate::aws::{list, number};
use crate::precondition::retry_conflicts;

/// The longest name of a queue, in bytes.
const NAME_BYTES_MAX: usize = 80;

/// The maximum number of queues of one page.
const PAGE_MAX: i64 = 1_000;

/// The suffix of the names of FIFO queues.
const FIFO: &str = ".fifo";

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Request {
    queue_name: Option<String>,
    #[serde(rename = "QueueOwnerAWSAccountId")]
    owner: Option<String>,
    queue_url: Option<String>,
    #[serde(deserialize_with = "list::read")]
    attributes: Attributes,
    #[serde(deserialize_with = "list::read")]
    attribute_names: Vec<String>,
    #[serde(alias = "tags", deserialize_with = "list::read")]
    tags: BTreeMap<String, String>,
    queue_name_prefix: Option<String>,
    #[serde(deserialize_with = "number::read")]
    max_results: Option<i64>,
    next_token: Option<String>,
}

/// `CreateQueue`. If the queue exists already, it must have the requested attributes.
pub(super) async fn create(call: &Call) -> Result<Output, Fault> {
    let request: Request = call.input()?;
    let requested_name = request.queue_name.as_deref().unwrap_or("");
    let name = queue_name(requested_name, &request.attributes)?;

    let mut config = QueueConfig::default();
    attributes::set(call, requested_name, &mut config, &request.attributes)?;
    strict::check_attributes(call, &config, &request.attributes)?;
    strict::check_tags(call, &request.tags)?;
    attributes::set_tags(requested_name, &mut config, &request.tags)?;
    let policy = read_policy(call, &name, &request.attributes).await?;

    strict::check_create(call, &name).await?;
    match call.create::<Queue>(name.clone(), config).await {
        Ok(_) => set_policy(call, &name, policy).await?,
        Err(error) if error.code() == "precondition_failed" => {
            let existing = call.get::<Queue>(name.as_str()).await?;
            check_same(call, &existing, &request.attributes)?;
        }
        Err(error) => return Err(config_fault(error, requested_name, &request.attributes)),
    }

    let shape = json!({ "QueueUrl": call.queue_url(name.as_str()) });
    Ok(Output::new(&shape))
}

/// Parses the `Policy` attribute, so that an invalid one fails the request before any change.
async fn read_policy(
    call: &Call,
    name: &Name,
    attributes: &Attributes,
) -> Result<Option<ResourcePolicyConfig>, Fault> {
    let Some((_, text)) = attributes.iter().find(|(name, _)| name.trim() == POLICY) else {
        return Ok(None);
    };
    let editor = permissions::editor(call, name.clone());
    editor.parse(text).await.map(Some)
}

async fn set_policy(
    call: &Call,
    name: &Name,
    policy: Option<ResourcePolicyConfig>,
) -> Result<(), Fault> {
    match policy {
        Some(policy) => permissions::editor(call, name.clone()).set(policy).await,
        None => Ok(()),
    }
}

/// Validates the name of a new queue.
fn queue_name(name: &str, attributes: &Attributes) -> Result<Name, Fault> {
    let is_fifo = attributes::fifo_flag(attributes)? == Some(true);
    let stem = if is_fifo {
        name.strip_suffix(FIFO).unwrap_or("")
    } else {
        name
    };
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"_-".contains(&byte);
    let is_name = !stem.is_empty() && stem.bytes().all(is_allowed) && name.len() <= NAME_BYTES_MAX;
    if is_name && let Ok(name) = Name::new(name) {
        return Ok(name);
    }

    let message = if is_fifo {
        "The name of a FIFO queue can only include alphanumeric characters, hyphens, or \
         underscores, must end with .fifo suffix and be 1 to 80 in length."
    } else {
        "Can only include alphanumeric characters, hyphens, or underscores. 1 to 80 in length"
    };
    Err(Fault::parameter(message))
}

/// Checks that an existing queue has the attributes of a `CreateQueue` request.
fn check_same(call: &Call, queue: &Queue, requested: &Attributes) -> Result<(), Fault> {
    let queue_name = queue.name.as_str();
    let existing = attributes::normalized(call, queue_name, queue.settings.config.clone());
    for (name, value) in requested {
        let mut config = existing.clone();
        let single = [(name.clone(), value.clone())].into();
        attributes::set(call, queue_name, &mut config, &single)?;
        let config = attributes::normalized(call, queue_name, config);
        if config != existing || (name == POLICY && !has_policy(call, queue, value)) {
            let message = format!(
                "A queue already exists with the same name and a different value for attribute \
                 {name}"
            );
            return Err(Fault::new(&Kind::QUEUE_EXISTS, message));
        }
    }
    Ok(())
}

/// Compares a queue's policy with `requested`, ignoring JSON formatting.
fn has_policy(call: &Call, queue: &Queue, requested: &str) -> bool {
    let parse_json = |text: &str| document::value(text.as_bytes()).ok();
    let current = attributes::document(call, queue);
    current.and_then(|text| parse_json(&text)) == parse_json(requested)
}

/// Translates the broker's refusal of these attributes of `queue` to an AWS error.
fn config_fault(error: ServiceError, queue: &str, attributes: &Attributes) -> Fault {
    let ServiceError::Refused(refusal) = &error else {
        return error.into();
    };

    let has_redrive = attributes.contains_key(REDRIVE);
    let (attribute, reason) = match refusal {
        Refusal::DeadLetterNotAllowed { to, from } if to == queue || !has_redrive => (
            ALLOW,
            format!(
                "This queue is used by the {REDRIVE} of queue {from}: change that policy first."
            ),
        ),
        Refusal::DeadLetterNotAllowed { to, .. } => (REDRIVE, policy::not_allowed(to)),
        Refusal::KindsDiffer(_) => (
            REDRIVE,
            "Dead-letter queue must be same type of queue as the source.".to_owned(),
        ),
        Refusal::QueueNotFound(_) if has_redrive => (REDRIVE, NO_TARGET.to_owned()),
        Refusal::DeadLetterCycle(_) | Refusal::AlreadyExists(_) if has_redrive => {
            (REDRIVE, refusal.to_string())
        }
        _ => return error.into(),
    };

    let text = attributes.get(attribute).map_or("", String::as_str);
    Fault::value(attribute, text, &reason)
}

/// `GetQueueUrl`.
pub(super) async fn get_url(call: &Call) -> Result<Output, Fault> {
    let request: Request = call.input()?;
    let name = request.queue_name;
    let name = name.ok_or_else(|| Fault::missing("QueueName"))?;
    if request
        .owner
        .is_some_and(|owner| owner != call.settings.account)
    {
        return Err(missing_queue());
    }
    let queue = call.get::<Queue>(&name).await.map_err(to_fault)?;
    let shape = json!({ "QueueUrl": call.queue_url(queue.name.as_str()) });
    Ok(Output::new(&shape))
}

/// Reports an invalid name as a missing queue.
fn to_fault(error: ServiceError) -> Fault {
    match error.code() {
        "invalid_name" => missing_queue(),
        _ => error.into(),
    }
}

/// `GetQueueAttributes`.
pub(super) async fn get_attributes(call: &Call) -> Result<Output, Fault> {
    let request: Request = call.input()?;
    let name = call.queue_name(request.queue_url.as_deref())?;
    let counted = call.catalog().counted_queue(call.principal, name).await;
    let counted = counted.map_err(to_fault)?;
    attributes::check_names(&request.attribute_names)?;
    let config = &counted.queue.settings.config;
    strict::check_names(call, config, &request.attribute_names)?;

    let is_requested = |name: &String| {
        let mut names = request.attribute_names.iter();
        names.any(|requested| {
            requested == name || (requested == "All" && attributes::is_standard_attribute(name))
        })
    };
    let mut selected = attributes::describe(call, &counted.queue, &counted.counters);
    selected.retain(|(name, _)| is_requested(name));
    let selected = BTreeMap::from_iter(selected);
    if selected.is_empty() {
        return Ok(Output::empty());
    }
    Ok(Output::new(&json!({ "Attributes": selected })))
}

/// `SetQueueAttributes`.
pub(super) async fn set_attributes(call: &Call) -> Result<Output, Fault> {
    let request: Request = call.input()?;
    let name = call.queue_name(request.queue_url.as_deref())?;
    let queue_name = Name::new(name).map_err(|_| missing_queue())?;
    let policy = read_policy(call, &queue_name, &request.attributes).await?;
    let sources = if request.attributes.contains_key(ALLOW) {
        call.source_queues(name).await.map_err(to_fault)?
    } else {
        Vec::new()
    };
    let edited = edit(call, name, &request.attributes, |config| {
        attributes::check_kind(config, &request.attributes)?;
        attributes::set(call, name, config, &request.attributes)?;
        policy::keep_sources(call, config, &sources);
        strict::check_attributes(call, config, &request.attributes)
    });
    edited.await?;
    set_policy(call, &queue_name, policy).await?;
    Ok(Output::empty())
}

/// Changes a part of the configuration of a queue, and retries after a concurrent change.
/// `attributes` are the attributes that the client sets, for error messages.
pub(super) async fn edit(
    call: &Call,
    name: &str,
    attributes: &Attributes,
    change: impl Fn(&mut QueueConfig) -> Result<(), Fault>,
) -> Result<Arc<Queue>, Fault> {
    retry_conflicts(|| async {
        let queue = call.get::<Queue>(name).await.map_err(to_fault)?;
        let mut config = queue.settings.config.clone();
        change(&mut config)?;
        let put = call.update(&*queue, config).await;
        put.map_err(|error| config_fault(error, name, attributes))
    })
    .await
}

/// `ListQueues`.
pub(super) async fn list(call: &Call) -> Result<Output, Fault> {
    let request: Request = call.input()?;
    let max = request.max_results;
    check_page(max)?;
    let after = decode_token(request.next_token.as_deref())?;
    let prefix = request.queue_name_prefix.unwrap_or_default();

    let span = Span {
        prefix: &prefix,
        after: &after,
        limit: page_size(None),
        with_dormant: false,
        only_visible: false,
    };
    let mut queues = call.catalog().list::<Queue>(call.principal, span).await?;

    let page = page_size(max) as usize;
    // SQS returns a token only if the request has `MaxResults`.
    let has_token = max.is_some() && queues.len() > page;
    let next = has_token.then(|| queues[page - 1].name.to_string());
    queues.truncate(page);
    let urls = queues
        .iter()
        .map(|queue| call.queue_url(queue.name.as_str()));
    Ok(Output::new(&build_page("QueueUrls", urls.collect(), next)))
}

fn check_page(max: Option<i64>) -> Result<(), Fault> {
    if let Some(max) = max
        && !(1..=PAGE_MAX).contains(&max)
    {
        let reason = format!("MaxResults must be between 1 and {PAGE_MAX}.");
        return Err(Fault::value("MaxResults", max, &reason));
    }
    Ok(())
}

fn page_size(max: Option<i64>) -> u32 {
    u32::try_from(max.unwrap_or(PAGE_MAX)).unwrap_or(1)
}

/// Decodes a `NextToken`: the name after which the next page begins.
fn decode_token(token: Option<&str>) -> Result<String, Fault> {
    let Some(token) = token else {
        return Ok(String::new());
    };
    list::decode_token(token).ok_or_else(|| Fault::parameter("Invalid or expired next token."))
}

/// Builds a page of URLs. An empty list and a missing token are omitted.
fn build_page(name: &str, urls: Vec<String>, next: Option<String>) -> Value {
    let mut page = json!({});
    if !urls.is_empty() {
        page[name] = urls.into();
    }
    if let Some(next) = next {
        page["NextToken"] = list::encode_token(&next).into();
    }
    page
}

/// `ListDeadLetterSourceQueues`.
pub(super) async fn sources(call: &Call) -> Result<Output, Fault> {
    let request: Request = call.input()?;
    let name = call.queue_name(request.queue_url.as_deref())?;
    let mut sources = call.source_queues(name).await.map_err(to_fault)?;
    if call.settings.is_strict {
        check_page(request.max_results)?;
    }

    if let Some(queue) = call.known_queue(name)
        && policy::targets_itself(call, name, &queue.settings.config)
    {
        sources.push(queue.name.clone());
        sources.sort();
    }

    let after = decode_token(request.next_token.as_deref())?;
    sources.retain(|source| source.as_str() > after.as_str());
    let page = page_size(request.max_results) as usize;
    let has_more = sources.len() > page;
    sources.truncate(page);
    let last = if has_more { sources.last() } else { None };
    let next = last.map(Name::to_string);

    let urls = sources.iter().map(|name| call.queue_url(name.as_str()));
    // Unlike `ListQueues`, this action returns its list even when it is empty.
    let mut response = build_page("queueUrls", Vec::new(), next);
    response["queueUrls"] = urls.collect();
    Ok(Output::new(&response))
}

/// `PurgeQueue`.
pub(super) async fn purge(call: &Call) -> Result<Output, Fault> {
    let request: Request = call.input()?;
    let name = call.queue_name(request.queue_url.as_deref())?;
    strict::check_purge(call, name).await?;
    let purged = call.messaging().purge(call.principal, name, None).await;
    purged.map_err(to_fault)?;
    Ok(Output::empty())
}

/// `DeleteQueue`. Subscriptions and redrive policies that would block the deletion are removed too:
/// AWS never says that a queue is in use.
pub(super) async fn delete(call: &Call) -> Result<Output, Fault> {
    let request: Request = call.input()?;
    let name = call.queue_name(request.queue_url.as_deref())?;
    let name = Name::new(name).map_err(|_| missing_queue())?;
    call.catalog()
        .delete_used_queue(call.principal, name)
        .await?;
    Ok(Output::empty())
}
