//! The SNS actions that manage topics.

use std::collections::BTreeMap;

use millrace_model::catalog::Topic;
use millrace_model::{Name, TopicConfig, document};
use millrace_service::Precondition;
use serde::Deserialize;
use serde_json::json;

use super::fault::SetBy;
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
    let is_fifo = match request.attributes.get("FifoTopic") {
        Some(text) => attributes::optional_flag("FifoTopic", text)?,
        None => false,
    };
    let name = topic_name(&request.name, is_fifo)?;

    let mut config = TopicConfig {
        key_required: is_fifo,
        ..TopicConfig::default()
    };
    for (name, value) in &request.attributes {
        if let Some(why) = strict::attribute_problem(call, is_fifo, name, value) {
            return Err(SetBy::Create.invalid_value(&why));
        }
    }
    strict::check_tags(call, &request.tags)?;
    attributes::set(&mut config, &request.attributes)?;
    tags::put(&mut config, request.tags.clone())?;

    let editor = permissions::editor(call, name.clone());
    let policy = match request.attributes.get(POLICY) {
        Some(text) => Some(editor.parse(text).await?),
        None => None,
    };

    match call.create::<Topic>(name.clone(), config).await {
        Ok(_) => {
            if let Some(policy) = policy {
                editor.set(policy).await?;
            }
        }
        Err(error) if error.code() == "precondition_failed" => {
            let existing = call.get::<Topic>(name.as_str()).await?;
            check_same(call, &existing, is_fifo, &request)?;
        }
        Err(error) => return Err(error.into()),
    }

    let arn = call.topic_arn(name.as_str());
    Ok(Output::new(&json!({ "TopicArn": arn })))
}

/// Validates the name of a new topic, which must end in `.fifo` exactly if it is a FIFO topic.
fn topic_name(name: &str, is_fifo: bool) -> Result<Name, Fault> {
    let invalid = || fault::parameter("Topic Name");
    let suffix = if is_fifo { FIFO } else { "" };
    let stem = name.strip_suffix(suffix).ok_or_else(invalid)?;
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"_-".contains(&byte);
    if stem.is_empty() || !stem.bytes().all(is_allowed) {
        return Err(invalid());
    }
    Name::new(name).map_err(|_| invalid())
}

/// Checks that an existing topic has the attributes and tags of a `CreateTopic` request.
fn check_same(call: &Call, topic: &Topic, is_fifo: bool, request: &Request) -> Result<(), Fault> {
    let existing = &topic.settings.config;
    let mut config = existing.clone();
    let mut requested_attributes = request.attributes.clone();
    requested_attributes.retain(|name, value| !attributes::is_default(existing, name, value));
    attributes::set(&mut config, &requested_attributes)?;

    let parse_json = |text: &str| document::value(text.as_bytes()).ok();
    let policy_differs = request.attributes.get(POLICY).is_some_and(|text| {
        parse_json(text) != attributes::policy(call, topic).and_then(|stored| parse_json(&stored))
    });
    let kind_differs =
        request.attributes.contains_key("FifoTopic") && is_fifo != existing.key_required;
    if config != *existing || policy_differs || kind_differs {
        let reason = "Attributes Reason: Topic already exists with different attributes";
        return Err(fault::parameter(reason));
    }

    tags::put(&mut config, request.tags.clone())?;
    if config != *existing {
        let reason = "Tags Reason: Topic already exists with different tags";
        return Err(fault::parameter(reason));
    }
    Ok(())
}

/// `GetTopicAttributes`.
pub(super) async fn get_attributes(call: &Call) -> Result<Output, Fault> {
    let request: Request = call.input()?;
    let name = request.topic(call)?;
    let topic = call.get::<Topic>(name).await?;
    let subscriptions = catalog::subscriptions(call, name).await?;
    let description = attributes::describe(call, &topic, &subscriptions);
    Ok(Output::new(&json!({ "Attributes": description })))
}

/// `SetTopicAttributes`.
pub(super) async fn set_attributes(call: &Call) -> Result<Output, Fault> {
    let request: Request = call.input()?;
    let name = request.topic(call)?;
    if request.attribute_name == POLICY {
        let name = Name::new(name).map_err(|_| fault::no_topic())?;
        let editor = permissions::editor(call, name);
        let policy = editor.parse(&request.attribute_value).await?;
        editor.set(policy).await?;
        return Ok(Output::empty());
    }

    let attribute = &request.attribute_name;
    let value = &request.attribute_value;
    catalog::edit_topic(call, name, |config| {
        match strict::attribute_problem(call, config.key_required, attribute, value) {
            Some(why) => Err(SetBy::Update.invalid_value(&why)),
            None => attributes::set_one(config, SetBy::Update, attribute, value),
        }
    })
    .await?;
    if attribute == delivery::NAME {
        endpoint::apply_topic_policy(call, name).await?;
    }
    Ok(Output::empty())
}

/// `ListTopics`.
pub(super) async fn list(call: &Call) -> Result<Output, Fault> {
    let request: Request = call.input()?;
    let after = list::decode_token(request.next_token.as_deref())?;
    let span = list::span(&after);
    let topics = call.catalog().list::<Topic>(call.principal, span).await?;
    let entries = topics.iter().take(list::PAGE).map(|topic| {
        let arn = call.topic_arn(topic.name.as_str());
        json!({ "TopicArn": arn })
    });
    let mut page = json!({ "Topics": entries.collect::<Vec<_>>() });
    if topics.len() > list::PAGE {
        let last = &topics[list::PAGE - 1].name;
        page["NextToken"] = list::encode_token(last.as_str()).into();
    }
    Ok(Output::new(&page))
}

/// `DeleteTopic`, with its subscriptions. A missing topic is not an error.
pub(super) async fn delete(call: &Call) -> Result<Output, Fault> {
    let request: Request = call.input()?;
    let name = request.topic(call)?;
    let Ok(name) = Name::new(name) else {
        return Ok(Output::empty());
    };
    let unconditional = Precondition::default();
    let catalog = call.catalog();
    let deleted = catalog.delete_topic_cascading(call.principal, name.clone(), &unconditional);
    if let Err(error) = deleted.await
        && error.code() != "topic_not_found"
    {
        return Err(error.into());
    }
    endpoint::remove_all(call, &name).await?;
    Ok(Output::empty())
}
