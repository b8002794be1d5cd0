//! Reads SNS topics and their subscriptions, and creates them again.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use uuid::Uuid;

use super::api::Api;
use super::aws::{self, Arn};
use super::findings::Findings;
use super::response::{items, text};
use crate::config::Resources;
use crate::output;

/// Prefixes of the topic attributes that are read-only, or set at creation.
const TOPIC_SKIPPED: [&str; 6] = [
    "BeginningArchiveTime",
    "EffectiveDeliveryPolicy",
    "FifoTopic",
    "Owner",
    "Subscriptions",
    "TopicArn",
];

/// Prefixes of the subscription attributes that are read-only, or set at creation.
const SUBSCRIPTION_SKIPPED: [&str; 11] = [
    "ConfirmationWasAuthenticated",
    "EffectiveDeliveryPolicy",
    "Endpoint",
    "FilterPolicy",
    "Owner",
    "PendingConfirmation",
    "Protocol",
    "ReplayStatus",
    "SubscriptionArn",
    "SubscriptionPrincipal",
    "TopicArn",
];

struct Topic {
    arn: Value,
    attributes: Value,
    tags: Value,
    subscriptions: Vec<Subscription>,
}

/// A confirmed subscription of a queue in the topic's account and region.
struct Subscription {
    /// Its name in findings.
    resource: String,
    arn: Value,
    endpoint: Value,
    attributes: Value,
}

/// Maps the subscription ids of the temporary ("scratch") broker to those of the source.
pub(super) type Ids = BTreeMap<String, String>;

/// Topics by name.
#[derive(Default)]
pub(super) struct Topics(BTreeMap<String, Topic>);

impl Topics {
    pub(super) async fn read(
        &mut self,
        source: &Api,
        prefix: &str,
        findings: &mut Findings,
    ) -> Result<()> {
        let listing = source.list_by_token("ListTopics", json!({}), "Topics");
        let mut topics = listing.await?;
        topics.retain(|topic| Arn::parse(&topic["TopicArn"]).name.starts_with(prefix));

        let progress = output::progress(topics.len() as u64, "topics", "reading topics");
        for item in progress.wrap_iter(topics.iter()) {
            let name = Arn::parse(&item["TopicArn"]).name;
            let topic = Topic::read(source, &item["TopicArn"], findings).await;
            if let Some(topic) = findings.check_read(&format!("topic {name}"), topic)? {
                self.0.insert(name.to_owned(), topic);
            }
        }
        Ok(())
    }

    pub(super) fn account(&self) -> Option<&str> {
        Some(Arn::parse(&self.0.values().next()?.arn).account)
    }

    /// Returns the queues that subscriptions refer to.
    pub(super) fn queue_names(&self) -> Vec<String> {
        let mut names = Vec::new();
        for subscription in self.0.values().flat_map(|topic| &topic.subscriptions) {
            names.push(Arn::parse(&subscription.endpoint).name.to_owned());
            names.extend(aws::dead_letter_queue(&subscription.attributes));
        }
        names
    }

    pub(super) async fn create(&self, target: &Api, findings: &mut Findings) -> Result<Ids> {
        let mut ids = Ids::new();
        for (name, topic) in &self.0 {
            let mut input = json!({ "Name": name });
            add_attributes(&mut input, &topic.attributes, "FifoTopic");
            let resource = format!("topic {name}");
            let result = target.call("CreateTopic", &input).await;
            if findings.check_write(&resource, result)?.is_none() {
                continue;
            }
            topic.configure(target, &resource, findings).await?;
            for subscription in &topic.subscriptions {
                let scratch_id = subscription.create(target, &topic.arn, findings).await?;
                let source_id = Uuid::try_parse(Arn::parse(&subscription.arn).id);
                if let (Some(scratch_id), Ok(source_id)) = (scratch_id, source_id) {
                    ids.insert(scratch_id, source_id.to_string());
                }
            }
        }
        Ok(ids)
    }
}

impl Topic {
    async fn read(source: &Api, arn: &Value, findings: &mut Findings) -> Result<Self> {
        let topic = Arn::parse(arn);
        let input = json!({ "TopicArn": arn });
        let attributes = read_attributes(source, "GetTopicAttributes", &input).await?;

        let listing = source.list_by_token("ListSubscriptionsByTopic", input, "Subscriptions");
        let mut subscriptions = Vec::new();
        for item in listing.await? {
            let arn = item["SubscriptionArn"].clone();
            let endpoint = item["Endpoint"].clone();
            let receiver = without_query(&endpoint);
            let resource = format!("subscription of {receiver} to {}", topic.name);
            if let Some(why) = skip_reason(&topic, &item) {
                findings.omit(&resource, why);
                continue;
            }

            let input = json!({ "SubscriptionArn": arn });
            let result = read_attributes(source, "GetSubscriptionAttributes", &input).await;
            if let Some(attributes) = findings.check_read(&resource, result)? {
                subscriptions.push(Subscription {
                    resource,
                    arn,
                    endpoint,
                    attributes,
                });
            }
        }

        let input = json!({ "ResourceArn": arn });
        let tags = source.call("ListTagsForResource", &input).await;
        let tags = findings.check_read(&format!("topic {}, tags", topic.name), tags)?;
        Ok(Self {
            arn: arn.clone(),
            attributes,
            tags: tags.unwrap_or_default()["Tags"].clone(),
            subscriptions,
        })
    }

