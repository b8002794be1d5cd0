//! The `millrace lookup` command: stores, inspects and deploys the tables and secret keys that
//! stages pin.
//!
//! May use `config` and `rollout`.

mod deploy;
mod push;

use std::io::{self, IsTerminal as _};

use anyhow::{Result, bail};
use clap::Subcommand;
use serde_json::{Value, json};

use crate::client::lookups::{self, Lookup};
use crate::client::response::decode;
use crate::client::{Client, Endpoint, Group};
use crate::failure::{self, Problem};
use crate::input::stages::pins::Pin;
use crate::input::table::Shape;
use crate::output::{self, Output, count};
use crate::resource::{self, ListArgs};

#[derive(Debug, Subcommand)]
pub(crate) enum LookupVerb {
    /// List lookups
    List(ListArgs),
    /// Show the shape and the versions of a lookup, and the stages that pin them
    Show {
        /// Name of the lookup
        name: String,
    },
    /// Upload a table or secret keys as a new version
    Push(Box<push::PushArgs>),
    /// Print the rows of a table as JSON Lines, which `push` reads
    #[command(after_help = "\
Examples:
  millrace lookup export customers > customers.jsonl
  millrace lookup export customers@2027-01")]
    Export {
        /// Name and version [default version: the newest in force, or else the newest]
        #[arg(value_name = "NAME[@VERSION]")]
        lookup: Pin,
    },
    /// Delete a version that no stage pins
    Delete {
        /// Name and version
        #[arg(value_name = "NAME@VERSION", value_parser = name_and_version)]
        lookup: (String, String),
    },
}

const LIST_COLUMNS: [&str; 6] = [
    "name",
    "kind",
    "default_version",
    "rows",
    "versions",
    "users",
];

const VERSION_COLUMNS: [&str; 5] = ["version", "rows", "bytes", "uploaded_at", "is_pinned"];

const NO_LOOKUPS: &str = "there are no lookups; upload one with `millrace lookup push NAME FILE`";

const IN_USE_ADVICE: &str = "`millrace lookup show NAME` lists the stages that pin the version.";

fn name_and_version(text: &str) -> Result<(String, String), String> {
    let Pin { name, version } = text.parse()?;
    let version = version.ok_or("expected NAME@VERSION; `lookup show NAME` lists the versions")?;
    Ok((name, version))
}

pub(crate) async fn run(args: Group<LookupVerb>) -> Result<()> {
    let (mut client, out) = args.client.open()?;
    let client = &mut client;
    let result = match args.verb {
        LookupVerb::List(page) => list(client, out, &page).await,
        LookupVerb::Show { name } => show(client, out, &name).await,
        LookupVerb::Push(push) => return push.run(client, out).await,
        LookupVerb::Export { lookup } => export(client, &lookup).await,
        LookupVerb::Delete {
            lookup: (name, version),
        } => delete(client, out, &name, &version).await,
    };
    result.map_err(lookups::explain_older_broker)
}

async fn list(client: &mut Client, out: Output, list: &ListArgs) -> Result<()> {
    let mut page = list.fetch(client, Endpoint::of(["v1", "lookups"])).await?;
    if !out.is_json() {
        for item in page["items"].as_array_mut().into_iter().flatten() {
            *item = list_row(&decode(item)?);
        }
    }
    out.items(&page, &LIST_COLUMNS, &list.empty(NO_LOOKUPS))
}

fn list_row(lookup: &Lookup) -> Value {
    json!({
        "name": lookup.name,
        "kind": kind(lookup),
        "default_version": lookup.default_version,
        "rows": lookup.version(&lookup.default_version).map(|stored| stored.rows),
        "versions": lookup.versions.len(),
        "users": lookup.users.len() as u64 + lookup.hidden_users,
    })
}

fn kind(lookup: &Lookup) -> &'static str {
    if lookup.is_secret { "secret" } else { "table" }
}

async fn show(client: &mut Client, out: Output, name: &str) -> Result<()> {
    let response = client.get(Endpoint::of(["v1", "lookups", name])).await?;
    if out.is_json() {
        return out.object(&response);
    }
    let lookup: Lookup = decode(&response)?;

    let default_version = &lookup.default_version;
    let heading = format!(
        "{} {name}; a new stage pins {default_version}",
        kind(&lookup)
    );
    let heading = match shape(client, &lookup).await? {
        Some(shape) => format!("{heading}\n{}\n{}", shape.summary(), shape.first_row()),
        None => heading,
    };
    let versions = Vec::from_iter(lookup.versions.iter().map(|stored| json!(stored)));
    out.headed_rows(&heading, &versions, &VERSION_COLUMNS, &response)?;

    let mut users = Vec::new();
    for user in &lookup.users {
        users.push(json!({"user": user.label(), "version": user.version, "role": user.role}));
    }
    let heading = match (lookup.hidden_users, users.is_empty()) {
        (0, true) => "No stage pins it.".to_owned(),
        (0, false) => "Pinned by:".to_owned(),
        (hidden, true) => format!("Pinned by {} that you may not see.", count(hidden, "user")),
        (hidden, false) => format!("Pinned by these, and {hidden} more that you may not see:"),
    };
    out.headed_rows(&heading, &users, &["user", "version", "role"], &response)?;

    for stored in lookup.versions.iter().filter(|stored| !stored.is_readable) {
        let version = &stored.version;
        failure::warn(&format!(
            "this node cannot unseal {name}@{version}; push the same secrets again"
        ));
    }
    Ok(())
}

/// Fetches the shape of a table's default version, unless the caller or the broker cannot give it.
async fn shape(client: &mut Client, lookup: &Lookup) -> Result<Option<Shape>> {
    if lookup.is_secret {
        return Ok(None);
    }
    let path = [
        "v1",
        "lookups",
        &lookup.name,
        "versions",
        &lookup.default_version,
        "shape",
    ];
    match client.get_as(Endpoint::of(path)).await {
        Ok(shape) => Ok(Some(shape)),
        Err(error) if failure::has_code(&error, "forbidden") => {
            failure::note("its columns are not shown: that needs lookup:use");
            Ok(None)
        }
        Err(error) if failure::has_code(&error, "not_found") => Ok(None),
        Err(error) => Err(error),
    }
}

async fn export(client: &mut Client, pin: &Pin) -> Result<()> {
    let name = &pin.name;
    let lookup = match client
        .get_as::<Lookup>(Endpoint::of(["v1", "lookups", name]))
        .await
    {
        Ok(lookup) if lookup.is_secret => {
            let detail = format!("{name} is a secret lookup, which cannot be exported");
            bail!(Problem {
                advice: Some("Stages can use its keys only through `hmac`.".into()),
                ..Problem::local("forbidden", detail)
            });
        }
        other => other,
    };

    // Downloading a named version does not need `lookup:get`.
    let version = match &pin.version {
        Some(version) => version.clone(),
        None => lookup?.default_version,
    };

    let lines = lookups::download(client, name, &version).await?;
    if !io::stdout().is_terminal() {
        return output::write(&lines);
    }
    output::write(output::safe_json(&String::from_utf8_lossy(&lines)).as_bytes())
}

async fn delete(client: &mut Client, out: Output, name: &str, version: &str) -> Result<()> {
    let endpoint = lookups::endpoint(name, version);
    let deleted = resource::delete(client, out, endpoint, &format!("{name}@{version}")).await;
    deleted.map_err(|error| failure::with_advice(error, "in_use", IN_USE_ADVICE))
}
