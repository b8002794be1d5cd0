//! What is wrong with the machines of the members. Nodes tell each other, so any of them can be
//! asked.

use serde_json::Value;

use super::finding::{Finding, Severity};
use super::node::{CERTIFICATE_LEFT_MIN, CLOCK_OFFSET_MAX};
use crate::client::{Client, Endpoint};

/// With a smaller part of its disk free, a node soon refuses events.
const DISK_FREE_MIN: f64 = 0.05;

/// Asks a node for the figures of the members that `cluster`, its earlier answer, lists.
pub(super) async fn look(client: &mut Client, cluster: &Value) -> Vec<Finding> {
    let nodes = cluster["nodes"].as_array().into_iter().flatten();
    let nodes: Vec<_> = nodes.map(|node| format!("node:{}", node["node"])).collect();
    let live = Endpoint::of(["v1", "live"]).query("watch", Some(nodes.join(",")));
    // A member that is removed just now is no finding.
    let Ok(live) = client.get(live).await else {
        return Vec::new();
    };
    let members = live["objects"].as_object().into_iter().flatten();
    let asked = format!("node:{}", cluster["node"]);
    let judge = |(name, figures): (&String, &Value)| {
        judge(&name.replace(':', " "), figures, *name == asked)
    };
    members.flat_map(judge).collect()
}

/// The findings for one member. The clock and certificate of the node that was asked are left out:
/// `node.rs` checks them.
fn judge(name: &str, figures: &Value, is_asked: bool) -> Vec<Finding> {
    let figure = |series: &str| figures[series].as_f64();
    if figure("up") != Some(1.0) {
        return Vec::new();
    }
    let disk = figure("disk_free_ratio").filter(|free| *free < DISK_FREE_MIN);
    let disk = disk.map(|free| {
        let text = format!("{:.1} % of the disk of {name} is free", free * 100.0);
        let fix = "Events are refused once the disk is full. `millrace top` shows what grows.";
        Finding::new(Severity::Warn, "disk_low", text, fix)
    });
    let offset = figure("clock_offset_seconds").filter(|it| it.abs() > CLOCK_OFFSET_MAX);
    let clock = offset.map(|offset| {
        let text = format!("the clock of {name} differs from the queried node's by {offset:.0} s");
        Finding::new(
            Severity::Warn,
            "clock_offset",
            text,
            "Synchronize both clocks with NTP.",
        )
    });
    let left = figure("certificate_seconds").filter(|left| *left < CERTIFICATE_LEFT_MIN);
    let certificate = left.map(|left| {
        let text = format!(
            "a certificate of {name} expires in {:.0} days",
            left / 86_400.0
        );
        let fix = "Replace it; the broker reloads the file without a restart.";
        Finding::new(Severity::Warn, "certificate_ends", text, fix)
    });
    let others = [clock, certificate].into_iter().filter(|_| !is_asked);
    others.chain([disk]).flatten().collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn members_are_judged_by_what_they_tell() {
        let codes = |figures: &Value, is_asked| -> Vec<String> {
            let findings = judge("node 2", figures, is_asked).into_iter();
            findings.map(|finding| finding.code).collect()
        };
        let well = json!({"up": 1, "disk_free_ratio": 0.2, "clock_offset_seconds": 1});
        assert_eq!(codes(&well, false), [""; 0]);
        let mut ill = json!({"up": 1, "disk_free_ratio": 0.01, "clock_offset_seconds": 60,
            "certificate_seconds": 86_400});
        let all = ["clock_offset", "certificate_ends", "disk_low"];
        assert_eq!(codes(&ill, false), all);
        assert_eq!(codes(&ill, true), ["disk_low"]);
        ill["up"] = json!(0);
        assert_eq!(codes(&ill, false), [""; 0]);
    }
}
