//! `millrace topic …`

mod events;

use anyhow::Result;
use clap::{Args, Subcommand, ValueEnum};
use serde::Serialize;
use serde_json::{Value, json};

use crate::ClientArgs;
use crate::choice::{JsonArg, Pair, PluginVersion, SecondsOrUnlimited, binding, labels};
use crate::client::Endpoint;
use crate::edit::{self, Fields, ListArgs};
use crate::failure::{self, Usage};
use crate::resource_policy::ResourcePolicyVerb;

/// The fields of a topic's configuration.
const FIELDS: [&str; 12] = [
    "retention_seconds",
    "retention_bytes",
    "max_message_bytes",
    "content_deduplication",
    "deduplication_by_key",
    "deduplication_seconds",
    "key_required",
    "max_published_per_second",
    "schema",
    "schema_mode",
    "admission",
    "labels",
];

#[derive(Debug, Args)]
pub struct TopicArgs {
    #[command(flatten)]
    client: ClientArgs,
    #[command(subcommand)]
    verb: TopicVerb,
}

#[derive(Debug, Subcommand)]
enum TopicVerb {
    /// Create a topic
    Create {
        /// Name of the topic
        name: String,
        #[command(flatten)]
        config: TopicConfig,
    },
    /// List topics
    List(ListArgs),
    /// Show a topic
    Show {
        /// Name of the topic
        name: String,
    },
    /// Change parts of a topic's configuration
    Update {
        /// Name of the topic
        name: String,
        #[command(flatten)]
        config: TopicConfig,
        /// Setting that goes back to its default, as in schema or admission
        #[arg(long, value_name = "FIELD")]
        unset: Vec<String>,
    },
    /// List the events that a topic keeps, oldest first
    Events(events::EventsArgs),
    /// Delete a topic
    Delete {
        /// Name of the topic
        name: String,
        /// Delete its subscriptions too
        #[arg(long)]
        cascade: bool,
    },
    /// Who may do what with a topic, beside what the policies of users say
    #[command(subcommand)]
    Policy(ResourcePolicyVerb),
}

#[derive(Debug, Args)]
struct TopicConfig {
    /// Time that events stay readable, at least 60 s, or `unlimited` [default: 86400, a day]
    #[arg(long, value_name = "S")]
    retention_seconds: Option<SecondsOrUnlimited>,
    /// Most bytes of events that stay readable; 0 keeps none [default: 1073741824, 1 GiB]
    #[arg(long, value_name = "N")]
    retention_bytes: Option<u64>,
    /// Largest event, in bytes
    #[arg(long, value_name = "N")]
    max_message_bytes: Option<u64>,
    /// Take an event whose data was seen before for the same event
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    content_deduplication: Option<bool>,
    /// Know an event again only among those of its `partitionkey`
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    deduplication_by_key: Option<bool>,
    /// Time that idempotency keys and known events are remembered, in seconds [default: 300]
    #[arg(long, value_name = "S")]
    deduplication_seconds: Option<u64>,
    /// Refuse events without a `partitionkey`, for topics whose queues keep the order
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    key_required: Option<bool>,
    /// Most events a second that the topic takes, for each node
    #[arg(long, value_name = "N")]
    max_published_per_second: Option<u32>,
    /// JSON Schema for the data of every event: JSON, or a file of it
    #[arg(long, value_name = "JSON|FILE")]
    schema: Option<JsonArg>,
    /// What happens to events that do not satisfy the schema [default: reject]
    #[arg(long, value_name = "MODE", value_enum)]
    schema_mode: Option<SchemaMode>,
    /// Plugin that checks, completes or refuses each event before the topic takes it in
    #[arg(long, value_name = "NAME@VERSION")]
    admission: Option<PluginVersion>,
    /// Configuration of this plugin: JSON, or a file of it
    #[arg(long, value_name = "JSON|FILE")]
    admission_config: Option<JsonArg>,
    /// Note on the topic, as team=billing; repeat it. The broker keeps labels, and follows none
    #[arg(long, value_name = "KEY=TEXT")]
    label: Vec<Pair>,
}

