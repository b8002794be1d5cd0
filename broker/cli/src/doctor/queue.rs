//! Which queues need attention, and why: brokers diagnose their queues by themselves.

use std::cmp::Reverse;

use anyhow::Result;
use serde_json::Value;

use super::finding::{Finding, Severity};
use crate::client::{Client, Endpoint};

/// A queue is diagnosed when its oldest message has waited this many seconds: from then on the
/// broker reports that nobody receives.
const WAITED_MIN: u64 = 45;

/// A queue that is fuller than this is looked at.
const FILL_MIN: f64 = 0.8;

/// Most queues that are diagnosed.
const WORST_MAX: usize = 5;

/// The page size and the most pages when queues are listed. Further queues are ignored.
const PAGE: u32 = 1_000;
const PAGES_MAX: usize = 100;

/// Asks why a queue grows, or why nothing leaves it.
async fn look(client: &mut Client, name: &str) -> Result<Vec<Finding>> {
    let endpoint = Endpoint::of(["v1", "queues", name, "diagnosis"]);
    let answer = client.get(endpoint).await?;
    let findings = answer["findings"].as_array().into_iter().flatten();
    Ok(findings.filter_map(|found| read(name, found)).collect())
}

/// A finding of the broker; `None` for a good one.
fn read(name: &str, found: &Value) -> Option<Finding> {
    let severity = match found["severity"].as_str()? {
        "bad" => Severity::Bad,
        "warn" => Severity::Warn,
        "info" => Severity::Info,
        _ => return None,
    };
    let text = |field: &str| found[field].as_str().unwrap_or_default();
    let said = format!("{name}: {}", text("text"));
    Some(Finding::new(severity, text("code"), said, text("fix")))
}

/// Looks at all queues, and tells of the worst.
pub(super) async fn worst(client: &mut Client) -> Result<Vec<Finding>> {
    let mut findings = Vec::new();
    for name in suspects(client).await? {
        let found = look(client, &name).await?;
        findings.extend(found.into_iter().filter(Finding::asks));
    }
    Ok(findings)
}

/// The finding for queues that cannot be listed or diagnosed.
pub(super) fn unseen(error: &anyhow::Error) -> Finding {
    let reason = format!("{error:#}");
    let reason = reason.lines().next().unwrap_or_default();
    let text = format!("cannot check the queues: {reason}");
    Finding::new(Severity::Bad, "queues_unseen", text, "")
}

/// The queues that are full, or whose messages have waited for longest.
async fn suspects(client: &mut Client) -> Result<Vec<String>> {
    let mut found = Vec::new();
    let mut after = None;
    for _ in 0..PAGES_MAX {
        let endpoint = Endpoint::of(["v1", "queues"]).query("usage", Some(true));
        let endpoint = endpoint.query("limit", Some(PAGE));
        let page = client.get(endpoint.query("after", after.as_ref())).await?;
        let queues = page["items"].as_array().into_iter().flatten();
        found.extend(queues.filter_map(suspicion));
        match page["next"].as_str() {
            Some(next) => after = Some(next.to_owned()),
            None => break,
        }
    }
    found.sort_unstable();
    let names = found.into_iter().map(|(_, name)| name);
    Ok(names.take(WORST_MAX).collect())
}

/// For a queue that should be diagnosed: a key that sorts the worst first, and its name.
fn suspicion(queue: &Value) -> Option<(Reverse<(bool, u64)>, String)> {
    let count = |name: &str| queue["counters"][name].as_u64().unwrap_or(0);
    let share = |used: u64, most: &Value| most.as_f64().map_or(0.0, |most| used as f64 / most);
    let size = count("ready") + count("leased") + count("delayed");
    let entries = share(size, &queue["max_entries"]);
    let is_full = entries.max(share(count("bytes"), &queue["max_bytes"])) >= FILL_MIN;
    let age = count("oldest_ready_age_seconds");
    let name = queue["name"].as_str()?.to_owned();
    (is_full || age >= WAITED_MIN).then_some((Reverse((is_full, age)), name))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn full_queues_come_before_those_that_wait_and_others_not_at_all() {
        let queue = |name: &str, ready: u64, age: u64| {
            let counters = json!({"ready": ready, "oldest_ready_age_seconds": age});
            json!({"name": name, "max_entries": 10, "counters": counters})
        };
        let queues = [
            queue("old", 1, 1_000),
            queue("well", 7, 44),
            queue("older", 1, 2_000),
            queue("full", 8, 1),
        ];
        let mut found: Vec<_> = queues.iter().filter_map(suspicion).collect();
        found.sort_unstable();
        let names: Vec<_> = found.into_iter().map(|(_, name)| name).collect();
        assert_eq!(names, ["full", "older", "old"]);
    }

    #[test]
    fn what_is_good_is_no_finding() {
        let found = |severity: &str| json!({"severity": severity, "code": "c", "text": "So."});
        assert_eq!(read("q", &found("good")), None);
        let told = read("q", &found("warn")).expect("a finding");
        assert_eq!((&*told.code, &*told.text), ("c", "q: So."));
    }
}
