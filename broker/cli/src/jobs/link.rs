//! `millrace link`: manages links to other clusters, SQS and CMQ.

use std::path::PathBuf;

use anyhow::{Result, ensure};
use clap::{Args, Subcommand, ValueEnum};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::catalog::queue::push::read_ca;
use crate::catalog::subscription::{Destination, FilterArgs, OnFailure};
use crate::client::first_token;
use crate::client::hints::Hints;
use crate::client::response::decode;
use crate::config::listing;
use crate::failure::Usage;
use crate::input::credentials;
use crate::input::stages::{self, PluginOptions};
use crate::input::values::Start;
use crate::output::{self, Output, wrapped};
use crate::resource::{ArgHelp, Collection, Fields, Kind, ListArgs, Resource, Verbs};

const EXAMPLES: &str = "\
Examples:
  millrace link create orders-eu --from-topic orders \\
      --url https://eu.example.com:7440 --remote-token-file eu.token
  millrace link create jobs-eu --into jobs --on-demand --url https://eu.example.com:7440
  millrace link create old-jobs --into jobs --kind sqs --region eu-west-1 \\
      --url https://sqs.eu-west-1.amazonaws.com/123456789012/jobs --credentials-from-env";

const REMOTE: &str = "Other end";

#[derive(Debug, Args)]
pub(crate) struct LinkConfig {
    /// Outbound: local topic whose events are sent
    #[arg(long, value_name = "TOPIC", conflicts_with = "into")]
    from_topic: Option<String>,
    /// Inbound: local QUEUE or topic:TOPIC that gets the pulled messages
    #[arg(long, value_name = "DESTINATION")]
    into: Option<Destination>,
    /// Inbound: pull only while local consumers wait
    #[arg(long, num_args = 0..=1, default_missing_value = "true", value_name = "BOOL")]
    on_demand: Option<bool>,
    /// Inbound: let a full drop_oldest queue drop its oldest messages, instead of waiting
    #[arg(long, num_args = 0..=1, default_missing_value = "true", value_name = "BOOL")]
    drop_oldest: Option<bool>,
    /// Inbound: how long a second delivery is recognized [default: 3600]
    #[arg(long, value_name = "S")]
    deduplication_seconds: Option<u64>,
    /// Outbound: sequence number or time at which a new link starts [default: the next event]
    #[arg(long, value_name = "SEQUENCE|TIME")]
    start: Option<Start>,
    /// Local queue for events that the destination rejects
    #[arg(long, value_name = "QUEUE")]
    dead_letter: Option<String>,
    /// Maximum events per second [default: no limit]
    #[arg(long, value_name = "N")]
    max_per_second: Option<u32>,
    /// Whether the link is paused
    #[arg(long, num_args = 0..=1, default_missing_value = "true", value_name = "BOOL")]
    paused: Option<bool>,
    /// URL of a Millrace node (repeatable), an SQS queue, or the CMQ endpoint
    #[arg(long, value_name = "URL", value_delimiter = ',', help_heading = REMOTE)]
    url: Vec<String>,
    /// Remote QUEUE or topic:TOPIC [default: the local name]
    #[arg(long, value_name = "DESTINATION", help_heading = REMOTE)]
    remote: Option<Destination>,
    /// Kind of system [default: millrace]
    #[arg(long, value_enum, help_heading = REMOTE)]
    kind: Option<RemoteKind>,
    /// AWS region of the SQS queue
    #[arg(long, help_heading = REMOTE)]
    region: Option<String>,
    /// URL that SQS requests go to [default: the server in the queue's URL]
    #[arg(long, value_name = "URL", help_heading = REMOTE)]
    endpoint: Option<String>,
    /// CA certificates for verifying the other end (PEM); an empty file selects the system roots
    #[arg(long, value_name = "FILE", help_heading = REMOTE)]
    remote_ca: Option<PathBuf>,
    /// File containing a token of the other Millrace cluster
    #[arg(long, value_name = "FILE", help_heading = REMOTE)]
    remote_token_file: Option<PathBuf>,
    /// Store the credentials of AWS or Tencent Cloud that their usual variables or profiles have
    #[arg(long, conflicts_with = "remote_token_file", help_heading = REMOTE)]
    credentials_from_env: bool,
    #[command(flatten)]
    filter: FilterArgs,
    #[command(flatten)]
    plugins: PluginOptions,
    /// Action when a plugin fails on an event [default: stop]
    #[arg(long, value_name = "POLICY", value_enum, help_heading = "Plugin")]
    on_failure: Option<OnFailure>,
}

#[derive(Clone, Copy, Debug, PartialEq, ValueEnum, Serialize)]
#[serde(rename_all = "lowercase")]
enum RemoteKind {
    Millrace,
    Sqs,
    Cmq,
}

