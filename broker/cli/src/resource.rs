//! Creating, changing, listing and deleting things that have a configuration: topics, queues,
//! subscriptions.

use anyhow::{Result, bail};
use clap::Args;
use serde::Serialize;
use serde_json::{Map, Value, json};

use crate::client::{Client, Endpoint, Payload};
use crate::failure::Usage;
use crate::output::Output;

/// The fields of a configuration, as far as they were given.
#[derive(Debug, Default)]
pub(crate) struct Fields(pub(crate) Map<String, Value>);

impl Fields {
    /// With this field, if it has a value.
    pub(crate) fn with(mut self, name: &str, value: Option<impl Serialize>) -> Self {
        if let Some(value) = value {
            self.0.insert(name.to_owned(), json!(value));
        }
        self
    }
}

/// The part of a list that is wanted.
#[derive(Debug, Args)]
pub(crate) struct ListArgs {
    /// Only names with this prefix
    #[arg(long, value_name = "PREFIX")]
    prefix: Option<String>,
    /// Maximum number of rows
    #[arg(long, value_name = "N")]
    limit: Option<u32>,
    /// Start after this name, as printed at the end of the previous page
    #[arg(long, value_name = "NAME")]
    after: Option<String>,
}

impl ListArgs {
    /// Asks for the list, and prints these columns of it; `empty` is said when there is nothing at
    /// all.
    pub(crate) async fn run(
        &self,
        client: &mut Client,
        out: Output,
        endpoint: Endpoint,
        columns: &[&str],
        empty: &str,
    ) -> Result<()> {
        let endpoint = endpoint
            .query("prefix", self.prefix.as_ref())
            .query("limit", self.limit)
            .query("after", self.after.as_ref());
        let empty = match (&self.prefix, &self.after) {
            (Some(prefix), _) => format!("no name begins with {prefix}"),
            (None, Some(name)) => format!("no name comes after {name}"),
            (None, None) => empty.to_owned(),
        };
        out.rows(&client.get(endpoint).await?, "items", columns, &empty)
    }
}

/// Creates a thing. One that exists is left as it is, and must have these fields.
pub(crate) async fn create(
    client: &mut Client,
    out: Output,
    endpoint: Endpoint,
    name: &str,
    fields: Fields,
) -> Result<()> {
    let wanted = Value::Object(fields.0);
    if let Some(created) = client.create(endpoint.clone(), &wanted).await? {
        return out.done(&format!("{name} created"), &created.json()?);
    }
    let present = client.get(endpoint).await?;
    if has(&present, &wanted) {
        return out.done(&format!("{name} exists already"), &present);
    }
    let fields = wanted.as_object().into_iter().flatten();
    let different = fields.filter(|(field, value)| !has_field(&present, field, value));
    let different: Vec<_> = different
        .map(|(field, value)| {
            let value = without_secrets(field, value);
            format!("{field} is {}, not {value}", present[field])
        })
        .collect();
    bail!(
        "{name} exists with another configuration: {}. `update` changes it.",
        different.join("; ")
    )
}

/// The value of a field as a message may quote it.
fn without_secrets(field: &str, value: &Value) -> Value {
    let mut value = value.clone();
    for pointer in [
        "/push/secrets",
        "/push/headers",
        "/webhook/secrets",
        "/slack/url",
    ] {
        let inner = pointer[1..].strip_prefix(field);
        if let Some(secret) = inner.and_then(|inner| value.pointer_mut(inner)) {
            *secret = json!("(hidden)");
        }
    }
    value
}

/// The fields that hold a document of the user. The broker adds nothing to such a document, so an
/// extra key is a difference.
const DOCUMENTS: [&str; 6] = [
    "match",
    "config",
    "schema",
    "destinations",
    "labels",
    "data",
];

/// Whether `present` contains `wanted`. Objects in `present` may have extra fields, since the
/// broker adds some. The `DOCUMENTS` must be equal.
pub(crate) fn has(present: &Value, wanted: &Value) -> bool {
    match wanted {
        Value::Object(fields) => {
            let mut fields = fields.iter();
            present.is_object() && fields.all(|(name, value)| has_field(present, name, value))
        }
        _ => present == wanted,
    }
}

