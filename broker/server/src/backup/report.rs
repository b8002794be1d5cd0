//! The reports of an offline backup and of a restore, as text.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::path::Path;

use millrace_cli::output::wrapped;
use millrace_cluster::{Restored, SalvageReport, SalvagedGroup};
use millrace_model::GroupId;

/// Items of a list that are printed. The JSON report has all.
const SHOWN_MAX: usize = 20;

pub(super) fn text(to: &Path, report: &SalvageReport) -> String {
    let mut lines = vec![format!("backup written to {}", to.display())];
    lines.extend(report.skipped.iter().map(|it| format!("skipped {it}")));
    let damage = report.damage.iter().take(SHOWN_MAX);
    lines.extend(damage.map(|it| format!("damage in {it}")));
    // These findings name only groups, which may be complete.
    let mut codes = report.findings.iter().map(|it| it.code);
    let names_all = codes.any(|it| it.starts_with("deliveries_"));
    for group in &report.groups {
        lines.push(heading(group));
        let mut details = consequences(group);
        if names_all || !group.complete {
            for (kind, names) in [("topics", &group.topics), ("queues", &group.queues)] {
                details.extend((!names.is_empty()).then(|| format!("{kind}: {}", list(names))));
            }
        }
        lines.extend(details.iter().map(|it| wrapped(it, "  ")));
    }
    lines.extend(
        report
            .findings
            .iter()
            .take(SHOWN_MAX)
            .map(|it| wrapped(&it.text, "")),
    );
    if report.findings.len() > SHOWN_MAX {
        lines.push(format!(
            "There are {} more findings.",
            report.findings.len() - SHOWN_MAX
        ));
    }
    lines.push("Requests that got no response may or may not have taken effect.".to_owned());
    lines.push(format!(
        "The full report is in {}.",
        to.join("report.json").display()
    ));
    lines.join("\n")
}

/// What the operator must know before the restored broker starts.
pub(super) fn after_restore(restored: &Restored) -> Vec<String> {
    let mut lines = Vec::new();
    for (what, counts) in [
        ("messages in queues", &restored.expired_messages),
        ("retained events in topics", &restored.expired_events),
    ] {
        let each = counts
            .iter()
            .map(|(name, count)| format!("{name} ({count})"));
        let total: u64 = counts.values().sum();
        lines.extend((total > 0).then(|| {
            format!(
                "Past their retention or expiry time: {total} {what}: {}.",
                list(&each.collect())
            )
        }));
    }
    if restored.recovery.is_held() {
        lines.push("The cluster stays on hold until `millrace cluster end-hold`.".to_owned());
    } else if !lines.is_empty() {
        lines.push("They are deleted when the broker starts, unless you add --hold.".to_owned());
    }
    if restored.recovery.was_replicated {
        let copies = "The data has one copy until you start this node with `--cluster`, and add \
                      others with `--join`.";
        lines.push(copies.to_owned());
    }
    lines
}

fn heading(group: &SalvagedGroup) -> String {
    let SalvagedGroup {
        group: id, index, ..
    } = group;
    let state = if group.complete {
        "complete"
    } else {
        "may be incomplete"
    };
    match group.node {
        Some(node) => format!("group {id}: {state}, from node {node} up to entry {index}"),
        None => format!("group {id}: LOST, no directory has a replica"),
    }
}

fn consequences(group: &SalvagedGroup) -> Vec<String> {
    let mut lines = Vec::new();
    if let Some(entry) = &group.bad_entry {
        lines.push(format!(
            "Entry {} cannot be applied ({}). It and all later entries were left out.",
            entry.index, entry.message
        ));
    }
    if group.complete {
        return lines;
    }
    let since = group
        .until
        .map_or("the start".to_owned(), |it| it.to_string());
    let alone = match group.absent_nodes.is_empty() {
        true => "Its log is damaged.".to_owned(),
        false => format!(
            "Nodes {} could commit on their own.",
            list(&group.absent_nodes)
        ),
    };
    lines.push(if group.node.is_none() {
        "Its messages, retained events and plugin state are missing.".to_owned()
    } else if group.group == GroupId::CATALOG {
        format!("{alone} Configuration changes from {since} on may be missing.")
    } else {
        format!(
            "{alone} From {since} on, accepted events may be missing, and acked \
                     messages may be delivered again."
        )
    });
    lines
}

fn list(items: &BTreeSet<impl Display>) -> String {
    let shown = Vec::from_iter(items.iter().take(SHOWN_MAX).map(ToString::to_string)).join(", ");
    match items.len().saturating_sub(SHOWN_MAX) {
        0 => shown,
        more => format!("{shown} and {more} more"),
    }
}
