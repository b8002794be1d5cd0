//! `millrace subscription`: manages subscriptions, with their filters, plugins and destinations.

mod cursor;
mod pause;
#[cfg(test)]
mod tests;

use anyhow::{Result, ensure};
use clap::{Args, Subcommand, ValueEnum};
use serde::Serialize;
use serde_json::{Value, json};

use crate::client::Client;
use crate::failure::{self, Usage};
use crate::input::destination::{self, destination};
use crate::input::stages::{PluginOptions, bypass, timers};
use crate::input::values::{JsonArg, Pair, Subscription, labels, topic};
use crate::messaging::parked;
use crate::resource::{ArgHelp, Collection, Fields, Kind, ListArgs, Resource, Verbs};

pub(crate) use crate::input::destination::Destination;

const EXAMPLES: &str = "\
Examples:
  millrace subscription create orders all --to archive
  millrace subscription create orders big --to big-orders \\
      --match '{\"total\": [{\"numeric\": [\">\", 100]}]}' --scope data
  millrace subscription create orders by-region --plugin content-router@1.0.0 \\
      --plugin-config rules.json --destination eu=orders-eu --destination us=orders-us
  millrace subscription create orders slim --to slim-orders --jq '{id, total}'
  millrace subscription create orders safe --to partner --jq 'select(.total > 0)' \\
      --plugin field-redactor@1.0.0 --plugin-config redact.json";

const CREATE: &str = "Create a subscription that delivers a topic's events to queues or topics";

const CREATE_MISSING: &str =
    "Check the name, or add --create-missing to create the topic and the destinations.";

#[derive(Debug, Subcommand)]
pub(crate) enum SubscriptionVerb {
    /// List the subscriptions of one topic or all topics
    List {
        /// Name of the topic [default: all topics]
        topic: Option<String>,
        #[command(flatten)]
        list: ListArgs,
    },
    /// Stop the deliveries of a subscription; its events are parked, or wait in the topic
    Pause(Name),
    /// Resume the deliveries of a paused subscription
    Resume(Name),
    /// Show the position and lag of a subscription with --run from-events
    Cursor(Name),
    /// Replay retained events through a subscription with --run from-events
    Replay(cursor::ReplayArgs),
}

#[derive(Debug, Args)]
pub(crate) struct Name {
    /// Name of the topic
    #[arg(value_parser = topic)]
    topic: String,
    /// Name of the subscription
    name: String,
}

#[derive(Debug, Args)]
pub(crate) struct SubscriptionConfig {
    /// Destination: QUEUE or topic:TOPIC
    #[arg(long, value_name = "QUEUE", group = "target")]
    to: Option<Destination>,
    /// Deprecated: use --to QUEUE
    #[arg(long, value_name = "QUEUE", group = "target", hide = true)]
    queue: Option<String>,
    /// Deprecated: use --to topic:TOPIC
    #[arg(long, value_name = "TOPIC", group = "target", hide = true)]
    to_topic: Option<String>,
    /// Named destination for a router plugin, such as eu=orders-eu or log=topic:audit; repeatable
    #[arg(long, value_name = "NAME=QUEUE", group = "target", value_parser = destination)]
    destination: Vec<(String, Destination)>,
    #[command(flatten)]
    filter: FilterArgs,
    /// Only events that match no other subscription of the topic
    #[arg(long, num_args = 0..=1, default_missing_value = "true", value_name = "BOOL", help_heading = FILTER)]
    unmatched: Option<bool>,
    #[command(flatten)]
    plugins: PluginOptions,
    #[command(flatten)]
    run: cursor::RunArgs,
    /// Action when the plugin fails on an event [default: park]
    #[arg(long, value_name = "POLICY", value_enum, help_heading = PLUGIN)]
    on_failure: Option<OnFailure>,
    /// Maximum plugin instructions per second, per node
    #[arg(long, value_name = "N", help_heading = PLUGIN)]
    fuel_per_second: Option<u64>,
    /// Deliver events as SNS notifications with this topic ARN
    #[arg(long, value_name = "ARN")]
    notification: Option<String>,
    /// Pause deliveries until `subscription resume`, or an update with --paused false
    #[arg(long, num_args = 0..=1, default_missing_value = "true", value_name = "BOOL")]
    paused: Option<bool>,
    /// Label, such as team=billing; repeatable. Labels do not affect behavior
    #[arg(long, value_name = "KEY=TEXT")]
    label: Vec<Pair>,
}

