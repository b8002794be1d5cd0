//! Reads CMQ queues, topics and subscriptions through TDMQ's API, and creates them again.

use std::collections::BTreeMap;

use anyhow::Result;
use serde_json::{Value, json};

use super::api::Api;
use super::findings::Findings;
use super::response::{fields, items, text};

/// Fields that descriptions and requests share. The retention is set before the rewind period,
/// which it limits.
const SETTINGS: [&str; 7] = [
    "MaxMsgHeapNum",
    "MaxMsgSize",
    "MsgRetentionSeconds",
    "PollingWaitSeconds",
    "RewindSeconds",
    "Trace",
    "VisibilityTimeout",
];

/// Limits that the broker's CMQ API does not set.
const QUOTAS: [&str; 6] = [
    "Bps",
    "MaxDelaySeconds",
    "MaxMsgBacklogSize",
    "MaxUnackedMsgNum",
    "Qps",
    "RetentionSizeInMB",
];

const SUBSCRIPTION: [&str; 6] = [
    "SubscriptionName",
    "Endpoint",
    "NotifyStrategy",
    "NotifyContentFormat",
    "FilterTags",
    "BindingKey",
];

/// Descriptions by name.
type Descriptions = BTreeMap<String, Value>;

#[derive(Default)]
pub(super) struct Resources {
    queues: Descriptions,
    topics: Descriptions,
    /// By topic.
    subscriptions: BTreeMap<String, Descriptions>,
}

impl Resources {
    /// Reads the resources whose names start with `prefix`, and the queues that they refer to.
    pub(super) async fn read(source: &Api, prefix: &str, findings: &mut Findings) -> Result<Self> {
        let list = |action, list, key| source.list_by_offset(action, json!({}), list, key);
        let queues = list("DescribeCmqQueues", "QueueList", "QueueName").await?;
        let mut topics = list("DescribeCmqTopics", "TopicList", "TopicName").await?;
        topics.retain(|name, _| name.starts_with(prefix));

        let mut resources = Self::default();
        for (name, topic) in topics {
            let listing = source.list_by_offset(
                "DescribeCmqSubscriptionDetail",
                json!({ "TopicName": name }),
                "SubscriptionSet",
                "SubscriptionName",
            );
            let listing = listing.await;
            if let Some(subscriptions) = findings.check_read(&format!("topic {name}"), listing)? {
                resources.subscriptions.insert(name.clone(), subscriptions);
                resources.topics.insert(name, topic);
            }
        }

        // Take the selected and the subscribed queues, and follow their dead-letter queues.
        let subscriptions = resources.subscriptions.values().flat_map(BTreeMap::values);
        let mut names: Vec<_> = subscriptions
            .map(|subscription| text(&subscription["Endpoint"]))
            .collect();
        let queue_names = queues.keys().map(String::as_str);
        names.extend(queue_names.filter(|name| name.starts_with(prefix)));
        while let Some(name) = names.pop() {
            if let Some(queue) = queues.get(name)
                && resources
                    .queues
                    .insert(name.to_owned(), queue.clone())
                    .is_none()
            {
                names.extend(dead_letter_queue(queue, &queues));
                if !name.starts_with(prefix) {
                    findings.add_referenced(name);
                }
            }
        }

        Ok(resources)
    }

    /// Returns the link `remote` for each queue whose name starts with `prefix`.
    pub(super) fn remotes(&self, prefix: &str, url: &str) -> BTreeMap<String, Value> {
        let names = self.queues.keys().filter(|name| name.starts_with(prefix));
        names
            .map(|name| (name.clone(), json!({ "urls": [url], "queue": name })))
            .collect()
    }

    pub(super) async fn create(&self, target: &Api, findings: &mut Findings) -> Result<()> {
        for (kind, descriptions) in [("Queue", &self.queues), ("Topic", &self.topics)] {
            let key = format!("{kind}Name");

            // All queues must exist before dead-letter policies refer to them.
            let action = format!("CreateCmq{kind}");
            let mut created = Vec::new();
            for (name, description) in descriptions {
                let resource = format!("{} {name}", kind.to_lowercase());
                let input = pick(description, &[&key, "FilterType"]);
                let result = target.call(&action, &input).await;
                if findings.check_write(&resource, result)?.is_some() {
                    created.push((resource, description));
                }
            }

            let action = format!("ModifyCmq{kind}Attribute");
            for (resource, description) in created {
                if kind == "Queue"
                    && let Some(seconds) = needed_retention(description)
                {
                    let why =
                        format!("its retention is raised to {seconds} s, the least that fits");
                    findings.omit(&format!("{resource}, MsgRetentionSeconds"), why);
                }

                for (setting, mut input) in self.changes(description) {
                    input[&key] = description[&key].clone();
                    let result = target.call(&action, &input).await;
                    findings.check_write(&format!("{resource}, {setting}"), result)?;
                }

                for quota in QUOTAS.iter().filter(|quota| is_set(&description[quota])) {
                    findings.omit(quota, "this limit of CMQ is not enforced");
                }
                if is_set(&description["Transaction"]) {
                    let why = "TCP SDKs are not supported; send transactions with the native API";
                    findings.omit(&format!("{resource}, Transaction"), why);
                }
            }
        }

        self.subscribe(target, findings).await
    }