    async fn configure(&self, target: &Api, resource: &str, findings: &mut Findings) -> Result<()> {
        aws::note_ineffective(resource, &self.attributes, findings);
        let mut input = json!({ "TopicArn": self.arn });
        let defaults = read_attributes(target, "GetTopicAttributes", &input).await?;
        let parsed =
            |value: &Value| serde_json::from_str(text(value)).unwrap_or_else(|_| value.clone());

        for (name, value) in aws::settings(&self.attributes, &TOPIC_SKIPPED) {
            // Keeps the default policy, which every topic shows, out of the file.
            if parsed(value) == parsed(&defaults[name]) {
                continue;
            }
            input["AttributeName"] = json!(name);
            input["AttributeValue"] = value.clone();
            let result = target.call("SetTopicAttributes", &input).await;
            findings.check_write(&format!("{resource}, {name}"), result)?;
        }

        for tag in items(&self.tags) {
            let input = json!({
                "ResourceArn": self.arn,
                "Tags.member.1.Key": tag["Key"],
                "Tags.member.1.Value": tag["Value"],
            });
            let result = target.call("TagResource", &input).await;
            findings.check_write(&aws::tag_name(resource, text(&tag["Key"])), result)?;
        }
        Ok(())
    }
}

impl Subscription {
    /// Returns the id of the new subscription.
    async fn create(
        &self,
        target: &Api,
        topic: &Value,
        findings: &mut Findings,
    ) -> Result<Option<String>> {
        let mut input = json!({ "TopicArn": topic, "Protocol": "sqs", "Endpoint": self.endpoint });
        // A rejected filter must reject the subscription, which would otherwise get every message.
        add_attributes(&mut input, &self.attributes, "FilterPolicy");
        let result = target.call("Subscribe", &input).await;
        let Some(output) = findings.check_write(&self.resource, result)? else {
            return Ok(None);
        };
        let arn = &output["SubscriptionArn"];
        for (name, value) in aws::settings(&self.attributes, &SUBSCRIPTION_SKIPPED) {
            let input =
                json!({ "SubscriptionArn": arn, "AttributeName": name, "AttributeValue": value });
            let result = target.call("SetSubscriptionAttributes", &input).await;
            findings.check_write(&format!("{}, {name}", self.resource), result)?;
        }
        Ok(Some(Arn::parse(arn).id.to_owned()))
    }
}

async fn read_attributes(api: &Api, action: &str, input: &Value) -> Result<Value> {
    let attributes = api.call(action, input).await?["Attributes"].clone();
    ensure!(attributes.is_object(), "{action} returned no attributes");
    Ok(attributes)
}

/// Adds the attributes whose names start with `prefix` to a request.
fn add_attributes(input: &mut Value, attributes: &Value, prefix: &str) {
    let settings = aws::settings(attributes, &[]).filter(|(name, _)| name.starts_with(prefix));
    for (number, (name, value)) in (1..).zip(settings) {
        input[format!("Attributes.entry.{number}.key")] = json!(name);
        input[format!("Attributes.entry.{number}.value")] = value.clone();
    }
}

/// Returns the reason why a subscription cannot be imported, if there is one.
fn skip_reason(topic: &Arn<'_>, item: &Value) -> Option<String> {
    let queue = Arn::parse(&item["Endpoint"]);
    let why = match text(&item["Protocol"]) {
        "http" | "https" => "the endpoint must confirm a new subscription: subscribe it again",
        "sqs" if Arn::parse(&item["SubscriptionArn"]).id.is_empty() => "it is not confirmed",
        "sqs" if queue.account != topic.account => "the queue is in another account",
        // The broker ignores regions, so it would deliver to a local queue of the same name.
        "sqs" if queue.region != topic.region => "the queue is in another region",
        "sqs" => return None,
        other => return Some(format!("the protocol {other} is not supported")),
    };
    Some(why.to_owned())
}

/// Removes the query of an endpoint, which may hold a token. SNS itself masks passwords.
fn without_query(endpoint: &Value) -> &str {
    text(endpoint).split('?').next().unwrap_or_default()
}

/// Removes the scratch broker's URL, unsubscribe tokens and ids from the subscriptions. They get
/// the source's ids, so that ARNs stay valid and every import gives the same names.
pub(super) fn relocate(file: &mut Resources, ids: &Ids, scratch_url: &str, broker_url: &str) {
    let subscriptions = file.entry("subscriptions".to_owned()).or_default();
    for (key, mut config) in std::mem::take(subscriptions) {
        let scratch_id = key.rsplit('/').next().unwrap_or_default();
        let source_id = ids.get(scratch_id).map_or(scratch_id, String::as_str);
        for field in ["signing_cert_url", "unsubscribe_url"] {
            let pointer = format!("/notification/{field}");
            if let Some(Value::String(url)) = config.pointer_mut(&pointer) {
                *url = (url.split("&Token=").next().unwrap_or_default())
                    .replacen(scratch_url, broker_url, 1)
                    .replace(scratch_id, source_id)
                    // A URL can also have the id without its dashes.
                    .replace(&scratch_id.replace('-', ""), &source_id.replace('-', ""));
            }
        }
        subscriptions.insert(key.replace(scratch_id, source_id), config);
    }
}
