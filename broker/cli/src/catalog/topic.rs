//! `millrace topic`: manages topics, and inspects their retained events.

mod events;
pub(crate) mod webhook;

use std::time::Duration;

use anyhow::Result;
use clap::{Args, Subcommand, ValueEnum};
use serde::Serialize;
use serde_json::Value;

use super::search::SearchArgs;
use crate::auth::resource_policy::ResourcePolicyVerb;
use crate::client::{Client, Endpoint};
use crate::failure::{self, Usage};
use crate::input::stages::{AdmissionOptions, bypass};
use crate::input::values::{JsonArg, Pair, SecondsOrUnlimited, labels};
use crate::output::count;
use crate::resource::{ArgHelp, Collection, Fields, Kind, Resource, Verbs};
use webhook::WebhookOptions;

/// How long `show` waits for the counters.
const COUNT_WAIT: Duration = Duration::from_secs(3);

#[derive(Debug, Subcommand)]
pub(crate) enum TopicVerb {
    /// List a topic's retained events, oldest first
    Events(events::EventsArgs),
    /// Search a topic's retained events by time and filter
    Search(SearchArgs),
    /// Manage a topic's resource policy, which applies in addition to user policies
    #[command(subcommand)]
    Policy(ResourcePolicyVerb),
}

#[derive(Debug, Args, Serialize)]
pub(crate) struct TopicConfig {
    /// Retention period, at least 60 s, or `unlimited` [default: 86400, one day]
    #[arg(long, value_name = "S")]
    #[serde(skip)]
    retention_seconds: Option<SecondsOrUnlimited>,
    /// Maximum bytes of retained events; 0 disables retention [default: 1073741824, 1 GiB]
    #[arg(long, value_name = "N")]
    retention_bytes: Option<u64>,
    /// Maximum event size, in bytes
    #[arg(long, value_name = "N")]
    max_message_bytes: Option<u64>,
    /// Treat events with identical data as duplicates
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    content_deduplication: Option<bool>,
    /// Deduplicate only among events with the same `partitionkey`
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    deduplication_by_key: Option<bool>,
    /// Accept events from senders that add their own query parameters to the URL
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    ignore_unknown_parameters: Option<bool>,
    /// Deduplication window for idempotency keys and events, in seconds [default: 300; for a new
    /// topic with a webhook, as long as its sender retries]
    #[arg(long, value_name = "S")]
    deduplication_seconds: Option<u64>,
    /// Reject events without a `partitionkey`, for topics that feed FIFO queues
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    key_required: Option<bool>,
    /// Maximum events published per second, per node
    #[arg(long, value_name = "N")]
    max_published_per_second: Option<u32>,
    /// JSON Schema for event data, as JSON or a JSON file
    #[arg(long, value_name = "JSON|FILE")]
    #[serde(skip)]
    schema: Option<JsonArg>,
    /// Action for events that violate the schema [default: reject]
    #[arg(long, value_name = "MODE", value_enum)]
    schema_mode: Option<SchemaMode>,
    /// Label, such as team=billing; repeatable. Labels do not affect behavior
    #[arg(long, value_name = "KEY=TEXT")]
    #[serde(skip)]
    label: Vec<Pair>,
    #[command(flatten)]
    #[serde(skip)]
    admission: AdmissionOptions,
    #[command(flatten)]
    #[serde(skip)]
    webhook: WebhookOptions,
}

#[derive(Debug, Clone, Copy, ValueEnum, Serialize)]
#[serde(rename_all = "lowercase")]
enum SchemaMode {
    /// Reject the event with an error to the publisher
    Reject,
    /// Accept the event and count the violation
    Warn,
}

impl Resource for TopicConfig {
    const KIND: Kind = Kind {
        fields: &[
            "retention_seconds",
            "retention_bytes",
            "max_message_bytes",
            "content_deduplication",
            "deduplication_by_key",
            "deduplication_seconds",
            "ignore_unknown_parameters",
            "key_required",
            "max_published_per_second",
            "schema",
            "schema_mode",
            "admission",
            "admission_canary",
            "webhook",
            "labels",
        ],
        columns: &[
            "name",
            "retention_seconds",
            "retention_bytes",
            "schema_mode",
        ],
        empty: Some("there are no topics; create one with `millrace topic create NAME`"),
        unset: Some(ArgHelp::new(
            "FIELD",
            "Reset a setting to its default, such as schema or admission",
        )),
        delete_flag: Some(ArgHelp::new("cascade", "Also delete its subscriptions")),
        delete_advice: Some(("in_use", IN_USE_ADVICE)),
        ..Kind::new("topic", "topics")
    };

    fn fields(&self, current: &Value) -> Result<Fields, Usage> {
        let admission = self.admission.setting(&current["admission"])?;
        Ok(Fields::non_null(self)
            .with("retention_seconds", self.retention_seconds)
            .with("schema", self.schema.as_ref())
            .with("admission", admission)
            .with("webhook", self.webhook.setting(&current["webhook"])?)
            .with("labels", labels(&self.label)))
    }

    /// The settings are shown even if the topic's group cannot count.
    async fn note_state(client: &mut Client, name: &str) {
        let endpoint = Endpoint::of(["v1", "topics", name]).query("usage", Some(true));
        let Ok(Ok(topic)) = tokio::time::timeout(COUNT_WAIT, client.get(endpoint)).await else {
            return;
        };

        let counters = &topic["counters"];
        if let Some(cut) = counters["cut_retention"]["text"].as_str() {
            failure::note(&format!("it {cut}, because `retention_bytes` is reached"));
        }
        if let Some(events) = counters["forwarded"].as_u64() {
            let events = count(events, "event");
            failure::note(&format!(
                "other topics have passed it {events}, which it does not retain"
            ));
        }
    }

    async fn note(&self, client: &mut Client, _: Option<&String>, name: &str) {
        self.webhook.check_window(client, name).await;
        if self.admission.is_given() {
            bypass::note(client, name).await;
        }
    }
}

impl Verbs for TopicVerb {
    async fn run(self, topics: &mut Collection) -> Result<()> {
        let client = &mut topics.client;
        let out = topics.out;
        match self {
            Self::Events(events) => events.run(client, out).await,
            Self::Search(search) => {
                search
                    .run(client, out, "topics", |_| &events::COLUMNS)
                    .await
            }
            Self::Policy(verb) => verb.run(client, out, "topics").await,
        }
    }
}

const IN_USE_ADVICE: &str = "\
`millrace topic delete NAME --cascade` also deletes the topic's subscriptions;
  `millrace subscription delete TOPIC NAME` deletes a subscription that publishes to it;
  `millrace queue update NAME --unset push` ends a push that publishes to it;
  `millrace link delete NAME` deletes a link that uses it;
  `millrace schedule delete NAME` deletes a schedule that publishes to it.";
