//! The version that `plugin backtest` and `plugin deploy` name: stages, filter and destinations.

use anyhow::Result;
use clap::{ArgGroup, Args};
use serde_json::Value;

use crate::catalog::subscription::FilterArgs;
use crate::client::Client;
use crate::input::destination::{self, Destination};
use crate::input::stages::VersionArgs;
use crate::input::values::Subscription;

/// A new version for a subscription. The parts that it does not name are kept.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("named")
    .args(VersionArgs::IDS)
    .args(FilterArgs::IDS)
    .args(["no_filter", "to", "destination"])
    .multiple(true)
    .required(true))]
pub(crate) struct Candidate {
    #[command(flatten)]
    version: VersionArgs,
    /// Subscription, such as orders/route, or a topic's admission plugin: orders/@admission
    #[arg(long, value_name = "TOPIC/SUBSCRIPTION", value_parser = Subscription::or_admission)]
    pub(crate) on: Subscription,
    /// Destination of the version: QUEUE or topic:TOPIC [default: the current destinations]
    #[arg(long, value_name = "QUEUE", conflicts_with = "destination")]
    to: Option<Destination>,
    /// Named destination of the version, such as eu=orders-eu; repeat it for each of them
    #[arg(long, value_name = "NAME=QUEUE", value_parser = destination::destination)]
    destination: Vec<(String, Destination)>,
    #[command(flatten)]
    filter: FilterArgs,
    /// Take all events
    #[arg(long, conflicts_with_all = FilterArgs::IDS, help_heading = "Filter")]
    no_filter: bool,
    /// The field `filter` of the request, once it is resolved.
    #[arg(skip)]
    resolved_filter: Option<Value>,
}

impl Candidate {
    /// Chooses the versions that were not named, and completes the filter from the current one.
    pub(crate) async fn resolve(&mut self, client: &mut Client) -> Result<()> {
        self.resolved_filter = self.no_filter.then_some(Value::Null);
        if self.filter.is_given() {
            let current = if self.on.is_admission() {
                Value::Null
            } else {
                client.get(self.on.path()).await?
            };
            // During a trial, the options change the filter of the version on trial.
            let current_filter = match &current["canary"]["filter"] {
                Value::Null => &current["filter"],
                filter => filter,
            };
            self.resolved_filter = self.filter.filter(current_filter)?;
        }
        self.version.resolve(client, &self.on).await
    }

    /// Adds the named stages, filter and destinations to a request.
    pub(crate) fn add_to(&self, request: &mut Value) -> Result<()> {
        self.version.add_to(request, "plugin");
        if let Some(filter) = &self.resolved_filter {
            request["filter"] = filter.clone();
        }
        if let Some(to) = destination::field(self.to.as_ref(), &self.destination)? {
            request["to"] = to;
        }
        Ok(())
    }
}
