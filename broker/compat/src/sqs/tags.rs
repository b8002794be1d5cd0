//! The SQS tagging actions. Tags are stored as labels.

use std::collections::BTreeMap;

use millrace_model::catalog::Queue;
use serde::Deserialize;
use serde_json::json;

use super::queues::edit;
use super::{attributes, strict};
use crate::aws::action::Output;
use crate::aws::call::Call;
use crate::aws::fault::Fault;
use crate::aws::list;
use crate::aws::tags::is_reserved;

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Request {
    queue_url: Option<String>,
    #[serde(deserialize_with = "list::read")]
    tags: BTreeMap<String, String>,
    #[serde(deserialize_with = "list::read")]
    tag_keys: Vec<String>,
}

/// `ListQueueTags`.
pub(super) async fn list(call: &Call) -> Result<Output, Fault> {
    let request: Request = call.input()?;
    let name = call.queue_name(request.queue_url.as_deref())?;
    let queue = call.get::<Queue>(name).await?;
    let labels = queue.settings.config.labels.0.iter();
    let tags: BTreeMap<_, _> = labels.filter(|(key, _)| !is_reserved(key)).collect();
    if tags.is_empty() {
        return Ok(Output::empty());
    }
    Ok(Output::new(&json!({ "Tags": tags })))
}

/// `TagQueue`.
pub(super) async fn add(call: &Call) -> Result<Output, Fault> {
    let request: Request = call.input()?;
    let name = call.queue_name(request.queue_url.as_deref())?;
    let queue = call.get::<Queue>(name).await?;
    if request.tags.is_empty() {
        return Err(Fault::missing("Tags"));
    }
    strict::check_tags(call, &request.tags)?;
    edit(call, queue.name.as_str(), &BTreeMap::new(), |config| {
        attributes::set_tags(name, config, &request.tags)
    })
    .await?;
    Ok(Output::empty())
}

/// `UntagQueue`.
pub(super) async fn remove(call: &Call) -> Result<Output, Fault> {
    let request: Request = call.input()?;
    let name = call.queue_name(request.queue_url.as_deref())?;
    let queue = call.get::<Queue>(name).await?;
    if request.tag_keys.is_empty() {
        let message = "Tag keys must be between 1 and 128 characters in length.";
        return Err(Fault::parameter(message));
    }
    edit(call, queue.name.as_str(), &BTreeMap::new(), |config| {
        let is_removed = |key: &String| request.tag_keys.contains(key) && !is_reserved(key);
        config.labels.0.retain(|key, _| !is_removed(key));
        Ok(())
    })
    .await?;
    Ok(Output::empty())
}
