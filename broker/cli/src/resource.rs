//! Lists, shows, creates, updates and deletes named resources, such as topics, queues and users.
//!
//! Configurations stay generic JSON here, so an update keeps the settings that this version does
//! not know. May use `input` and `client`.

mod command;
mod missing;
mod read_only;

use anyhow::{Result, bail};
use clap::Args;
use serde::Serialize;
use serde_json::{Map, Value, json};

use crate::client::{Client, ClientArgs, Endpoint, response};
use crate::failure::{self, Usage};
use crate::input::stages::shorthand::{self, Purpose, Target};
use crate::output::Output;
pub(crate) use command::{Resource, ResourceArgs, Verbs};
pub(crate) use read_only::ReadOnly;

/// Settings that a `PUT` keeps if it omits them. `--unset` sends `false` for those at the top
/// level.
pub(crate) const KEPT_IF_OMITTED: [&str; 2] = ["drop_oldest", "absence"];

/// The fields that no update can change: the kind of a queue, and the ends of a link.
const FIXED_FIELDS: [&str; 3] = ["kind", "direction", "local"];

/// The fields of a configuration or request that the user has given.
#[derive(Debug, Default, Serialize)]
pub(crate) struct Fields(pub(crate) Map<String, Value>);

impl Fields {
    /// Serializes `options`, and drops those that were not given.
    pub(crate) fn non_null(options: &impl Serialize) -> Self {
        let mut fields = json!(options).as_object().cloned().unwrap_or_default();
        fields.retain(|_, value| !value.is_null());
        Self(fields)
    }

    /// Copies the fields of a stored setting, including those that this version does not know. An
    /// option that changes part of a setting starts from this copy.
    pub(crate) fn from_stored(current: &Value) -> Self {
        Self(current.as_object().cloned().unwrap_or_default())
    }

    /// Sets the field `name`, unless `value` is `None`.
    pub(crate) fn with(mut self, name: &str, value: Option<impl Serialize>) -> Self {
        if let Some(value) = value {
            self.0.insert(name.to_owned(), json!(value));
        }
        self
    }
}

/// The options that select a page of a list.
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
    /// Fetches a page and prints its `columns`. `empty` is the message if the whole list is empty.
    pub(crate) async fn run(
        &self,
        client: &mut Client,
        out: Output,
        endpoint: Endpoint,
        columns: &[&str],
        empty: &str,
    ) -> Result<()> {
        let page = self.fetch(client, endpoint).await?;
        out.items(&page, columns, &self.empty(empty))
    }

    /// Fetches the selected page of what the caller may list.
    pub(crate) async fn fetch(&self, client: &mut Client, endpoint: Endpoint) -> Result<Value> {
        let (page, is_partial) = response::visible_page(client, self.query(endpoint)).await?;
        if is_partial {
            crate::failure::note("showing only the names that you may list");
        }
        Ok(page)
    }

    /// Adds the options to `endpoint` as query parameters.
    pub(crate) fn query(&self, endpoint: Endpoint) -> Endpoint {
        endpoint
            .query("prefix", self.prefix.as_ref())
            .query("limit", self.limit)
            .query("after", self.after.as_ref())
    }

    /// Returns the message for an empty page, which is `empty` if the whole list was requested.
    pub(crate) fn empty(&self, empty: &str) -> String {
        match (&self.prefix, &self.after) {
            (Some(prefix), _) => format!("no name begins with {prefix}"),
            (None, Some(name)) => format!("no name comes after {name}"),
            (None, None) => empty.to_owned(),
        }
    }
}

/// The name and help text of a command-line argument.
#[derive(Clone, Copy)]
pub(crate) struct ArgHelp {
    name: &'static str,
    help: &'static str,
}

impl ArgHelp {
    pub(crate) const fn new(name: &'static str, help: &'static str) -> Self {
        Self { name, help }
    }
}

/// Describes one kind of named resource.
pub(crate) struct Kind {
    /// The singular name, for messages.
    pub(crate) noun: &'static str,
    /// The path of the collection below `/v1`.
    pub(crate) path: &'static str,
    /// Whether each resource belongs to a topic, whose name precedes its own.
    pub(crate) is_per_topic: bool,
    /// The settings that `update --unset` can remove.
    pub(crate) fields: &'static [&'static str],
    /// The columns of `list`.
    pub(crate) columns: &'static [&'static str],
    /// The message for an empty list. The default refers to `create --help`.
    pub(crate) empty: Option<&'static str>,
    /// The value name and help of the argument that names a resource, if that is not `NAME`.
    pub(crate) name: Option<ArgHelp>,
    /// The standard verbs with custom help, each with its text.
    pub(crate) help: &'static [(&'static str, &'static str)],
    /// The end of the help of `create`.
    pub(crate) examples: Option<&'static str>,
    pub(crate) update_examples: Option<&'static str>,
    /// The value name and help of `update --unset`, if the kind has it.
    pub(crate) unset: Option<ArgHelp>,
    /// A flag of `delete`, with its help. It sets the query parameter of the same name.
    pub(crate) delete_flag: Option<ArgHelp>,
    /// An error code of `delete`, and the advice to print with it.
    pub(crate) delete_advice: Option<(&'static str, &'static str)>,
}

