//! `lookup push`: uploads a file as a version of a lookup, and says what it changes.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use anyhow::{Result, anyhow};
use clap::Args;
use serde::Serialize;

use super::deploy::{self, DeployArgs};
use crate::client::Client;
use crate::client::lookups::{self, Lookup, LookupUser, LookupVersion};
use crate::failure::{self, Usage};
use crate::input::stages::pins;
use crate::input::table::{self, ColumnType, Loss, RowChanges, Shape, Table, TableOptions};
use crate::output::{Output, count};

const HELP: &str = "\
Examples:
  millrace lookup push customers customers.csv --key id
  millrace lookup push customers customers.csv --key id --deploy
  millrace lookup push regions regions.csv --key country --value region
  millrace lookup push limits limits.csv --columns id,limit --type limit=number
  millrace lookup push keys - --secret --version 2027-01 < keys.json

The file is CSV with a header, a JSON object of keys and values, or JSON objects in an array or in
lines. A row's value is an object of its other columns. The cells of CSV are text, unless their
column has a type. The same rows give the same version, whatever their order and encoding.

A secret lookup maps names to strings, as in {\"email\": \"KEY\"}. It is never shown again.";

const SECRET_FORM: &str = "The simplest file of secrets is a JSON object: {\"NAME\": \"SECRET\"}.";

/// The most users that are named in a sentence.
const NAMED_USERS_MAX: usize = 10;

#[derive(Debug, Args)]
#[command(disable_version_flag = true)]
#[command(after_help = format!("{HELP}\n\n{}", deploy::HELP))]
pub(crate) struct PushArgs {
    /// Name of the lookup
    #[arg(value_parser = lookup_name)]
    name: String,
    /// CSV, JSON or JSON Lines file, or - for standard input
    file: PathBuf,
    /// Column of the keys [default: the first column of CSV]
    #[arg(long, value_name = "COLUMN")]
    key: Option<String>,
    /// Column of the values [default: an object of the other columns]
    #[arg(long, value_name = "COLUMN")]
    value: Option<String>,
    /// Delimiter of CSV: a character, or `tab` [default: detect a comma, semicolon or tab]
    #[arg(long, value_name = "CHARACTER", value_parser = delimiter)]
    delimiter: Option<char>,
    /// Type of a column: text, number, boolean, or cidr for the key; repeatable
    #[arg(long = "type", value_name = "COLUMN=TYPE", value_parser = column_type)]
    types: Vec<(String, ColumnType)>,
    /// Names of the columns of CSV without a header, separated by commas
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    columns: Option<Vec<String>>,
    /// Encoding of the file, such as windows-1252 [default: UTF-8]
    #[arg(long, value_name = "NAME", value_parser = table::encoding)]
    encoding: Option<&'static encoding_rs::Encoding>,
    /// Name of the version [default: a digest of the rows]
    #[arg(long, value_name = "VERSION", value_parser = pins::version)]
    version: Option<String>,
    /// Store the values as secret keys, which stages can use only through `hmac`
    #[arg(long, requires = "version")]
    secret: bool,
    #[command(flatten)]
    deploy: DeployArgs,
}

fn lookup_name(text: &str) -> Result<String, &'static str> {
    if text.is_empty() || text.contains('@') {
        return Err("expected a name without a version; name the version with --version");
    }
    Ok(text.to_owned())
}

fn delimiter(text: &str) -> Result<char, &'static str> {
    match text {
        "tab" | "\\t" => Ok('\t'),
        _ => text.parse().map_err(|_| "expected one character, or `tab`"),
    }
}

fn column_type(text: &str) -> Result<(String, ColumnType), &'static str> {
    let (column, word) = text.rsplit_once('=').ok_or("expected COLUMN=TYPE")?;
    Ok((column.to_owned(), word.parse()?))
}

/// The result of a push.
#[derive(Serialize)]
struct Pushed {
    #[serde(flatten)]
    stored: LookupVersion,
    /// Whether the broker already had this version.
    existed: bool,
    /// `None` for a secret.
    #[serde(skip_serializing_if = "Option::is_none")]
    shape: Option<Shape>,
    #[serde(skip_serializing_if = "Option::is_none")]
    previous: Option<Previous>,
    /// The old versions that were deleted.
    pruned: Vec<String>,
    /// The users that run another version.
    outdated_users: Vec<LookupUser>,
}

/// The default version before the push.
#[derive(Serialize)]
struct Previous {
    version: String,
    rows: u64,
    /// `None` if its rows cannot be read.
    #[serde(flatten)]
    changes: Option<RowChanges>,
    /// What a rule for it would miss in the new version.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    losses: Vec<Loss>,
}

impl PushArgs {
    pub(super) async fn run(self, client: &mut Client, out: Output) -> Result<()> {
        let table = self.read()?;
        table.warnings.iter().for_each(|text| failure::warn(text));
        let name = &self.name;
        let version = self.version.clone().unwrap_or_else(|| table.version());

        let before = show_if_allowed(client, name).await?;
        if !self.deploy.is_dry_run() {
            lookups::make_room(client, name, &version, table.stored_bytes()).await?;
        }
        let stored =
            lookups::upload(client, name, &version, table.to_upload(), self.secret).await?;
        let mut pushed = Pushed {
            stored,
            existed: false,
            shape: (!self.secret).then(|| table.shape()),
            previous: None,
            pruned: Vec::new(),
            outdated_users: Vec::new(),
        };
        if let Some(before) = &before {
            pushed.existed = before.version(&version).is_some();
            pushed.previous = compare(client, before, &version, &table).await?;
            pushed.outdated_users = outdated_users(before, &version);
        }
        if !self.deploy.is_dry_run() {
            match lookups::prune_except(client, name, Some(&version)).await {
                Ok(pruned) => pushed.pruned = pruned,
                Err(error) => failure::warn(&format!("old versions are not deleted: {error:#}")),
            }
        }

        if !self.deploy.deploy {
            // The plan of a deployment has this warning too.
            if let Some(previous) = &pushed.previous
                && !previous.losses.is_empty()
            {
                let losses = Loss::describe_all(&previous.losses);
                failure::warn(&format!("unlike {name}@{}, it {losses}", previous.version));
            }
            let advice = before.and_then(|before| pushed.advice(&before));
            let lines = Vec::from_iter(pushed.summary().into_iter().chain(advice));
            return out.done(&lines.join("\n"), &serde_json::to_value(&pushed)?);
        }

        // JSON output is one object, which the deployment prints.
        let summary = pushed.summary().join("\n");
        if out.is_json() {
            failure::note(&summary);
        } else {
            out.done(&summary, &serde_json::Value::Null)?;
        }
        deploy::run(client, out, name, &version, &self.deploy).await
    }