/// The filter of a subscription or link.
#[derive(Debug, Args)]
pub(crate) struct FilterArgs {
    /// Only events with one of these tags
    #[arg(long, value_name = "TAG", value_delimiter = ',', group = "filters", help_heading = FILTER)]
    tags: Vec<String>,
    /// Only events whose routingkey matches a pattern (binding key): `*` matches one word, `#` zero
    /// or more
    #[arg(long, value_name = "PATTERN", value_delimiter = ',', group = "filters", help_heading = FILTER)]
    keys: Vec<String>,
    /// Only events that match this SNS-style filter policy, as JSON or a JSON file
    #[arg(long = "match", value_name = "JSON|FILE", group = "filters", help_heading = FILTER)]
    policy: Option<JsonArg>,
    /// Part of the event that the filter policy applies to [default: attributes]
    #[arg(long, value_enum, conflicts_with_all = ["tags", "keys"], help_heading = FILTER)]
    scope: Option<Scope>,
    /// With --scope message: when `exists: false` matches [default: strict]
    #[arg(long, value_enum, conflicts_with_all = ["tags", "keys"], help_heading = FILTER)]
    absence: Option<Absence>,
}

impl FilterArgs {
    /// The clap ids of the options.
    pub(crate) const IDS: [&str; 5] = ["tags", "keys", "policy", "scope", "absence"];

    /// Returns whether any option is given.
    pub(crate) fn is_given(&self) -> bool {
        let has_policy = self.policy.is_some() || self.scope.is_some() || self.absence.is_some();
        has_policy || !self.tags.is_empty() || !self.keys.is_empty()
    }

    /// Builds the filter. If only the policy or only its scope is given, the other is kept from
    /// `current`.
    pub(crate) fn filter(&self, current: &Value) -> Result<Option<Value>, Usage> {
        if self.policy.is_none() && self.scope.is_none() && self.absence.is_none() {
            let lists = [("tags", &self.tags), ("keys", &self.keys)];
            let given = lists.into_iter().find(|(_, list)| !list.is_empty());
            return Ok(given.map(|(form, list)| filter_with(current, form, json!(list)).0.into()));
        }
        let policy = self.policy.as_ref().map(|policy| &policy.0);
        let Some(policy) = policy.or_else(|| current.get("match")) else {
            let option = if self.scope.is_some() {
                "scope"
            } else {
                "absence"
            };
            let sentence = format!("--{option} requires --match: there is no filter policy");
            return Err(Usage::new(sentence));
        };
        let mut filter = filter_with(current, "match", policy.clone()).with("scope", self.scope);
        // A stored `absence` holds only for the stored policy, so a changed filter loses it.
        if current.as_object() != Some(&filter.0) {
            filter.0.remove("absence");
        }
        let filter = Value::Object(filter.with("absence", self.absence).0);
        if becomes_strict(current, &filter) {
            crate::failure::note(&format!(
                "{BECOMES_STRICT}; add --absence lenient to keep that"
            ));
        }
        Ok(Some(filter))
    }
}

pub(crate) const BECOMES_STRICT: &str =
    "the changed filter stops matching events without message attributes";

/// Returns whether `wanted` would implicitly replace a lenient filter with a strict one.
pub(crate) fn becomes_strict(current: &Value, wanted: &Value) -> bool {
    current["absence"] == "lenient"
        && wanted["absence"].is_null()
        && wanted["scope"] == "message"
        && wanted["match"] != current["match"]
}

/// Sets the field `form` of a filter: `tags`, `keys` or `match`. Keeps the other fields of
/// `current` only if it has the same form.
fn filter_with(current: &Value, form: &str, value: Value) -> Fields {
    let kept = current.get(form).map(|_| Fields::from_stored(current));
    kept.unwrap_or_default().with(form, Some(value))
}

const FILTER: &str = "Filter";
const PLUGIN: &str = "Plugin";

#[derive(Debug, Clone, Copy, ValueEnum, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Scope {
    /// The attributes of the event
    Attributes,
    /// The JSON data of the event
    Data,
    /// SQS and SNS message attributes, which can have any name
    Message,
}

#[derive(Debug, Clone, Copy, ValueEnum, Serialize)]
#[serde(rename_all = "lowercase")]
enum Absence {
    /// Only if the event has another message attribute, as in SNS
    Strict,
    /// Also if the event has no message attribute
    Lenient,
}

#[derive(Debug, Clone, Copy, ValueEnum, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum OnFailure {
    /// Park the event with its error until it is retried
    Park,
    /// Drop the event for this subscription
    Skip,
    /// Reject the publish with an error to the publisher
    Reject,
    /// Retry for up to a minute, then park; requires --run from-events
    Retry,
    /// Stop at the event until the plugin succeeds; requires --run from-events
    Stop,
}

