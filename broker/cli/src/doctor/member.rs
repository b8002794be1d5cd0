//! What is wrong with the machines of the members. Nodes tell each other, so any of them can be
//! asked.

use anyhow::Result;
use serde::Deserialize;

use super::finding::{Finding, Severity};
use super::node::{CERTIFICATE_FIX, CERTIFICATE_LEFT_MIN, CLOCK_OFFSET_MAX};
use crate::client::{Client, Endpoint};
use crate::response::{Cluster, Live, decode};

#[derive(Deserialize)]
struct Stats {
    up: Option<f64>,
    clock_offset_seconds: Option<f64>,
    certificate_seconds: Option<f64>,
}

/// Asks a node for the figures of the members that `cluster`, its earlier answer, lists.
pub(super) async fn look(client: &mut Client, cluster: &Cluster) -> Result<Vec<Finding>> {
    let nodes = Vec::from_iter(cluster.nodes.iter().map(|it| format!("node:{}", it.node)));
    let live = Endpoint::of(["v1", "live"]).query("watch", Some(nodes.join(",")));
    // A member that is removed just now is no finding.
    let Ok(live) = client.get(live).await else {
        return Ok(Vec::new());
    };
    let asked = format!("node:{}", cluster.node);
    let members = decode::<Live<Stats>>(&live)?.objects.into_iter();
    let findings = members
        .filter_map(|(name, stats)| Some(judge(&name.replace(':', " "), &stats?, name == asked)));
    Ok(findings.flatten().collect())
}

/// The findings for one member. The clock and certificate of the node that was asked are left out:
/// `node.rs` checks them.
fn judge(name: &str, stats: &Stats, is_asked: bool) -> Vec<Finding> {
    if stats.up != Some(1.0) {
        return Vec::new();
    }
    let offset = stats
        .clock_offset_seconds
        .filter(|it| it.abs() > CLOCK_OFFSET_MAX);
    let clock = offset.map(|offset| {
        let text = format!("the clock of {name} differs from the queried node's by {offset:.0} s");
        Finding::new(
            Severity::Warn,
            "clock_offset",
            text,
            "Synchronize both clocks with NTP.",
        )
    });
    let left = stats
        .certificate_seconds
        .filter(|left| *left < CERTIFICATE_LEFT_MIN);
    let certificate = left.map(|left| {
        let text = format!(
            "a certificate of {name} expires in {:.0} days",
            left / 86_400.0
        );
        Finding::new(Severity::Warn, "certificate_ends", text, CERTIFICATE_FIX)
    });
    let others = [clock, certificate].into_iter().filter(|_| !is_asked);
    others.flatten().collect()
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn members_are_judged_by_what_they_tell() {
        let codes = |figures: &Value, is_asked| -> Vec<String> {
            let findings = judge("node 2", &decode(figures).unwrap(), is_asked).into_iter();
            findings.map(|finding| finding.code).collect()
        };
        let well = json!({"up": 1, "clock_offset_seconds": 1});
        assert_eq!(codes(&well, false), [""; 0]);
        let mut ill = json!({"up": 1, "clock_offset_seconds": 60,
            "certificate_seconds": 86_400});
        let all = ["clock_offset", "certificate_ends"];
        assert_eq!(codes(&ill, false), all);
        assert_eq!(codes(&ill, true), [""; 0]);
        ill["up"] = json!(0);
        assert_eq!(codes(&ill, false), [""; 0]);
    }
}