#[derive(Debug, Clone, Copy, ValueEnum, Serialize)]
#[serde(rename_all = "lowercase")]
enum SchemaMode {
    /// The publisher gets an error
    Reject,
    /// The event is taken, and counted
    Warn,
}

impl TopicConfig {
    /// The fields that were given. `present` is the current configuration; `null` for a new topic.
    fn fields(&self, present: &Value) -> Result<Fields, Usage> {
        let admission = self.admission(&present["admission"]["plugin"])?;
        let fields = Fields::default()
            .with("retention_seconds", self.retention_seconds)
            .with("retention_bytes", self.retention_bytes)
            .with("max_message_bytes", self.max_message_bytes)
            .with("content_deduplication", self.content_deduplication)
            .with("deduplication_by_key", self.deduplication_by_key)
            .with("deduplication_seconds", self.deduplication_seconds)
            .with("key_required", self.key_required)
            .with("max_published_per_second", self.max_published_per_second)
            .with("schema", self.schema.as_ref())
            .with("schema_mode", self.schema_mode)
            .with("admission", admission)
            .with("labels", labels(&self.label));
        Ok(fields)
    }

    /// The plugin that admits events; the part that is not given stays as it is `present`.
    fn admission(&self, present: &Value) -> Result<Option<Value>, Usage> {
        let (plugin, config) = (self.admission.as_ref(), self.admission_config.as_ref());
        if plugin.is_none() && config.is_none() {
            return Ok(None);
        }
        let sentence = "--admission-config needs --admission: the topic has no such plugin";
        let binding = binding(plugin, config, present).ok_or_else(|| Usage::new(sentence))?;
        Ok(Some(json!({ "plugin": binding })))
    }
}

/// Runs a `topic` command.
pub(crate) async fn run(args: TopicArgs) -> Result<()> {
    let (mut client, out) = args.client.open()?;
    let client = &mut client;
    let endpoint = |name: &str| Endpoint::of(["v1", "topics", name]);
    match args.verb {
        TopicVerb::Create { name, config } => {
            let fields = config.fields(&Value::Null)?;
            edit::create(client, out, endpoint(&name), &name, fields).await
        }
        TopicVerb::List(list) => {
            let endpoint = Endpoint::of(["v1", "topics"]);
            list.run(client, out, endpoint, &LIST_COLUMNS, NO_TOPICS)
                .await
        }
        TopicVerb::Show { name } => out.object(&client.get(endpoint(&name)).await?),
        TopicVerb::Update {
            name,
            config,
            unset,
        } => {
            let changes = |present: &_| config.fields(present);
            edit::update(client, out, endpoint(&name), &FIELDS, changes, &unset).await
        }
        TopicVerb::Events(events) => events.run(client, out).await,
        TopicVerb::Policy(verb) => verb.run(client, out, "topics").await,
        TopicVerb::Delete { name, cascade } => {
            let endpoint = endpoint(&name).query("cascade", cascade.then_some(true));
            let deleted = edit::delete(client, out, endpoint, &name).await;
            deleted.map_err(|error| failure::in_use(error, USERS))
        }
    }
}

/// What can be done about the users of a topic.
const USERS: &str = "\
`millrace topic delete NAME --cascade` deletes the subscriptions of the topic with it;
  `millrace subscription delete TOPIC NAME` deletes a subscription that leads to it;
  `millrace schedule delete NAME` deletes a schedule that publishes to it.";

/// Said of a broker without topics.
const NO_TOPICS: &str = "there are no topics; `millrace topic create NAME` makes one";

const LIST_COLUMNS: [&str; 4] = [
    "name",
    "retention_seconds",
    "retention_bytes",
    "schema_mode",
];