/// Whether the field `name` of `present` contains `wanted`.
fn has_field(present: &Value, name: &str, wanted: &Value) -> bool {
    match DOCUMENTS.contains(&name) {
        true => present[name] == *wanted,
        false => has(&present[name], wanted),
    }
}

/// Changes some fields and leaves the rest, unless somebody else changed it meanwhile.
///
/// `known` are the fields that a configuration has; the rest of what `GET` shows (counters, say) is
/// not sent back. `changes` sees the present configuration without the `unset` fields, for fields
/// of which only a part is given.
pub(crate) async fn update(
    client: &mut Client,
    out: Output,
    endpoint: Endpoint,
    known: &[&str],
    changes: impl FnOnce(&Value) -> Result<Fields, Usage>,
    unset: &[String],
) -> Result<()> {
    let current = client
        .send(hyper::Method::GET, endpoint.clone(), &[], Payload::empty())
        .await?;
    let shown = current.json()?;
    let mut config = configuration(&shown, known);
    for field in unset {
        if !known.contains(&field.as_str()) {
            return Err(
                Usage::new(format!("--unset {field}: choose from {}", known.join(", "))).into(),
            );
        }
        config.remove(field);
    }
    let Fields(given) = changes(&Value::Object(config.clone()))?;
    config.extend(given);
    let answer = client
        .put(endpoint, &Value::Object(config), current.etag.as_deref())
        .await?;
    let name = shown["name"].as_str().unwrap_or_default();
    out.done(&format!("{name} updated"), &answer.json()?)
}

/// The configuration within what `GET` shows.
pub(crate) fn configuration(shown: &Value, known: &[&str]) -> Map<String, Value> {
    let fields = known
        .iter()
        .filter_map(|name| Some(((*name).to_owned(), shown.get(name)?.clone())));
    fields.collect()
}

/// Deletes the thing at `endpoint`.
pub(crate) async fn delete(
    client: &mut Client,
    out: Output,
    endpoint: Endpoint,
    name: &str,
) -> Result<()> {
    client.delete(endpoint).await?;
    out.done(&format!("{name} deleted"), &json!({ "deleted": name }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::scripted::{Scripted, reply};
    use crate::output::OutputForm;

    const SHOWN: &str = r#"{"name":"q","visibility_seconds":30,"dead_letter":{"queue":"d","max_receives":3},"counters":{"ready":1}}"#;
    const KNOWN: [&str; 2] = ["visibility_seconds", "dead_letter"];

    async fn update_with(changes: Fields, unset: &[String]) -> (Result<()>, Scripted) {
        let server = Scripted::start(vec![reply(200, SHOWN), reply(200, "{}")]).await;
        let mut client = Client::new(&server.url).expect("a URL");
        let endpoint = Endpoint::of(["v1", "queues", "q"]);
        let out = Output::new(OutputForm::Json);
        let changes = |_: &Value| Ok(changes);
        let result = update(&mut client, out, endpoint, &KNOWN, changes, unset).await;
        (result, server)
    }

    #[tokio::test]
    async fn an_update_sends_the_rest_back_over_the_version_it_saw() {
        let changes = Fields::default().with("visibility_seconds", Some(60));
        let (result, server) = update_with(changes, &[]).await;
        result.expect("updated");
        let put = &server.requests()[1];
        assert!(put.head.starts_with("PUT /v1/queues/q "), "{}", put.head);
        assert!(put.head.contains("if-match: \"v7\""), "{}", put.head);
        let expected =
            json!({"visibility_seconds": 60, "dead_letter": {"queue": "d", "max_receives": 3}});
        assert_eq!(put.json(), expected);
    }

    #[tokio::test]
    async fn an_unset_field_is_left_out_and_an_unknown_one_refused() {
        let (result, server) = update_with(Fields::default(), &["dead_letter".to_owned()]).await;
        result.expect("updated");
        assert_eq!(
            server.requests()[1].json(),
            json!({"visibility_seconds": 30})
        );
        let (result, server) = update_with(Fields::default(), &["colour".to_owned()]).await;
        assert!(result.expect_err("unknown").is::<Usage>());
        assert_eq!(server.requests().len(), 1, "nothing is changed");
    }
}
