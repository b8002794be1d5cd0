//! Reads SQS queues, and creates them again.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use super::api::Api;
use super::aws::{self, Arn};
use super::findings::Findings;
use super::response::{fields, text};
use crate::output;

/// This attribute is set last, because it may exclude a queue whose redrive policy was set earlier
/// and still works.
const ALLOW: &str = "RedriveAllowPolicy";

/// Prefixes of the attributes that are read-only, or set in a step of their own.
const SKIPPED: [&str; 6] = [
    "Approximate",
    "CreatedTimestamp",
    "LastModifiedTimestamp",
    "QueueArn",
    "FifoQueue",
    ALLOW,
];

struct Queue {
    url: String,
    attributes: Value,
    tags: Value,
}

/// Queues by name.
#[derive(Default)]
pub(super) struct Queues(BTreeMap<String, Queue>);

impl Queues {
    pub(super) async fn read(
        &mut self,
        source: &Api,
        prefix: &str,
        findings: &mut Findings,
    ) -> Result<()> {
        // Without `MaxResults`, SQS stops after 1,000 queues and returns no token.
        let mut input = json!({ "MaxResults": 1_000 });
        if !prefix.is_empty() {
            input["QueueNamePrefix"] = json!(prefix);
        }
        let urls = source.list_by_token("ListQueues", input, "QueueUrls");
        let urls = urls.await?;
        let progress = output::progress(urls.len() as u64, "queues", "reading queues");
        for url in progress.wrap_iter(urls.iter()) {
            self.read_one(source, text(url), findings).await?;
        }
        Ok(())
    }

    /// Adds the queues in `names`, and all dead-letter queues.
    pub(super) async fn read_referenced(
        &mut self,
        source: &Api,
        mut names: Vec<String>,
        findings: &mut Findings,
    ) -> Result<()> {
        let dead_letter_queue = |queue: &Queue| aws::dead_letter_queue(&queue.attributes);
        names.extend(self.0.values().filter_map(dead_letter_queue));
        let mut seen: BTreeSet<_> = self.0.keys().cloned().collect();
        while let Some(name) = names.pop() {
            if !seen.insert(name.clone()) {
                continue;
            }
            let input = json!({ "QueueName": name });
            let result = source.call("GetQueueUrl", &input).await;
            if let Some(output) = findings.check_read(&format!("queue {name}"), result)? {
                let url = text(&output["QueueUrl"]);
                self.read_one(source, url, findings).await?;
            }
            if let Some(queue) = self.0.get(&name) {
                findings.add_referenced(&name);
                names.extend(dead_letter_queue(queue));
            }
        }
        Ok(())
    }

    async fn read_one(&mut self, source: &Api, url: &str, findings: &mut Findings) -> Result<()> {
        let name = url.rsplit('/').next().unwrap_or_default();
        let input = json!({ "QueueUrl": url, "AttributeNames": ["All"] });
        let result = source.call("GetQueueAttributes", &input).await;
        let Some(output) = findings.check_read(&format!("queue {name}"), result)? else {
            return Ok(());
        };
        let attributes = output["Attributes"].clone();
        ensure!(attributes.is_object(), "queue {name:?} has no attributes");
        let input = json!({ "QueueUrl": url });
        let tags = source.call("ListQueueTags", &input).await;
        let tags = findings.check_read(&format!("queue {name}, tags"), tags)?;
        let queue = Queue {
            url: url.to_owned(),
            attributes,
            tags: tags.unwrap_or_default()["Tags"].clone(),
        };
        self.0.insert(name.to_owned(), queue);
        Ok(())
    }

    pub(super) fn account(&self) -> Option<&str> {
        Some(Arn::parse(&self.0.values().next()?.attributes["QueueArn"]).account)
    }

    /// Returns the link `remote` for each queue.
    pub(super) fn remotes(&self, source: &Api) -> BTreeMap<String, Value> {
        let endpoint = source.url.to_string();
        let remote = |queue: &Queue| {
            let mut remote = json!({ "urls": [queue.url], "region": source.region });
            // A link needs the endpoint only if it cannot be derived from the queue's URL.
            if source.url.path() != "/" || !queue.url.starts_with(&endpoint) {
                remote["endpoint"] = json!(endpoint);
            }
            remote
        };
        let queues = self.0.iter();
        queues
            .map(|(name, queue)| (name.clone(), remote(queue)))
            .collect()
    }

    pub(super) async fn create(&self, target: &Api, findings: &mut Findings) -> Result<()> {
        // Each queue takes two steps: its creation, and its attributes.
        let progress = output::progress(2 * self.0.len() as u64, "steps", "converting queues");

        // All queues must exist before attributes refer to them.
        let mut created_queues = Vec::new();
        for (name, queue) in &self.0 {
            progress.inc(1);
            let mut input = json!({ "QueueName": name });
            if text(&queue.attributes["FifoQueue"]).eq_ignore_ascii_case("true") {
                input["Attributes"] = json!({ "FifoQueue": "true" });
            }
            let resource = format!("queue {name}");
            let result = target.call("CreateQueue", &input).await;
            if let Some(output) = findings.check_write(&resource, result)? {
                created_queues.push((resource, output["QueueUrl"].clone(), queue));
            }
        }

        let set = async |url: &Value, attributes: Value| {
            let input = json!({ "QueueUrl": url, "Attributes": attributes });
            target.call("SetQueueAttributes", &input).await
        };
        for (resource, url, queue) in &created_queues {
            progress.inc(1);
            aws::note_ineffective(resource, &queue.attributes, findings);
            let settings = || aws::settings(&queue.attributes, &SKIPPED);
            let attributes = settings().map(|(name, value)| (name, value.clone()));
            if set(url, attributes.collect()).await.is_err() {
                // Retry each attribute alone, so that a rejected one does not fail the others.
                for (name, value) in settings() {
                    let result = set(url, json!({ name: value })).await;
                    findings.check_write(&format!("{resource}, {name}"), result)?;
                }
            }

            for (key, value) in fields(&queue.tags) {
                let input = json!({ "QueueUrl": url, "Tags": { key: value } });
                let result = target.call("TagQueue", &input).await;
                findings.check_write(&aws::tag_name(resource, key), result)?;
            }
        }

        for (resource, url, queue) in &created_queues {
            if let Some(policy) = queue.attributes[ALLOW].as_str() {
                let result = set(url, json!({ ALLOW: policy })).await;
                findings.check_write(&format!("{resource}, {ALLOW}"), result)?;
            }
        }
        Ok(())
    }
}