#[derive(Debug, Subcommand)]
pub(crate) enum LinkVerb {
    /// List links with their state and lag
    List(ListArgs),
    /// Show a link with its state, lag and errors
    Show {
        /// Name of the link
        name: String,
    },
    /// Pause links; events stay at their source
    Pause(Selection),
    /// Resume paused links
    Resume {
        #[command(flatten)]
        links: Selection,
        /// Also store credentials for links to SQS and CMQ, as `update` does
        #[arg(long)]
        credentials_from_env: bool,
    },
}

#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
pub(crate) struct Selection {
    /// Names of the links
    #[arg(value_name = "NAME")]
    names: Vec<String>,
    /// All links of the account
    #[arg(long)]
    all: bool,
}

impl Resource for LinkConfig {
    const KIND: Kind = Kind {
        fields: &[
            "direction",
            "local",
            "remote",
            "filter",
            "plugins",
            "on_failure",
            "start",
            "on_demand",
            "drop_oldest",
            "deduplication_seconds",
            "dead_letter",
            "max_per_second",
            "paused",
        ],
        columns: &[
            "name",
            "direction",
            "local",
            "counters/state",
            "counters/lag",
            "counters/lost",
            "counters/error/code",
        ],
        examples: Some(EXAMPLES),
        help: &[(
            "delete",
            "Delete a link; events that it has not sent stay unsent",
        )],
        unset: Some(ArgHelp::new(
            "FIELD",
            "Setting to remove, such as filter or dead_letter",
        )),
        ..Kind::new("link", "links")
    };

    fn fields(&self, current: &Value) -> Result<Fields, Usage> {
        let source = self.from_topic.clone().map(Destination::Topic);
        let local = source.or_else(|| self.into.clone());
        let direction = if self.into.is_some() {
            "inbound"
        } else {
            "outbound"
        };

        // The plugin options work on a subscription's fields, but a link has only `plugins`.
        let as_subscription = json!({"plugin": null, "plugins": current["plugins"]});
        let changes = self.plugins.fields(&as_subscription)?;
        let plugins = (!changes.is_empty()).then(|| stages::listed_in(&changes.into()).to_vec());

        Ok(Fields::default()
            .with("direction", local.as_ref().map(|_| direction))
            .with("local", local)
            .with("remote", Some(self.remote(&current["remote"])?))
            .with("filter", self.filter.filter(&current["filter"])?)
            .with("plugins", plugins)
            .with("on_failure", self.on_failure)
            .with("start", self.start.as_ref())
            .with("on_demand", self.on_demand)
            .with("drop_oldest", self.drop_oldest)
            .with("deduplication_seconds", self.deduplication_seconds)
            .with("dead_letter", self.dead_letter.as_ref())
            .with("max_per_second", self.max_per_second)
            .with("paused", self.paused))
    }

    async fn create(&self, links: &mut Collection, name: &str) -> Result<()> {
        let why = "a direction is required: --from-topic TOPIC sends, and --into QUEUE pulls";
        let has_direction = self.from_topic.is_some() || self.into.is_some();
        ensure!(has_direction, Usage::new(why));
        let why = "the other end is required: --url URL";
        ensure!(!self.url.is_empty(), Usage::new(why));
        links.create(name, self.fields(&Value::Null)?).await
    }
}

impl LinkConfig {
    /// Builds the setting `remote`. Parts that are not given are kept from `current`.
    fn remote(&self, current: &Value) -> Result<Value, Usage> {
        // The remote of a new link defaults to the local name. An SQS queue is named by its URL.
        let same_name = match &self.into {
            _ if !current.is_null() || self.kind == Some(RemoteKind::Sqs) => None,
            Some(Destination::Queue(name) | Destination::Topic(name)) => {
                Some(Destination::Queue(name.clone()))
            }
            None => self.from_topic.clone().map(Destination::Topic),
        };

        let ca = self.remote_ca.as_deref();
        let ca = ca.map(|file| read_ca("--remote-ca", file)).transpose()?;
        let Fields(mut remote) = Fields::from_stored(current)
            .with("urls", (!self.url.is_empty()).then_some(&self.url))
            .with("kind", self.kind)
            .with("region", self.region.as_ref())
            .with("endpoint", self.endpoint.as_ref())
            .with("ca", ca);
        remote.extend(Fields::non_null(&self.remote.clone().or(same_name)).0);
        // An empty value removes these settings.
        remote.retain(|field, value| !["ca", "endpoint"].contains(&field.as_str()) || value != "");
        let mut remote = Value::Object(remote);

        if let Some(file) = &self.remote_token_file {
            let token = first_token("--remote-token-file", file)
                .map_err(|error| Usage::new(format!("{error:#}")))?;
            if token.is_none() {
                let file = file.display();
                crate::failure::note(&format!(
                    "{file} has no token: a stored one stays, and a new link has none"
                ));
            }
            remote["credentials"] = json!({ "token": token });
        }

        if self.credentials_from_env && !add_credentials(&mut remote)? {
            return Err(Usage::new(
                "--credentials-from-env is for SQS and CMQ: use --remote-token-file",
            ));
        }
        Ok(remote)
    }
}

