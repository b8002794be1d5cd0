//! Which queues need attention, and why: brokers diagnose their queues by themselves.

use std::cmp::Reverse;

use anyhow::Result;

use super::finding::{Finding, Severity};
use crate::client::{Client, Endpoint};
use crate::response::{self, Diagnosis, Queue, QueueFinding, decode};

/// A queue is diagnosed when its oldest message has waited this many seconds: from then on the
/// broker reports that nobody receives.
const WAITED_MIN: u64 = 45;

/// A queue that is fuller than this is looked at.
const FILL_MIN: f64 = 0.8;

/// Most queues that are diagnosed.
const WORST_MAX: usize = 5;

/// Asks why a queue grows, or why nothing leaves it.
async fn look(client: &mut Client, name: &str) -> Result<Vec<Finding>> {
    let endpoint = Endpoint::of(["v1", "queues", name, "diagnosis"]);
    let Diagnosis { findings } = decode(&client.get(endpoint).await?)?;
    Ok(findings.iter().filter_map(|it| read(name, it)).collect())
}

/// A finding of the broker; `None` for a good one.
fn read(name: &str, found: &QueueFinding) -> Option<Finding> {
    let severity = match found.severity.as_str() {
        "bad" => Severity::Bad,
        "warn" => Severity::Warn,
        "info" => Severity::Info,
        _ => return None,
    };
    let text = format!("{name}: {}", found.text);
    let fix = found.fix.as_deref().unwrap_or_default();
    Some(Finding::new(severity, &found.code, text, fix))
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
    let queues = response::queues(client, None).await?;
    let mut found: Vec<_> = queues.into_iter().filter_map(suspicion).collect();
    found.sort_unstable();
    let names = found.into_iter().map(|(_, name)| name);
    Ok(names.take(WORST_MAX).collect())
}

/// For a queue that should be diagnosed: a key that sorts the worst first, and its name.
fn suspicion(queue: Queue) -> Option<(Reverse<(bool, u64)>, String)> {
    let (counters, name) = (queue.counters?, queue.name);
    let share = |used: u64, most: Option<u64>| most.map_or(0.0, |most| used as f64 / most as f64);
    let size = counters.ready + counters.leased + counters.delayed;
    let fill = share(size, queue.max_entries).max(share(counters.bytes, queue.max_bytes));
    let is_full = fill >= FILL_MIN;
    let age = counters.oldest_ready_age_seconds.unwrap_or(0);
    (is_full || age >= WAITED_MIN).then_some((Reverse((is_full, age)), name))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::response::Counters;

    #[test]
    fn full_queues_come_before_those_that_wait_and_others_not_at_all() {
        let queue = |name: &str, ready: u64, age: u64| {
            let counters = Counters {
                ready,
                oldest_ready_age_seconds: Some(age),
                ..Counters::default()
            };
            Queue {
                name: name.to_owned(),
                max_entries: Some(10),
                max_bytes: None,
                counters: Some(counters),
            }
        };
        let queues = [
            queue("old", 1, 1_000),
            queue("well", 7, 44),
            queue("older", 1, 2_000),
            queue("full", 8, 1),
        ];
        let mut found: Vec<_> = queues.into_iter().filter_map(suspicion).collect();
        found.sort_unstable();
        let names: Vec<_> = found.into_iter().map(|(_, name)| name).collect();
        assert_eq!(names, ["full", "older", "old"]);
    }

    #[test]
    fn what_is_good_is_no_finding() {
        let found = |severity: &str| {
            decode(&json!({"severity": severity, "code": "c", "text": "So."})).unwrap()
        };
        assert_eq!(read("q", &found("good")), None);
        let told = read("q", &found("warn")).expect("a finding");
        assert_eq!((&*told.code, &*told.text), ("c", "q: So."));
    }
}
