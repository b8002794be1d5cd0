//! `millrace queue prepare`, `commit` and `rollback`: run a transaction by hand.

use std::collections::BTreeMap;

use anyhow::Result;
use clap::Args;
use hyper::Method;
use serde::Deserialize;
use serde_json::value::{RawValue, to_raw_value};
use serde_json::{Value, json};
use uuid::Uuid;

use crate::catalog::subscription::Destination;
use crate::client::response::decode;
use crate::client::{Client, Endpoint, Payload};
use crate::input::values::Pair;
use crate::output::Output;

#[derive(Debug, Args)]
pub(crate) struct PrepareArgs {
    /// Name of the queue that holds the transaction
    name: String,
    /// Event data, as JSON or text
    data: String,
    /// Destination on commit: QUEUE or topic:TOPIC
    #[arg(long, value_name = "DESTINATION")]
    to: Destination,
    /// Event type
    #[arg(long = "type", value_name = "TYPE", default_value = "millrace.message")]
    kind: String,
    /// Additional attribute, such as partitionkey=customer-7
    #[arg(long, value_name = "NAME=VALUE")]
    attribute: Vec<Pair>,
}

#[derive(Debug, Args)]
pub(crate) struct EndArgs {
    /// Name of the queue that holds the transaction
    name: String,
    /// Transaction ID, from `queue prepare`
    id: u64,
}

#[derive(Deserialize)]
struct Prepared {
    id: u64,
}

impl PrepareArgs {
    /// Builds the event as JSON text. The data is not parsed, because a `Value` would round long
    /// numbers.
    fn event(&self) -> serde_json::Result<String> {
        let data = serde_json::from_str::<Box<RawValue>>(&self.data);
        let mut event = BTreeMap::from([
            ("specversion", to_raw_value("1.0")?),
            ("id", to_raw_value(&Uuid::now_v7())?),
            ("type", to_raw_value(&self.kind)?),
            ("source", to_raw_value(&format!("/queues/{}", self.name))?),
            ("data", data.or_else(|_| to_raw_value(&self.data))?),
        ]);
        for Pair { name, value } in &self.attribute {
            event.insert(name.as_str(), to_raw_value(value)?);
        }
        serde_json::to_string(&event)
    }

    pub(super) async fn run(&self, client: &mut Client, out: Output) -> Result<()> {
        let to = json!(self.to);
        let event = self.event()?;
        let body = format!(r#"{{"messages":[{{"to":{to},"event":{event}}}]}}"#);
        let endpoint = super::endpoint(&self.name).then("transactions");
        let headers = [("content-type", "application/json")];
        let sent = client.send(Method::POST, endpoint, &headers, Payload::bytes(body));
        let response = sent.await?.json()?;

        let name = &self.name;
        let id = decode::<Prepared>(&response)?.id;
        let commit = client
            .hints
            .command("queue commit", &[name, &id.to_string()]);
        let text = format!("transaction {id} is open in {name}: {commit}, or rollback");
        out.done(&text, &response)
    }
}

impl EndArgs {
    fn endpoint(&self, end: &str) -> Endpoint {
        let transactions = super::endpoint(&self.name).then("transactions");
        transactions.then(&self.id.to_string()).then(end)
    }

    pub(super) async fn commit(&self, client: &mut Client, out: Output) -> Result<()> {
        let response = client.post(self.endpoint("commit"), &Value::Null).await?;
        let columns = ["sequence", "deliveries"];
        let empty = "the transaction had no events";
        out.rows(&response, "messages", &columns, empty)
    }

    pub(super) async fn roll_back(&self, client: &mut Client, out: Output) -> Result<()> {
        client.post(self.endpoint("rollback"), &Value::Null).await?;
        let text = format!("transaction {} rolled back", self.id);
        out.done(&text, &json!({ "rolled_back": self.id }))
    }
}