/// Sets the credentials of SQS or CMQ from their variables or profiles. Returns false for another
/// kind of remote.
fn add_credentials(remote: &mut Value) -> Result<bool, Usage> {
    let key = match remote["kind"].as_str() {
        Some("sqs") => credentials::aws(),
        Some("cmq") => credentials::tencent(),
        _ => return Ok(false),
    };
    let key = key.map_err(|why| Usage::new(format!("--credentials-from-env: {why}")))?;

    if key.session_token.is_some() {
        let when = key.expiration.as_ref().map(|time| format!(" at {time}"));
        output::eprint_line(&format!(
            "these credentials expire{}: before then, set new ones with `link update` and \
             `--credentials-from-env`",
            when.unwrap_or_default()
        ));
    }

    let credentials = Fields::default()
        .with("key_id", Some(key.key_id))
        .with("secret", Some(key.secret))
        .with("session_token", key.session_token);
    let mut fields = Fields::from_stored(remote);
    fields.0.remove("credentials_expire_at");
    let Fields(fields) = fields
        .with("credentials", Some(credentials.0))
        .with("credentials_expire_at", key.expiration);
    *remote = fields.into();
    Ok(true)
}

/// An error or incident of a link.
#[derive(Deserialize)]
struct Cause {
    code: String,
    detail: String,
    #[serde(default)]
    commands: Vec<String>,
}

/// Prints a link. Its error and incidents go above the table, whose cells would truncate them.
fn show(mut link: Value, hints: &Hints, out: Output) -> Result<()> {
    if out.is_json() {
        return out.object(&link);
    }

    let mut counters = Fields::non_null(&link["counters"]).0;
    let mut take = |name: &str| counters.remove(name).unwrap_or_default();
    let error: Option<Cause> = decode(&take("error"))?;
    let incidents: Option<Vec<Cause>> = decode(&take("incidents"))?;

    let format = |kind: &str, cause: &Cause| {
        let detail = hints.complete_advice(&cause.detail, &cause.commands);
        wrapped(&format!("{kind} {}: {detail}", cause.code), "")
    };
    let mut lines = Vec::from_iter(error.iter().map(|cause| format("error", cause)));
    lines.extend(
        incidents
            .iter()
            .flatten()
            .map(|cause| format("incident", cause)),
    );

    link["counters"] = counters.into();
    let mut fields = Fields::non_null(&link).0;
    let remote = Fields::non_null(&fields.remove("remote")).0;
    for (name, value) in remote {
        fields.insert(format!("remote {name}"), value);
    }
    out.headed_object(&lines.join("\n"), &fields)
}

impl Verbs for LinkVerb {
    async fn run(self, links: &mut Collection) -> Result<()> {
        match self {
            Self::List(list) => {
                links.endpoint = links.endpoint.clone().query("usage", Some(true));
                links.list(&list).await
            }
            Self::Show { name } => show(links.get(&name).await?, &links.client.hints, links.out),
            Self::Pause(selection) => selection.set_paused(links, true, false).await,
            Self::Resume {
                links: selection,
                credentials_from_env,
            } => {
                selection
                    .set_paused(links, false, credentials_from_env)
                    .await
            }
        }
    }
}

impl Selection {
    /// Pauses or resumes the links. `stores_credentials` also replaces those of SQS and CMQ.
    async fn set_paused(
        mut self,
        links: &mut Collection,
        paused: bool,
        stores_credentials: bool,
    ) -> Result<()> {
        if self.all {
            let listed = listing::list(&mut links.client, &links.endpoint).await?;
            self.names = listed.into_keys().collect();
        }
        let changes = |current: &Value| {
            let mut remote = current["remote"].clone();
            if stores_credentials && !add_credentials(&mut remote)? && !self.all {
                crate::failure::note("--credentials-from-env has no effect: it is for SQS and CMQ");
            }
            Ok(Fields::default()
                .with("paused", Some(paused))
                .with("remote", Some(remote)))
        };
        for name in &self.names {
            links.update(name, changes, &[]).await?;
        }
        Ok(())
    }
}