impl Kind {
    /// Creates a kind with the default help and no fields.
    pub(crate) const fn new(noun: &'static str, path: &'static str) -> Self {
        Self {
            noun,
            path,
            is_per_topic: false,
            fields: &[],
            columns: &[],
            empty: None,
            name: None,
            help: &[],
            examples: None,
            update_examples: None,
            unset: None,
            delete_flag: None,
            delete_advice: None,
        }
    }
}

/// The resources of one kind in a broker.
pub(crate) struct Collection {
    kind: &'static Kind,
    pub(crate) endpoint: Endpoint,
    pub(crate) client: Client,
    pub(crate) out: Output,
}

impl Collection {
    pub(crate) fn open(args: &ClientArgs, kind: &'static Kind) -> Result<Self> {
        let (client, out) = args.open()?;
        let endpoint = Endpoint::of(["v1", kind.path]);
        Ok(Self {
            kind,
            endpoint,
            client,
            out,
        })
    }

    pub(crate) fn topic_endpoint(&self, topic: &str) -> Endpoint {
        Endpoint::of(["v1", "topics", topic, self.kind.path])
    }

    pub(crate) fn item(&self, name: &str) -> Endpoint {
        self.endpoint.clone().then(name)
    }

    /// Describes the resource for the choice of its stages' versions.
    fn target<'t>(&self, name: &str, current: &'t Value, purpose: Purpose) -> Target<'t> {
        let owner = match self.kind.path {
            "subscriptions" => Some(self.item(name)),
            "topics" => Some(self.item(name).then("admission")),
            _ => None,
        };
        Target {
            current,
            owner,
            purpose,
        }
    }

    pub(crate) async fn list(&mut self, list: &ListArgs) -> Result<()> {
        let Kind {
            noun,
            path,
            columns,
            ..
        } = self.kind;
        let default_message = format!("there are no {path}; see `millrace {noun} create --help`");
        let empty = self.kind.empty.unwrap_or(&default_message);
        let endpoint = self.endpoint.clone();
        list.run(&mut self.client, self.out, endpoint, columns, empty)
            .await
    }

    pub(crate) async fn get(&mut self, name: &str) -> Result<Value> {
        self.client.get(self.item(name)).await
    }

    pub(crate) async fn show(&mut self, name: &str) -> Result<()> {
        let resource = self.get(name).await?;
        if !self.out.is_json() {
            crate::input::trial::note(&resource);
        }
        self.out.object(&resource)
    }

    /// Creates a resource. If it exists, this changes nothing, and fails unless it has `fields`.
    pub(crate) async fn create(&mut self, name: &str, fields: Fields) -> Result<()> {
        let noun = self.kind.noun;
        let out = self.out;
        let mut wanted = Value::Object(fields.0);
        if shorthand::is_used(&wanted) {
            let endpoint = self.item(name);
            let current = shorthand::fetch_current(&mut self.client, endpoint).await?;
            let target = self.target(name, &current, Purpose::Create);
            shorthand::resolve(&mut self.client, &mut wanted, &target).await?;
        }

        if let Some(created) = self.client.create(self.item(name), &wanted).await? {
            return out.done(&format!("{noun} {name} created"), &created.json()?);
        }

        let current = self.get(name).await?;
        if has(&current, &wanted) {
            return out.done(&format!("{noun} {name} already exists"), &current);
        }

        // It exists with other settings: name each difference.
        let mut differences = Vec::new();
        let mut changed_fields = Vec::new();
        for (field, value) in wanted.as_object().into_iter().flatten() {
            if has_field(&current, field, value) {
                continue;
            }
            let value = without_secrets(field, value);
            differences.push(match &current[field] {
                Value::Null => format!("{field} has its default, not {value}"),
                stored => format!("{field} is {stored}, not {value}"),
            });
            changed_fields.push(field.as_str());
        }

        let advice = match FIXED_FIELDS
            .iter()
            .find(|field| changed_fields.contains(field))
        {
            Some(field) => format!("Its {field} cannot be changed: choose another name."),
            None => "`update` changes it.".to_owned(),
        };
        let differences = differences.join("; ");
        bail!("{noun} {name} exists with another configuration: {differences}. {advice}")
    }

    /// Changes some fields and keeps the rest, known or not. Fails if the resource is changed
    /// concurrently.
    ///
    /// `changes` gets the current configuration without the `unset` fields, so that it can merge
    /// fields that are given only in part.
    pub(crate) async fn update(
        &mut self,
        name: &str,
        changes: impl FnOnce(&Value) -> Result<Fields, Usage>,
        unset: &[&str],
    ) -> Result<()> {
        let updated = self.change(name, changes, unset).await?;
        let sentence = format!("{} {name} updated", self.kind.noun);
        self.out.done(&sentence, &updated)
    }

    /// Like [`Self::update`], but returns the resource instead of printing it.
    pub(crate) async fn change(
        &mut self,
        name: &str,
        changes: impl FnOnce(&Value) -> Result<Fields, Usage>,
        unset: &[&str],
    ) -> Result<Value> {
        let endpoint = self.item(name);
        let Kind { fields, .. } = self.kind;
        let fetched = self.client.fetch(endpoint.clone()).await?;
        let mut config = read_only::put_body(&fetched.json()?);

        for &field in unset {
            if !fields.contains(&field) {
                let known = fields.join(", ");
                bail!(Usage::new(format!("--unset {field}: choose from {known}")));
            }
            if config.remove(field).is_some() && KEPT_IF_OMITTED.contains(&field) {
                config.insert(field.to_owned(), false.into());
            }
        }

        let current = Value::Object(config.clone());
        let Fields(new_fields) = changes(&current)?;
        let names = new_fields.keys().map(String::as_str);
        let mut changed_names = names.chain(unset.iter().copied());
        let changes_version = changed_names.any(crate::input::trial::is_version_field);
        config.extend(new_fields);

        let mut config = Value::Object(config);
        let target = self.target(name, &current, Purpose::Update);
        let client = &mut self.client;
        shorthand::resolve(client, &mut config, &target).await?;
        if changes_version {
            crate::input::trial::check_update(&config)?;
        }
        let updated = client.put(endpoint, &config, fetched.etag.as_deref());
        updated.await?.json()
    }

    /// Deletes a resource. `flag` sets a query parameter, such as `if_empty` for `if-empty`.
    pub(crate) async fn delete(&mut self, name: &str, flag: Option<&str>) -> Result<()> {
        let parameter = flag.unwrap_or_default().replace('-', "_");
        let endpoint = self.item(name).query(&parameter, flag.map(|_| true));
        let deleted = self.client.delete(endpoint).await;
        deleted.map_err(|error| match self.kind.delete_advice {
            Some((code, advice)) => failure::with_advice(error, code, advice),
            None => error,
        })?;
        let sentence = format!("{} {name} deleted", self.kind.noun);
        self.out.done(&sentence, &json!({ "deleted": name }))
    }
}

