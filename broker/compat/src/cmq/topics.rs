//! The CMQ actions that manage topics.

use std::sync::Arc;

use millrace_model::base::condition::OR_CASCADE;
use millrace_model::catalog::Topic;
use millrace_model::{TopicConfig, limit};
use millrace_service::Precondition;
use serde_json::{Value, json};

use super::attributes::{QPS, SIZE_DEFAULT, SIZE_MIN, label, set_labels, tags, trace};
use super::call::{Call, Output};
use super::fault::{Fault, Kind};
use crate::precondition::retry_conflicts;

/// The label that stores `filterType`: 1 for tags, or 2 for routing keys.
const FILTER_TYPE: &str = "filterType";

/// The largest `msgRetentionSeconds` that a request may set. Also reported for a topic that has no
/// time limit.
const RETENTION_SECONDS_MAX: u64 = 86_400;

/// The message property that a topic's subscriptions filter by.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Filtering {
    Tags,
    Keys,
}

pub(super) fn filtering(config: &TopicConfig) -> Filtering {
    match config.labels.get(&label(FILTER_TYPE)) {
        Some("2") => Filtering::Keys,
        _ => Filtering::Tags,
    }
}

pub(super) fn topic_id(topic: &Topic) -> String {
    format!("topic-{:08x}", topic.id.0)
}

/// `CreateTopic`.
pub(super) async fn create(call: &Call) -> Result<Output, Fault> {
    let name = call.new_name("topicName", &Kind::TOPIC_NAME)?;
    let mut config = TopicConfig {
        max_message_bytes: Some(SIZE_DEFAULT),
        ..TopicConfig::default()
    };
    set(call, &mut config)?;
    if call.parameters.number::<u8>("filterType", 1, 2)? == Some(2) {
        let labels = &mut config.labels.0;
        labels.insert(label(FILTER_TYPE), "2".to_owned());
    }

    match call.create::<Topic>(name, config).await {
        Ok(topic) => Ok(Output::new(&json!({ "topicId": topic_id(&topic) }))),
        Err(error) => Err(match error.code() {
            "precondition_failed" => {
                Fault::new(&Kind::TOPIC_EXISTS, "use SetTopicAttributes to change it")
            }
            "limit_reached" => Fault::from(error).with_kind(&Kind::TOPICS),
            _ => error.into(),
        }),
    }
}

/// Copies the attributes that the request gives into `config`. The others keep their values.
fn set(call: &Call, config: &mut TopicConfig) -> Result<(), Fault> {
    let parameters = &call.parameters;
    let size = parameters.number("maxMsgSize", SIZE_MIN, limit::EVENT_BYTES_MAX as u64)?;
    config.max_message_bytes = size.or(config.max_message_bytes);
    let min = limit::RETENTION_SECONDS_MIN;
    let retention = parameters.number("msgRetentionSeconds", min, RETENTION_SECONDS_MAX)?;
    config.retention_seconds = retention.or(config.retention_seconds);
    set_labels(&mut config.labels, parameters)
}

/// Returns the topic that the request names.
pub(super) async fn topic(call: &Call) -> Result<Arc<Topic>, Fault> {
    let name = call.parameters.required("topicName")?;
    Ok(call.get::<Topic>(name).await?)
}

/// `SetTopicAttributes`.
pub(super) async fn set_attributes(call: &Call) -> Result<Output, Fault> {
    retry_conflicts(|| set_attributes_once(call)).await
}

async fn set_attributes_once(call: &Call) -> Result<Output, Fault> {
    let topic = topic(call).await?;
    let mut config = topic.settings.config.clone();
    set(call, &mut config)?;
    call.update(&*topic, config).await?;
    Ok(Output::empty())
}

/// `GetTopicAttributes`.
pub(super) async fn get_attributes(call: &Call) -> Result<Output, Fault> {
    let topic = topic(call).await?;
    Ok(Output::new(&describe(call, &topic)))
}

/// Returns all attributes of a topic.
pub(super) fn describe(call: &Call, topic: &Topic) -> Value {
    let settings = &topic.settings;
    let config = &settings.config;
    let filter_type = match filtering(config) {
        Filtering::Tags => 1,
        Filtering::Keys => 2,
    };
    json!({
        "topicId": topic_id(topic),
        "topicName": topic.name,
        "createUin": call.owner(),
        "createTime": call.time(settings.created_at),
        "lastModifyTime": call.time(settings.updated_at),
        // Messages go to their queues at once, so none waits in the topic.
        "msgCount": 0,
        "maxMsgSize": config.event_bytes_max(),
        "msgRetentionSeconds": config.retention_seconds.unwrap_or(RETENTION_SECONDS_MAX),
        "filterType": filter_type,
        "qps": QPS,
        "tags": tags(&config.labels),
        "trace": trace(&config.labels),
    })
}

/// `DeleteTopic`. Refused while the topic has subscriptions.
pub(super) async fn delete(call: &Call) -> Result<Output, Fault> {
    let name = call.name("topicName", &Kind::TOPIC_NAME)?;
    let unconditional = Precondition::default();
    let catalog = call.catalog();
    let deleted = catalog.delete::<Topic>(call.principal, name, &unconditional);
    match deleted.await {
        Ok(()) => Ok(Output::empty()),
        Err(error) if error.code() == "in_use" => {
            let fault = Fault::from(error).with_kind(&Kind::HAS_SUBSCRIPTIONS);
            // CMQ has no such parameter.
            Err(fault.without_advice(OR_CASCADE))
        }
        Err(error) => Err(error.into()),
    }
}
