//! Topics: create, show, change, list, delete.

use std::collections::BTreeMap;

use millrace_model::catalog::Topic;
use millrace_model::{Name, TopicConfig, document};
use millrace_service::Precondition;
use serde::Deserialize;
use serde_json::json;

use super::fault::By;
use super::{attributes, catalog, delivery, endpoint, fault, list, permissions, strict, tags};
use crate::aws::action::Output;
use crate::aws::call::Call;
use crate::aws::fault::Fault;
use crate::aws::permissions::POLICY;

/// The suffix of the names of FIFO topics.
const FIFO: &str = ".fifo";

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Request {
    name: String,
    topic_arn: Option<String>,
    #[serde(deserialize_with = "list::read")]
    attributes: BTreeMap<String, String>,
    #[serde(deserialize_with = "list::read")]
    tags: BTreeMap<String, String>,
    // `aws::form` renames `AttributeName` to the plural, because it is a list in SQS.
    #[serde(alias = "AttributeNames")]
    attribute_name: String,
    attribute_value: String,
    next_token: Option<String>,
}

impl Request {
    fn topic<'a>(&'a self, call: &Call) -> Result<&'a str, Fault> {
        call.topic_of("TopicArn", self.topic_arn.as_deref())
    }
}

/// `CreateTopic`. If the topic exists already, it must have the requested attributes and tags.
pub(super) async fn create(call: &Call) -> Result<Output, Fault> {
    let request: Request = call.input()?;
    let is_fifo = request.attributes.get("FifoTopic");
    let is_fifo = attributes::optional_flag("FifoTopic", is_fifo.map_or("", String::as_str))?;
    let name = topic_name(&request.name, is_fifo)?;
    let mut config = TopicConfig {
        key_required: is_fifo,
        ..TopicConfig::default()
    };
    for (name, value) in &request.attributes {
        if let Some(why) = strict::attribute_problem(call, is_fifo, name, value) {
            return Err(By::Create.invalid(&why));
        }
    }
    strict::tags(call, &request.tags)?;
    attributes::set(&mut config, &request.attributes)?;
    tags::put(&mut config, request.tags.clone())?;
    let guarded = permissions::of(call, name.clone());
    let policy = match request.attributes.get(POLICY) {
        Some(text) => Some(guarded.read(text).await?),
        None => None,
    };
    match call.create::<Topic>(name.clone(), config).await {
        Ok(_) => {
            if let Some(policy) = policy {
                guarded.set(policy).await?;
            }
        }
        Err(denied) if denied.code() == "precondition_failed" => {
            let present = call.get::<Topic>(name.as_str()).await?;
            check_same(call, &present, is_fifo, &request)?;
        }
        Err(denied) => return Err(denied.into()),
    }
    let arn = call.topic_arn(name.as_str());
    Ok(Output::of(&json!({ "TopicArn": arn })))
}

/// The name of a new topic.
fn topic_name(name: &str, is_fifo: bool) -> Result<Name, Fault> {
    let letters = name.strip_suffix(FIFO).filter(|_| is_fifo);
    let is_letter = |it: u8| it.is_ascii_alphanumeric() || b"_-".contains(&it);
    let is_name = |it: &str| !it.is_empty() && it.bytes().all(is_letter);
    let is_good = is_name(letters.unwrap_or(name)) && letters.is_some() == is_fifo;
    let good = Name::new(name).ok().filter(|_| is_good);
    good.ok_or_else(|| fault::parameter("Topic Name"))
}

/// Checks that an existing topic has the attributes and tags of a `CreateTopic` request.
fn check_same(call: &Call, topic: &Topic, is_fifo: bool, request: &Request) -> Result<(), Fault> {
    let present = &topic.settings.config;
    let mut config = present.clone();
    let mut wanted = request.attributes.clone();
    wanted.retain(|name, value| !attributes::is_default(present, name, value));
    attributes::set(&mut config, &wanted)?;
    let read = |text: &str| document::value(text.as_bytes()).ok();
    let own = || attributes::policy(call, topic).and_then(|text| read(&text));
    let policy = request.attributes.get(POLICY);
    if config != *present
        || policy.is_some_and(|text| read(text) != own())
        || (request.attributes.contains_key("FifoTopic") && is_fifo != present.key_required)
    {
        let what = "Attributes Reason: Topic already exists with different attributes";
        return Err(fault::parameter(what));
    }
    tags::put(&mut config, request.tags.clone())?;
    if config != *present {
        let what = "Tags Reason: Topic already exists with different tags";
        return Err(fault::parameter(what));
    }
    Ok(())
}

/// `GetTopicAttributes`.
pub(super) async fn show(call: &Call) -> Result<Output, Fault> {
    let request: Request = call.input()?;
    let name = request.topic(call)?;
    let topic = call.get::<Topic>(name).await?;
    let subscriptions = catalog::subscriptions(call, name).await?;
    let shown = attributes::of(call, &topic, &subscriptions);
    Ok(Output::of(&json!({ "Attributes": shown })))
}

/// `SetTopicAttributes`.
pub(super) async fn change(call: &Call) -> Result<Output, Fault> {
    let request: Request = call.input()?;
    let name = request.topic(call)?;
    if request.attribute_name == POLICY {
        let name = Name::new(name).map_err(|_| fault::no_topic())?;
        let guarded = permissions::of(call, name);
        let policy = guarded.read(&request.attribute_value).await?;
        guarded.set(policy).await?;
        return Ok(Output::nothing());
    }
    let (attribute, value) = (&request.attribute_name, &request.attribute_value);
    catalog::edit_topic(call, name, |config| {
        match strict::attribute_problem(call, config.key_required, attribute, value) {
            Some(why) => Err(By::Set.invalid(&why)),
            None => attributes::set_one(config, By::Set, attribute, value),
        }
    })
    .await?;
    if attribute == delivery::NAME {
        endpoint::apply_topic_policy(call, name).await?;
    }
    Ok(Output::nothing())
}

/// `ListTopics`.
pub(super) async fn list(call: &Call) -> Result<Output, Fault> {
    let request: Request = call.input()?;
    let after = list::after(request.next_token.as_deref())?;
    let span = list::span(&after);
    let topics = call.catalog().list::<Topic>(call.principal, span).await?;
    let shown = topics.iter().take(list::PAGE).map(|topic| {
        let arn = call.topic_arn(topic.name.as_str());
        json!({ "TopicArn": arn })
    });
    let mut page = json!({ "Topics": shown.collect::<Vec<_>>() });
    if topics.len() > list::PAGE {
        let last = &topics[list::PAGE - 1].name;
        page["NextToken"] = list::token(last.as_str()).into();
    }
    Ok(Output::of(&page))
}

/// `DeleteTopic`, with its subscriptions. A missing topic is not an error.
pub(super) async fn delete(call: &Call) -> Result<Output, Fault> {
    let request: Request = call.input()?;
    let name = request.topic(call)?;
    let Ok(name) = Name::new(name) else {
        return Ok(Output::nothing());
    };
    let any = Precondition::default();
    let deleted = call
        .catalog()
        .delete_topic_cascading(call.principal, name.clone(), &any);
    if let Err(denied) = deleted.await
        && denied.code() != "topic_not_found"
    {
        return Err(denied.into());
    }
    endpoint::remove_all(call, &name).await?;
    Ok(Output::nothing())
}
