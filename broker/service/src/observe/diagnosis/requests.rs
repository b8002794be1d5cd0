//! The findings for topics that have refused whole requests. Log shippers drop such a request, and
//! often say so only in a log of their own.

use millrace_model::limit;
use millrace_model::observe::finding::{Cause, Evidence, Finding, Severity};
use millrace_model::observe::metric::Object;
use millrace_model::observe::refusals::{RefusalCounts, sum_by_topic};

use super::attention::{DiagnosisContext, EXAMINED_MAX, ExaminedFindings};
use super::findings::finding;
use crate::Observe;
use crate::auth::access::Resource;

/// A finding ends this long after the last refusal, in seconds.
const NAMED_SECONDS: u64 = 3_600;

impl Observe<'_> {
    pub(super) async fn examine_requests(self, scope: DiagnosisContext<'_>) -> ExaminedFindings {
        let nodes = self.state.reports.request_refusals().await;
        let by_topic = sum_by_topic(nodes.values().flatten());
        if by_topic.is_empty() {
            return (Vec::new(), 0);
        }

        let mut findings = Vec::new();
        for route in scope.catalog.topics.values() {
            let name = route.topic.name.as_str();
            if let Some(counts) = by_topic.get(&route.topic.id)
                && self.auth().may_get(scope.principal, Resource::Topic(name))
                && let Some(found) = refused_requests(name, counts, scope.now)
            {
                findings.push(found.about(Object::Topic, name));
            }
        }

        let rest = findings.split_off(findings.len().min(EXAMINED_MAX));
        (findings, rest.len())
    }
}

fn refused_requests(topic: &str, counts: &RefusalCounts, now: u64) -> Option<Finding> {
    let (code, last) = counts.iter().max_by_key(|(_, count)| count.last_at)?;
    if now.saturating_sub(last.last_at.0 / 1_000) >= NAMED_SECONDS {
        return None;
    }

    let requests = match counts.values().map(|cause| cause.count).sum::<u64>() {
        1 => "1 request with all its events".to_owned(),
        total => format!("{total} requests with all their events"),
    };
    let text = format!(
        "topic {topic} refused {requests} within a day, the last at {} with `{code}`",
        last.last_at
    );
    let remedy = if code == "batch_too_large" {
        format!(
            "Keep its batches within {} MiB, and without `split` within {} MiB and {} events.",
            limit::SPLIT_BYTES_MAX >> 20,
            limit::REQUEST_BYTES_MAX >> 20,
            limit::REQUEST_EVENTS_MAX
        )
    } else {
        "Check its format, compression and URL, and the topic's schema.".to_owned()
    };
    let fix = format!("The sender has probably dropped them. {remedy}");
    let evidence = Evidence {
        cause: Some(code.clone()),
        ..Evidence::default()
    };
    Some(finding(Cause::RequestsRefused, Severity::Warn, text, evidence).with(fix))
}
