//! Names the subscriptions and links that run a shipped plugin version with known faults.

use anyhow::Result;
use serde::Deserialize;
use serde_json::Value;

use super::finding::{Finding, Severity};
use crate::client::response::{Binding, Coverage, Pages, decode};
use crate::client::{Client, Endpoint, Hints, shipped};
use crate::input::stages;
use crate::input::trial::Trial;

/// The most subscriptions that get a finding of their own.
const NAMED_MAX: usize = 10;

/// A subscription or link. Only a subscription has a topic.
#[derive(Deserialize)]
struct Owner {
    name: String,
    #[serde(default)]
    topic: String,
}

/// A shipped version that a newer one corrects.
struct FaultyVersion {
    name: &'static str,
    version: &'static str,
    corrected_in: &'static str,
    faults: &'static str,
}

const FAULTY: [FaultyVersion; 1] = [FaultyVersion {
    name: "jq",
    version: "1.0.0",
    corrected_in: "1.1.0",
    faults: "assignments can add null fields, `catch` inherits attributes and destinations, and \
             some patterns match differently from jq",
}];

pub(super) async fn check(client: &mut Client) -> Vec<Finding> {
    let mut all_findings = Vec::new();
    for faulty in &FAULTY {
        // An older broker, or a user who may not see plugins, still gets the other findings.
        if !faulty.is_stored(client).await.unwrap_or(false) {
            continue;
        }

        let mut findings = Vec::new();
        for kind in ["subscriptions", "links"] {
            let mut pages = Pages::covering(Endpoint::of(["v1", kind]), Coverage::Visible);
            while let Ok(Some(page)) = pages.next(client).await {
                let to_finding = |config| faulty.finding(kind, config, &client.hints);
                findings.extend(page.iter().filter_map(to_finding));
            }
        }

        let FaultyVersion { name, version, .. } = faulty;
        let text = format!(
            "{} subscriptions and links in all run {name}@{version}",
            findings.len()
        );
        if findings.len() > NAMED_MAX {
            findings.truncate(NAMED_MAX);
            let list = client.hints.command("subscription list", &[]);
            let fix = format!("`{list}` shows their plugins.");
            findings.push(Finding::new(Severity::Info, "plugin_outdated", text, fix));
        }
        all_findings.append(&mut findings);
    }
    all_findings
}

impl FaultyVersion {
    /// Returns whether the account has this version, and the broker ships the corrected one.
    async fn is_stored(&self, client: &mut Client) -> Result<bool> {
        let plugins = Endpoint::of(["v1", "plugins"]).query("prefix", Some(self.name));
        let plugins = client.get(plugins).await?;
        // The list leaves out a version that the account has replaced with its own.
        let listed = shipped::listed(&plugins);
        let find = |version: &str| {
            let mut listed = listed.iter();
            listed.find(|plugin| plugin.name == self.name && plugin.version == version)
        };
        let is_stored = find(self.version).is_some_and(|plugin| plugin.is_stored);
        Ok(is_stored && find(self.corrected_in).is_some())
    }

    /// Returns the finding for a subscription or link, if this version handles any of its events.
    fn finding(&self, kind: &str, config: &Value, hints: &Hints) -> Option<Finding> {
        let trial = Trial::from_config(config);
        let mut versions = Vec::new();
        // During a guarded switch, the canary handles all events.
        if trial != Some(Trial::GuardedSwitch) {
            versions.push(stages::listed_in(config));
        }
        versions.push(stages::listed_in(&config["canary"]));

        let mut pipelines = versions
            .into_iter()
            .filter_map(|stages| decode::<Vec<Binding>>(&stages.into()).ok());
        let is_faulty = |stage: &Binding| stage.name == self.name && stage.version == self.version;
        let stages = pipelines.find(|stages| stages.iter().any(is_faulty))?;

        let corrected_stages = Vec::from_iter(stages.iter().map(|stage| {
            let version = if is_faulty(stage) {
                self.corrected_in
            } else {
                &stage.version
            };
            format!("{}@{version}", stage.name)
        }));

        let Owner { name, topic } = decode(config).ok()?;
        let (subject, fix) = if kind == "links" {
            let flags = corrected_stages.join(" --plugin ");
            let update = hints.command(&format!("link update {name} --plugin {flags}"), &[]);
            let fix = format!("Upgrade it with `{update}`.");
            (format!("link {name}"), fix)
        } else {
            let subscription = format!("{topic}/{name}");
            let pipeline = corrected_stages.join(" ");
            let backtest = format!("plugin backtest {pipeline} --on {subscription}");
            let backtest = hints.command(&backtest, &[]);
            let fix = match trial {
                Some(_) => "End its trial, and run the doctor again.".to_owned(),
                None => format!("Compare with `{backtest}`, then deploy that version."),
            };
            (format!("subscription {subscription}"), fix)
        };

        let text = format!(
            "{subject} runs {}@{}, which has known faults: {}",
            self.name, self.version, self.faults
        );
        Some(Finding::new(Severity::Info, "plugin_outdated", text, fix))
    }
}