/// Returns the value of a field with its secrets hidden, for an error message.
fn without_secrets(field: &str, value: &Value) -> Value {
    let mut value = value.clone();
    for pointer in [
        "/push/secrets",
        "/push/headers",
        "/webhook/secrets",
        "/slack/url",
        "/remote/credentials",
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

/// Returns whether `current` contains `wanted`. Objects in `current` may have extra fields, since
/// the broker adds some. The `DOCUMENTS` must be equal.
pub(crate) fn has(current: &Value, wanted: &Value) -> bool {
    match wanted {
        Value::Object(fields) => {
            let mut fields = fields.iter();
            current.is_object() && fields.all(|(name, value)| has_field(current, name, value))
        }
        _ => current == wanted,
    }
}

/// Returns whether the field `name` of `current` contains `wanted`.
fn has_field(current: &Value, name: &str, wanted: &Value) -> bool {
    // A pipeline must have the same stages in the same order.
    if let ("plugins" | "then", Value::Array(stored), Value::Array(stages)) =
        (name, &current[name], wanted)
    {
        let mut pairs = stored.iter().zip(stages);
        return stored.len() == stages.len() && pairs.all(|(stored, stage)| has(stored, stage));
    }
    // The broker omits these settings when they are off.
    if KEPT_IF_OMITTED.contains(&name) && current[name].is_null() && *wanted == false {
        return true;
    }
    // An admission of one stage differs from a stored one that has later stages.
    if name == "admission" && wanted["then"].is_null() && current[name]["then"].is_array() {
        return false;
    }
    if DOCUMENTS.contains(&name) {
        current[name] == *wanted
    } else {
        has(&current[name], wanted)
    }
}

/// Deletes a resource that is not in a [`Collection`], such as a key.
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
    const QUEUES: Kind = Kind {
        fields: &["visibility_seconds", "dead_letter"],
        ..Kind::new("queue", "queues")
    };

    async fn update_with(changes: Fields, unset: &[&str]) -> (Result<()>, Scripted) {
        let server = Scripted::start(vec![reply(200, SHOWN), reply(200, "{}")]).await;
        let mut queues = Collection {
            kind: &QUEUES,
            endpoint: Endpoint::of(["v1", "queues"]),
            client: Client::new(&server.url).expect("a URL"),
            out: Output::new(OutputForm::Json),
        };
        let result = queues.update("q", |_| Ok(changes), unset).await;
        (result, server)
    }

    #[tokio::test]
    async fn an_update_keeps_other_fields_and_is_conditional() {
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
        let (result, server) = update_with(Fields::default(), &["dead_letter"]).await;
        result.expect("updated");
        let expected = json!({"visibility_seconds": 30});
        assert_eq!(server.requests()[1].json(), expected);
        let (result, server) = update_with(Fields::default(), &["colour"]).await;
        assert!(result.expect_err("unknown").is::<Usage>());
        assert_eq!(server.requests().len(), 1, "nothing is changed");
    }
}
