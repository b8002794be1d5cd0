//! `millrace check DIR`: the offline audit of a data directory.

mod trail;

use std::path::Path;

use anyhow::{Context, bail};
use comfy_table::Table;
use millrace_cli::output::{self, Output};
use millrace_cluster::{ClusterOptions, GroupReport};
use millrace_model::FormatVersion;
use serde_json::json;

/// Audits the data directory of a broker that is not running: every record of the log, every row,
/// every payload that was moved out of the log, every invariant, and the tables against a replay of
/// the log.
///
/// # Errors
/// When the directory is damaged or in use, an invariant does not hold, or a replay gives other
/// tables.
pub(crate) fn run(dir: &Path, out: Output) -> anyhow::Result<()> {
    if dir.is_file() {
        return trail::run(dir, out);
    }
    if !dir.join("log").is_dir() {
        bail!("{} is not a broker's data directory", dir.display());
    }

    let mut options = ClusterOptions::new(dir, 1);
    // Upgrade tests write this format version, whose encodings equal those of the newest.
    options.format_version_max = FormatVersion::REHEARSAL;
    let reports = millrace_cluster::check(&options)
        .with_context(|| format!("{} failed the check", dir.display()))?;

    let text = match out.is_json() {
        true => json!({ "groups": reports.iter().map(object).collect::<Vec<_>>() }).to_string(),
        false => table(&reports).to_string(),
    };
    output::write(format!("{text}\n").as_bytes())?;

    let failed = reports.iter().filter(|report| !passes(report)).count();
    if failed > 0 {
        let violation = reports.iter().find_map(|report| report.violations.first());
        let violation = violation.map_or(
            "replaying the log produces different tables",
            String::as_str,
        );
        bail!(
            "{failed} of {} groups failed the check: {violation}",
            reports.len()
        );
    }

    if !out.is_json() {
        let sentence = format!("No damage found in {}.\n", dir.display());
        output::write(sentence.as_bytes())?;
    }
    Ok(())
}

fn passes(report: &GroupReport) -> bool {
    report.violations.is_empty() && report.replay.is_none_or(|replay| replay == report.digest)
}

fn object(report: &GroupReport) -> serde_json::Value {
    json!({
        "group": report.group.0,
        "last_index": report.last,
        "rows": report.rows,
        "payloads_outside_log": report.payloads_outside,
        "bytes_outside_log": report.bytes_outside,
        "incomplete_snapshots_removed": report.leftovers,
        "digest": report.digest.to_string(),
        "replay_digest": report.replay.map(|replay| replay.to_string()),
        "violations": report.violations,
    })
}

fn table(reports: &[GroupReport]) -> Table {
    let mut table = output::table();
    table.set_header([
        "group",
        "last index",
        "rows",
        "payloads outside the log",
        "digest",
        "replay",
        "violations",
    ]);
    for report in reports {
        let replay = match report.replay {
            Some(replay) if replay == report.digest => "equal".to_owned(),
            Some(replay) => format!("differs: {replay}"),
            None => "log purged".to_owned(),
        };
        table.add_row([
            report.group.to_string(),
            report.last.to_string(),
            report.rows.to_string(),
            report.payloads_outside.to_string(),
            report.digest.to_string()[..16].to_owned(),
            replay,
            report.violations.join("; "),
        ]);
    }
    table
}
