//! `millrace backup` and `millrace restore`.

mod report;

use std::path::{Path, PathBuf};

use anyhow::Result;
use clap::{Args, Subcommand};
use jiff::{Timestamp, Unit};
use millrace_cli::ClientArgs;
use millrace_cli::client::Endpoint;
use millrace_cli::failure::Problem;
use millrace_cli::output::{self, Output, OutputForm};
use millrace_cluster::{BackupError, BackupWriter, ClusterOptions, Manifest};
use millrace_service::NODE_MAX;
use serde_json::json;

use crate::permissions;

#[derive(Debug, Args)]
#[command(subcommand_negates_reqs = true)]
pub(crate) struct BackupArgs {
    #[command(flatten)]
    client: ClientArgs,
    /// Directory to write the backup to; must be new or empty
    #[arg(long, value_name = "DIR", required = true)]
    to: Option<PathBuf>,
    /// Back up the data directories of stopped nodes, without a quorum; they are not changed
    ///
    /// Give all directories that have survived. --to needs space for a temporary copy of each.
    #[arg(long, value_name = "DIR", num_args = 1..)]
    data: Vec<PathBuf>,
    /// Save what damaged directories still have, and report the rest, instead of skipping them
    #[arg(long, requires = "data")]
    salvage: bool,
    #[command(subcommand)]
    verb: Option<BackupVerb>,
}

#[derive(Debug, Subcommand)]
enum BackupVerb {
    /// Verify the integrity of a backup
    Verify {
        /// Backup directory
        dir: PathBuf,
    },
}

#[derive(Debug, Args)]
pub(crate) struct RestoreArgs {
    /// Backup directory
    dir: PathBuf,
    /// Data directory to create; must be new or empty
    #[arg(long, value_name = "DIR")]
    data: PathBuf,
    /// Number of the restored node
    #[arg(long, value_name = "N", default_value_t = 1,
          value_parser = clap::value_parser!(u64).range(1..=NODE_MAX))]
    node: u64,
}

/// Takes or verifies a backup.
///
/// # Errors
/// The broker's error, or a [`Problem`] with the backup.
pub(crate) fn run(args: BackupArgs) -> Result<()> {
    let out = args.client.output();
    let (sentence, manifest) = match (args.verb, args.to) {
        (Some(BackupVerb::Verify { dir }), _) => {
            let manifest = millrace_cluster::verify(&dir).map_err(to_problem)?;
            (format!("{} is intact", dir.display()), manifest)
        }
        (None, Some(to)) if !args.data.is_empty() => {
            permissions::restrict_new_files();
            let report =
                millrace_cluster::salvage(&args.data, &to, args.salvage, &output::eprint_line)
                    .map_err(to_problem)?;
            return out.done(&report::text(&to, &report), &json!(report));
        }
        (None, to) => {
            let (client, _) = args.client.open()?;
            let to = to.unwrap_or_default();
            let manifest = millrace_cli::start(take(client, &to))?;
            (format!("backup written to {}", to.display()), manifest)
        }
    };
    show(out, &sentence, &manifest)
}

/// Creates the data directory of a new single-node cluster from a backup.
///
/// # Errors
/// A [`Problem`] with the backup or the directory.
pub(crate) fn restore(args: &RestoreArgs) -> Result<()> {
    permissions::restrict_new_files();
    let options = ClusterOptions::new(&args.data, args.node);
    let restored = millrace_cluster::restore(&args.dir, &options).map_err(to_problem)?;

    let data = args.data.display();
    let node = args.node;
    let manifest = &restored.manifest;
    let sentence = format!(
        "{data} now has the cluster's state from {}",
        manifest.taken_at
    );
    show(Output::new(OutputForm::Table), &sentence, manifest)?;

    for line in report::after_restore(&restored) {
        output::eprint_line(&line);
    }
    output::eprint_line(&format!(
        "Start it with `millrace serve --data {data} --node {node}` and the original tokens, \
         certificates and shared secrets, which a backup does not include."
    ));
    if rustix::process::geteuid().is_root() {
        output::eprint_line(&format!(
            "Only root can read these files. If the broker runs as the user millrace, run \
             `chown -R millrace: {data}` first."
        ));
    }
    Ok(())
}

async fn take(mut client: millrace_cli::client::Client, to: &Path) -> Result<Manifest> {
    permissions::restrict_new_files();
    let mut writer = BackupWriter::create(to).map_err(to_problem)?;
    let now = u64::try_from(Timestamp::now().as_millisecond()).ok();
    writer.began_at = now.map(millrace_model::Timestamp);
    let endpoint = Endpoint::of(["v1", "cluster", "backup"]);
    let mut download = client.download(endpoint).await?;
    let bar = output::progress(0, "bytes", "saving");
    while let Some(bytes) = download.next().await? {
        writer.push(&bytes).map_err(to_problem)?;
        bar.set_length(writer.written());
        bar.set_position(writer.written());
    }
    bar.finish_and_clear();
    let now = Timestamp::now().round(Unit::Second)?;
    Ok(writer.finish(now.to_string()).map_err(to_problem)?)
}

fn show(out: Output, sentence: &str, manifest: &Manifest) -> Result<()> {
    let json = json!(manifest);
    let rows = json["groups"].as_array().map(Vec::as_slice);
    let columns = ["group", "applied", "records", "bytes", "digest"];
    out.headed_rows(sentence, rows.unwrap_or_default(), &columns, &json)
}

/// Converts the error to a problem with a code that `millrace error` explains.
#[expect(clippy::needless_pass_by_value, reason = "as `map_err` wants it")]
fn to_problem(error: BackupError) -> Problem {
    if let BackupError::Fault(fault) = &error
        && fault.is_damage()
    {
        let detail = format!("{fault}; `millrace backup --data … --salvage` saves what is left");
        return Problem::local("data_unusable", detail);
    }
    let code = match &error {
        BackupError::Damaged(_) => "backup_damaged",
        BackupError::Incomplete(_) => "backup_incomplete",
        BackupError::Source(_) => "data_unusable",
        BackupError::NotEmpty(_) => "not_empty",
        BackupError::Io(..) | BackupError::Fault(_) => "disk_failed",
    };
    Problem::local(code, error.to_string())
}
