//! The SNS tagging actions. Tags are stored as labels.

use std::collections::BTreeMap;

use millrace_model::TopicConfig;
use millrace_model::catalog::Topic;
use serde::Deserialize;
use serde_json::json;

use super::catalog::edit_topic;
use super::{fault, list, strict};
use crate::aws::action::Output;
use crate::aws::call::Call;
use crate::aws::fault::Fault;
use crate::aws::tags::{TAGS_MAX, is_reserved};

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Request {
    resource_arn: String,
    #[serde(deserialize_with = "list::read")]
    tags: BTreeMap<String, String>,
    #[serde(deserialize_with = "list::read")]
    tag_keys: Vec<String>,
}

impl Request {
    fn topic<'a>(&'a self, call: &Call) -> Result<&'a str, Fault> {
        let topic = call.topic_of("ResourceArn", Some(&self.resource_arn));
        topic.map_err(|_| fault::no_resource())
    }
}

/// Reports a missing topic as `ResourceNotFound`, as the actions on tags do.
fn to_resource_fault(fault: Fault) -> Fault {
    match fault.problem.as_str() {
        "topic_not_found" | "invalid_name" => fault::no_resource(),
        _ => fault,
    }
}

/// Adds tags to a configuration.
pub(super) fn put(config: &mut TopicConfig, tags: BTreeMap<String, String>) -> Result<(), Fault> {
    if let Some(key) = tags.keys().find(|key| is_reserved(key)) {
        let reason = format!("Tags Reason: the key {key} is reserved: it begins with aws: or qcs:");
        return Err(fault::parameter(reason));
    }
    let labels = &mut config.labels.0;
    labels.extend(tags);
    let keys = labels.keys().filter(|key| !is_reserved(key));
    if keys.count() > TAGS_MAX {
        Err(fault::too_many_tags())
    } else {
        Ok(())
    }
}

/// `ListTagsForResource`.
pub(super) async fn list(call: &Call) -> Result<Output, Fault> {
    let request: Request = call.input()?;
    let name = request.topic(call)?;
    let topic = call.get::<Topic>(name).await;
    let topic = topic.map_err(|error| to_resource_fault(error.into()))?;
    let labels = topic.settings.config.labels.0.iter();
    let tags = labels.filter(|(key, _)| !is_reserved(key));
    let tags = tags.map(|(key, value)| json!({ "Key": key, "Value": value }));
    Ok(Output::new(&json!({ "Tags": tags.collect::<Vec<_>>() })))
}

/// `TagResource`.
pub(super) async fn add(call: &Call) -> Result<Output, Fault> {
    let request: Request = call.input()?;
    let name = request.topic(call)?;
    strict::check_tags(call, &request.tags)?;
    let added = edit_topic(call, name, |config| put(config, request.tags.clone()));
    added.await.map_err(to_resource_fault)?;
    Ok(Output::empty())
}

/// `UntagResource`.
pub(super) async fn remove(call: &Call) -> Result<Output, Fault> {
    let request: Request = call.input()?;
    let name = request.topic(call)?;
    let removed = edit_topic(call, name, |config| {
        let is_removed = |key: &String| request.tag_keys.contains(key) && !is_reserved(key);
        config.labels.0.retain(|key, _| !is_removed(key));
        Ok(())
    });
    removed.await.map_err(to_resource_fault)?;
    Ok(Output::empty())
}