    /// Returns one request per setting, by the setting's name, so that a rejected setting does not
    /// fail the others.
    fn changes(&self, description: &Value) -> Vec<(String, Value)> {
        let mut description = description.clone();
        if let Some(seconds) = needed_retention(&description) {
            description["MsgRetentionSeconds"] = seconds.into();
        }

        let mut changes = Vec::new();
        for name in SETTINGS
            .into_iter()
            .filter(|name| is_set(&description[name]))
        {
            changes.push((name.to_owned(), pick(&description, &[name])));
        }

        if let Some(queue) = dead_letter_queue(&description, &self.queues) {
            let policy = &description["DeadLetterPolicy"];
            // Policy 1 dead-letters by age, and policy 0 by the number of receives.
            let limit = if policy["Policy"] == 1 {
                "MaxTimeToLive"
            } else {
                "MaxReceiveCount"
            };
            let mut input = pick(policy, &["Policy", limit]);
            input["DeadLetterQueueName"] = json!(queue);
            changes.push(("DeadLetterPolicy".to_owned(), input));
        }

        if is_set(&description["Transaction"]) {
            let policy = &description["TransactionPolicy"];
            let mut input = pick(policy, &["FirstQueryInterval", "MaxQueryCount"]);
            input["Transaction"] = json!(1);
            changes.push(("TransactionPolicy".to_owned(), input));
        }

        for tag in items(&description["Tags"]) {
            let name = format!("tag {}", text(&tag["TagKey"]));
            changes.push((name, json!({ "Tags": [tag] })));
        }
        changes
    }

    async fn subscribe(&self, target: &Api, findings: &mut Findings) -> Result<()> {
        for (topic, subscriptions) in &self.subscriptions {
            for (name, description) in subscriptions {
                let mut input = pick(description, &SUBSCRIPTION);
                input["TopicName"] = json!(topic);
                input["Protocol"] = json!(text(&description["Protocol"]).to_lowercase());
                let result = target.call("CreateCmqSubscribe", &input).await;
                let created =
                    findings.check_write(&format!("subscription {topic}/{name}"), result)?;
                if created.is_some() && input["Protocol"] != "queue" {
                    findings.advise("allow private HTTP endpoints with `serve --push-allow`");
                }
            }
        }
        Ok(())
    }
}

/// Returns a longer retention, in seconds, if Millrace would refuse the queue's own. Unlike
/// Millrace, TDMQ allows a retention below a minute, or below the rewind period.
fn needed_retention(queue: &Value) -> Option<u64> {
    const DEFAULT_SECONDS: u64 = 4 * 86_400;
    let number = |name: &str| queue[name].as_u64().filter(|value| *value > 0);
    let minimum = number("RewindSeconds").unwrap_or(0).max(60);
    let retention = number("MsgRetentionSeconds").unwrap_or(DEFAULT_SECONDS);
    (retention < minimum).then_some(minimum)
}

/// Returns the name of a queue's dead-letter queue. TDMQ does not document whether it returns a
/// name or an id, so both are accepted.
fn dead_letter_queue<'a>(queue: &'a Value, queues: &'a Descriptions) -> Option<&'a str> {
    let name_or_id = queue["DeadLetterPolicy"]["DeadLetterQueue"].as_str();
    let name_or_id = name_or_id.filter(|text| !text.is_empty())?;
    let by_id = || {
        queues
            .iter()
            .find(|(_, queue)| queue["QueueId"] == name_or_id)
    };
    let entry = queues.get_key_value(name_or_id).or_else(by_id);
    Some(entry.map_or(name_or_id, |(name, _)| name))
}

/// Copies the fields in `names` that are set.
fn pick(description: &Value, names: &[&str]) -> Value {
    let set = fields(description).filter(|(name, value)| names.contains(name) && is_set(value));
    set.map(|(name, value)| (name, value.clone())).collect()
}

/// Treats zero, false and `""` as unset. Wherever they are valid, they are the default.
fn is_set(value: &Value) -> bool {
    !(value.is_null() || *value == 0 || *value == false || *value == "")
}
