//! The reports of an offline backup and of a restore, as text.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::path::Path;

use millrace_cli::output::wrapped;
use millrace_cluster::{Restored, SalvageReport, SalvagedGroup};
use millrace_model::GroupId;

/// Items of a list that are printed. The JSON report has all.
const SHOWN_MAX: usize = 20;

/// Describes a backup that was written to `to`: the damage, each group, and the findings.
pub(super) fn text(to: &Path, report: &SalvageReport) -> String {
    let mut lines = vec![format!("backup written to {}", to.display())];
    for skipped in &report.skipped {
        lines.push(format!("skipped {skipped}"));
    }
    for damage in report.damage.iter().take(SHOWN_MAX) {
        lines.push(format!("damage in {damage}"));
    }

    // Findings on deliveries name only groups, which may be complete. The reader then needs the
    // topics and queues of every group.
    let has_delivery_findings = report
        .findings
        .iter()
        .any(|finding| finding.code.starts_with("deliveries_"));
    for group in &report.groups {
        lines.push(heading(group));

        let mut details = consequences(group);
        if has_delivery_findings || !group.complete {
            details.extend(resource_lists(group));
        }
        lines.extend(details.iter().map(|detail| wrapped(detail, "  ")));
    }

    for finding in report.findings.iter().take(SHOWN_MAX) {
        lines.push(wrapped(&finding.text, ""));
    }
    if report.findings.len() > SHOWN_MAX {
        let omitted = report.findings.len() - SHOWN_MAX;
        lines.push(format!("There are {omitted} more findings."));
    }

    lines.push("Requests that got no response may or may not have taken effect.".to_owned());
    let full_report = to.join("report.json");
    lines.push(format!("The full report is in {}.", full_report.display()));
    lines.join("\n")
}

/// Returns what the operator must know before the restored broker starts: which data has expired,
/// whether the cluster is on hold, and whether it has lost its replication.
pub(super) fn after_restore(restored: &Restored) -> Vec<String> {
    let mut lines = Vec::new();
    for (description, counts_by_name) in [
        ("messages in queues", &restored.expired_messages),
        ("retained events in topics", &restored.expired_events),
    ] {
        let total: u64 = counts_by_name.values().sum();
        if total > 0 {
            let resources = counts_by_name
                .iter()
                .map(|(name, count)| format!("{name} ({count})"));
            let resources = list(&resources.collect());
            lines.push(format!(
                "Past their retention or expiry time: {total} {description}: {resources}."
            ));
        }
    }
    let has_expired_data = !lines.is_empty();

    if restored.recovery.is_held() {
        lines.push("The cluster stays on hold until `millrace cluster end-hold`.".to_owned());
    } else if has_expired_data {
        lines.push("They are deleted when the broker starts, unless you add --hold.".to_owned());
    }

    if restored.recovery.was_replicated {
        let advice = "The data has one copy until you start this node with `--cluster`, and add \
                      others with `--join`.";
        lines.push(advice.to_owned());
    }
    lines
}

/// Says whether a group is complete, and from which node's replica it was taken.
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

/// Says which entries of a group were left out, and what may be missing from an incomplete one.
fn consequences(group: &SalvagedGroup) -> Vec<String> {
    let mut lines = Vec::new();
    if let Some(entry) = &group.bad_entry {
        lines.push(format!(
            "Entry {} cannot be applied ({}). It and all later entries were left out.",
            entry.index, entry.message
        ));
    }
    if !group.complete {
        lines.push(possible_loss(group));
    }
    lines
}

/// Says why a group is incomplete, and what that means for its data.
fn possible_loss(group: &SalvagedGroup) -> String {
    if group.node.is_none() {
        return "Its messages, retained events and plugin state are missing.".to_owned();
    }

    let cause = if group.absent_nodes.is_empty() {
        "Its log is damaged.".to_owned()
    } else {
        format!(
            "Nodes {} could commit on their own.",
            list(&group.absent_nodes)
        )
    };
    let since = group
        .until
        .map_or("the start".to_owned(), |time| time.to_string());

    if group.group == GroupId::CATALOG {
        format!("{cause} Configuration changes from {since} on may be missing.")
    } else {
        format!(
            "{cause} From {since} on, accepted events may be missing, and acked messages may be \
             delivered again."
        )
    }
}

/// Returns a line with the topics of a group and one with its queues, where it has any.
fn resource_lists(group: &SalvagedGroup) -> Vec<String> {
    let mut lines = Vec::new();
    for (kind, names) in [("topics", &group.topics), ("queues", &group.queues)] {
        if !names.is_empty() {
            lines.push(format!("{kind}: {}", list(names)));
        }
    }
    lines
}

/// Joins the first [`SHOWN_MAX`] items, and counts the rest.
fn list(items: &BTreeSet<impl Display>) -> String {
    let shown = Vec::from_iter(items.iter().take(SHOWN_MAX).map(ToString::to_string)).join(", ");
    match items.len().saturating_sub(SHOWN_MAX) {
        0 => shown,
        more => format!("{shown} and {more} more"),
    }
}
