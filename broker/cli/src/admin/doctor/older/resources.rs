//! Checks the queues and links of an older node.

use std::cmp::Reverse;

use anyhow::Result;
use serde::Deserialize;
use serde_json::Value;

use crate::admin::doctor::finding::{Finding, Severity};
use crate::client::response::{self, Diagnosis, Pages, Queue, decode};
use crate::client::{Client, Endpoint, Hints};
use crate::failure;

/// The age of the oldest message, in seconds, from which a queue may lack a consumer.
const WAITED_MIN: u64 = 45;

/// The share of a limit from which a queue is nearly full.
const FILL_MIN: f64 = 0.8;

/// The most queues that are diagnosed.
const EXAMINED_MAX: usize = 25;

/// Lets the node diagnose the queues that are full, or whose messages have waited longest.
pub(super) async fn queues(client: &mut Client) -> Result<Vec<Finding>> {
    let queues = response::queues(client, None).await?.into_iter();
    let mut suspects =
        Vec::from_iter(queues.filter_map(|queue| Some((urgency(&queue)?, queue.name))));
    suspects.sort_unstable();

    let mut findings = Vec::new();
    for (_, name) in suspects.iter().take(EXAMINED_MAX) {
        let diagnosis = Endpoint::of(["v1", "queues", name, "diagnosis"]);
        let diagnosis: Diagnosis = match client.get(diagnosis).await {
            Err(error) if failure::has_code(&error, "queue_not_found") => continue,
            response => decode(&response?)?,
        };
        let queue_findings = diagnosis.findings.into_iter().map(|finding| {
            let text = format!("{name}: {}", finding.text);
            let fix = finding.fix.unwrap_or_default();
            Finding::new(
                Severity::from_name(&finding.severity),
                &finding.code,
                text,
                fix,
            )
        });
        findings.extend(queue_findings.filter(Finding::needs_action));
    }
    Ok(findings)
}

/// Returns a sort key that puts the worst queues first, or `None` if the queue looks healthy.
fn urgency(queue: &Queue) -> Option<Reverse<(bool, u64)>> {
    let counters = queue.counters?;
    let share = |used: u64, max: Option<u64>| max.map_or(0.0, |max| used as f64 / max as f64);
    let entries = counters.ready + counters.leased + counters.delayed;
    let fill = share(entries, queue.max_entries).max(share(counters.bytes, queue.max_bytes));
    let age = counters.oldest_ready_age_seconds.unwrap_or(0);
    let is_nearly_full = fill >= FILL_MIN;
    (is_nearly_full || age >= WAITED_MIN).then_some(Reverse((is_nearly_full, age)))
}

/// Reports the failing links. Errors are ignored, because release 0.1.0 has no links, and the user
/// may not be allowed to list them.
pub(super) async fn links(client: &mut Client) -> Vec<Finding> {
    let mut pages = Pages::new(Endpoint::of(["v1", "links"]).query("usage", Some(true)));
    let mut findings = Vec::new();
    while let Ok(Some(page)) = pages.next(client).await {
        findings.extend(
            page.iter()
                .filter_map(|link| link_failure(link, &client.hints)),
        );
    }
    findings
}

#[derive(Deserialize)]
struct Link {
    name: String,
    counters: LinkCounters,
}

#[derive(Deserialize)]
struct LinkCounters {
    state: String,
    error: Option<LinkError>,
}

#[derive(Deserialize)]
struct LinkError {
    code: String,
    detail: String,
}

fn link_failure(link: &Value, hints: &Hints) -> Option<Finding> {
    let Link { name, counters } = decode(link).ok()?;
    let LinkError { code, detail } = counters.error?;
    let text = format!("link {name} fails with {code}: {detail}");
    let show = hints.command("link show", &[&name]);
    let fix = format!("Run `{show}`. The link retries by itself.");
    (counters.state == "failing").then(|| Finding::new(Severity::Warn, "link_fails", text, fix))
}