    fn read(&self) -> Result<Table> {
        let options = TableOptions {
            key: self.key.clone(),
            value: self.value.clone(),
            delimiter: self.delimiter,
            columns: self.columns.clone(),
            encoding: self.encoding,
            types: self.types.iter().cloned().collect(),
        };
        if !self.secret {
            return Table::read(&self.file, &options);
        }

        // The argument is not repeated, because it may be the secret itself.
        if self.file != Path::new("-") && !self.file.exists() {
            let why = "the file of secrets does not exist; name a file, or - for standard input";
            return Err(Usage::new(why).into());
        }
        Table::read_secret(&self.file, &options)
            .map_err(|error| anyhow!("{error:#}\n  {SECRET_FORM}"))
    }
}

/// Fetches the lookup. An upload does not need that permission.
async fn show_if_allowed(client: &mut Client, name: &str) -> Result<Option<Lookup>> {
    match lookups::show(client, name).await {
        Err(error) if failure::has_code(&error, "forbidden") => {
            failure::note(
                "the rows are not compared, and the pins not checked: that needs lookup:get",
            );
            Ok(None)
        }
        result => result,
    }
}

/// Compares the table of a new `version` with the default version, unless it is that one.
async fn compare(
    client: &mut Client,
    lookup: &Lookup,
    version: &str,
    table: &Table,
) -> Result<Option<Previous>> {
    let default = lookup.version(&lookup.default_version);
    let Some(default) = default.filter(|default| default.version != version) else {
        return Ok(None);
    };

    let mut changes = None;
    let mut losses = Vec::new();
    if !lookup.is_secret {
        match lookups::download(client, &lookup.name, &default.version).await {
            Ok(lines) => {
                let old = Table::from_lines(&lines)?;
                changes = Some(table.compare(&old));
                losses = table.shape().losses(&old.shape());
            }
            Err(error) if failure::has_code(&error, "forbidden") => {}
            Err(error) => return Err(error),
        }
    }
    Ok(Some(Previous {
        version: default.version.clone(),
        rows: default.rows,
        changes,
        losses,
    }))
}

fn outdated_users(lookup: &Lookup, version: &str) -> Vec<LookupUser> {
    let running = lookup.users.iter().filter(|user| user.role != "kept");
    running
        .filter(|user| user.version != version)
        .cloned()
        .collect()
}

impl Pushed {
    fn summary(&self) -> Vec<String> {
        let LookupVersion { name, version, .. } = &self.stored;
        let noun = if self.stored.is_secret {
            "secret"
        } else {
            "row"
        };
        let verb = if self.existed { "was already" } else { "is" };
        let size = count(self.stored.rows, noun);
        let mut lines = vec![format!("{name}@{version} {verb} stored: {size}")];
        if self.existed && self.stored.is_secret {
            lines.push("it is sealed with the newest shared secret".to_owned());
        }
        if let Some(shape) = &self.shape {
            lines.extend([shape.summary(), shape.first_row()]);
        }

        if let Some(previous) = &self.previous {
            let other = format!(
                "{name}@{} ({})",
                previous.version,
                count(previous.rows, noun)
            );
            lines.push(match previous.changes {
                Some(changes) => format!(
                    "compared with {other}: {} added, {} changed, {} removed",
                    changes.added, changes.changed, changes.removed
                ),
                None if self.stored.is_secret => format!("it follows {other}"),
                None => format!("it follows {other}; comparing the rows needs lookup:use"),
            });
        }
        if !self.pruned.is_empty() {
            let versions = count(self.pruned.len() as u64, "old version");
            lines.push(format!("deleted {versions} that no stage pins"));
        }
        lines
    }

    /// Says which stages do not get the new version without a deployment.
    fn advice(&self, before: &Lookup) -> Option<String> {
        let labels = BTreeSet::from_iter(self.outdated_users.iter().map(LookupUser::label));
        let mut named = Vec::from_iter(labels.iter().take(NAMED_USERS_MAX).cloned());
        if labels.len() > named.len() {
            named.push(format!("and {} more", labels.len() - named.len()));
        }
        if before.hidden_users > 0 {
            let users = count(before.hidden_users, "user");
            named.push(format!("possibly {users} that you may not see"));
        }

        if !named.is_empty() {
            return Some(format!(
                "another version is still pinned by {}\nto move all pins, repeat this command \
                 with --deploy",
                named.join(", ")
            ));
        }

        // Uploading an old version again does not make it the newest.
        let LookupVersion { name, version, .. } = &self.stored;
        if self.existed && before.default_version != *version {
            let default = &before.default_version;
            return Some(format!(
                "a new stage pins {name}@{default}, unless it has --lookup {name}@{version}"
            ));
        }
        None
    }
}