impl Resource for SubscriptionConfig {
    const KIND: Kind = Kind {
        fields: &[
            "filter",
            "unmatched",
            "plugin",
            "plugins",
            "canary",
            "fuel_per_second",
            "to",
            "run",
            "start",
            "on_failure",
            "paused",
            "labels",
            "notification",
        ],
        columns: &[
            "topic",
            "name",
            "to",
            "filter",
            "plugin",
            "on_failure",
            "paused",
        ],
        is_per_topic: true,
        help: &[("create", CREATE)],
        examples: Some(EXAMPLES),
        unset: Some(ArgHelp::new(
            "FIELD",
            "Setting to remove, such as filter or plugin",
        )),
        ..Kind::new("subscription", "subscriptions")
    };

    fn fields(&self, current: &Value) -> Result<Fields, Usage> {
        self.run.check(current)?;
        Ok(self
            .run
            .add_to(Fields(self.plugins.fields(current)?))
            .with("filter", self.filter.filter(&current["filter"])?)
            .with("unmatched", self.unmatched)
            .with("to", self.to()?)
            .with("on_failure", self.on_failure)
            .with("fuel_per_second", self.fuel_per_second)
            .with("labels", labels(&self.label))
            .with("paused", self.paused)
            .with("notification", self.notification(&current["notification"])))
    }

    async fn note(&self, client: &mut Client, topic: Option<&String>, name: &str) {
        let subscription = Subscription::new(topic.cloned().unwrap_or_default(), name.to_owned());
        if self.paused == Some(false) {
            parked::note_remaining(client, &subscription).await;
        }
        if self.filter.is_given() || self.plugins.is_given() {
            timers::warn(client, &subscription).await;
        }
        self.run.note(client, &subscription.topic).await;

        let named_destinations = self.destination.iter().map(|(_, to)| to);
        let mut destinations = self.to.iter().chain(named_destinations);
        let goes_to_topic = destinations.any(|to| matches!(to, Destination::Topic(_)));
        if self.to_topic.is_some() || goes_to_topic {
            bypass::note(client, &format!("{}/{name}", subscription.topic)).await;
        }
    }

    async fn create(&self, subscriptions: &mut Collection, name: &str) -> Result<()> {
        let fields = self.fields(&Value::Null)?;
        let missing = "a destination is required: --to QUEUE, or --destination NAME=QUEUE for a \
                       router plugin";
        ensure!(fields.0.contains_key("to"), Usage::new(missing));
        let created = subscriptions.create(name, fields).await;
        created.map_err(|error| match failure::code(&error) {
            "topic_not_found" => failure::with_advice(error, "topic_not_found", CREATE_MISSING),
            "queue_not_found" => failure::with_advice(error, "queue_not_found", CREATE_MISSING),
            _ => error,
        })
    }
}

impl SubscriptionConfig {
    /// Returns the `notification` setting. Fields that only the SNS API sets are kept from
    /// `current`.
    fn notification(&self, current: &Value) -> Option<Value> {
        let mut notification = match current {
            Value::Null => json!({}),
            current => current.clone(),
        };
        notification["topic_arn"] = json!(self.notification.as_ref()?);
        Some(notification)
    }

    fn to(&self) -> Result<Option<Value>, Usage> {
        let queue = self.queue.clone().map(Destination::Queue);
        let topic = self.to_topic.clone().map(Destination::Topic);
        let single = self.to.clone().or(queue).or(topic);
        destination::field(single.as_ref(), &self.destination)
    }
}

impl Verbs for SubscriptionVerb {
    async fn run(self, subscriptions: &mut Collection) -> Result<()> {
        let out = subscriptions.out;
        match self {
            Self::List { topic, list } => {
                let Some(topic) = topic else {
                    return subscriptions.list(&list).await;
                };
                let empty = format!(
                    "{topic} has no subscriptions; create one with `millrace subscription create \
                     {topic} NAME --to QUEUE`"
                );
                let endpoint = subscriptions.topic_endpoint(&topic);
                // The first column is the topic.
                let columns = &SubscriptionConfig::KIND.columns[1..];
                let client = &mut subscriptions.client;
                list.run(client, out, endpoint, columns, &empty).await
            }
            Self::Pause(name) => pause::set(subscriptions, &name, true).await,
            Self::Resume(name) => pause::set(subscriptions, &name, false).await,
            Self::Cursor(name) => cursor::show(&mut subscriptions.client, out, &name).await,
            Self::Replay(replay) => replay.run(&mut subscriptions.client, out).await,
        }
    }
}
