//! Names the subscriptions and links that run a shipped plugin version with known faults.

use anyhow::Result;
use serde_json::Value;

use super::finding::{Finding, Severity};
use crate::client::response::Pages;
use crate::client::{Client, Endpoint, Hints, shipped};
use crate::input::stages;
use crate::input::trial::Trial;

/// Most subscriptions that get a finding of their own.
const NAMED_MAX: usize = 10;

/// A shipped version that a newer one corrects.
struct Faulty {
    name: &'static str,
    version: &'static str,
    corrected_in: &'static str,
    faults: &'static str,
}

const FAULTY: [Faulty; 1] = [Faulty {
    name: "jq",
    version: "1.0.0",
    corrected_in: "1.1.0",
    faults: "assignments can add null fields, `catch` inherits attributes and destinations, and \
             some patterns match differently from jq",
}];

pub(super) async fn look(client: &mut Client) -> Vec<Finding> {
    let mut all = Vec::new();
    for faulty in &FAULTY {
        // An older broker, or a user who may not see plugins, still gets the other findings.
        if !faulty.is_stored(client).await.unwrap_or(false) {
            continue;
        }
        let mut findings = Vec::new();
        for kind in ["subscriptions", "links"] {
            let mut pages = Pages::new(Endpoint::of(["v1", kind]));
            while let Ok(Some(page)) = pages.next(client).await {
                findings.extend(
                    page.iter()
                        .filter_map(|it| faulty.finding(kind, it, &client.hints)),
                );
            }
        }
        let Faulty { name, version, .. } = faulty;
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
        all.append(&mut findings);
    }
    all
}

impl Faulty {
    fn is(&self, plugin: &Value, version: &str) -> bool {
        plugin["name"] == self.name && plugin["version"] == version
    }

    /// Whether the account has this version, and the broker ships the corrected one.
    async fn is_stored(&self, client: &mut Client) -> Result<bool> {
        let plugins = Endpoint::of(["v1", "plugins"]).query("prefix", Some(self.name));
        let plugins = client.get(plugins).await?;
        // The list leaves out a version that the account has replaced with its own.
        let shipped = |version| {
            shipped::listed(&plugins)
                .iter()
                .find(|it| self.is(it, version))
        };
        let is_stored = shipped(self.version).is_some_and(|it| it["is_stored"] == true);
        Ok(is_stored && shipped(self.corrected_in).is_some())
    }

    /// The finding for a subscription or link on whose events this version decides.
    fn finding(&self, kind: &str, config: &Value, hints: &Hints) -> Option<Finding> {
        let field =
            |holder: &Value, name: &str| holder[name].as_str().unwrap_or_default().to_owned();
        let trial = Trial::of(config);
        let stored = (trial != Some(Trial::GuardedSwitch)).then(|| stages::of(config));
        let mut versions = stored.into_iter().chain([stages::of(&config["canary"])]);
        let stages = versions.find(|all| all.iter().any(|it| self.is(it, self.version)))?;
        let stages = stages
            .iter()
            .map(|stage| match self.is(stage, self.version) {
                true => format!("{}@{}", self.name, self.corrected_in),
                false => format!("{}@{}", field(stage, "name"), field(stage, "version")),
            });
        let (stages, name) = (Vec::from_iter(stages), field(config, "name"));
        let (subject, fix) = if kind == "links" {
            let flags = stages.join(" --plugin ");
            let update = hints.command(&format!("link update {name} --plugin {flags}"), &[]);
            let fix = format!("Upgrade it with `{update}`.");
            (format!("link {name}"), fix)
        } else {
            let place = format!("{}/{name}", field(config, "topic"));
            let backtest = format!("plugin backtest {} --on {place}", stages.join(" "));
            let backtest = hints.command(&backtest, &[]);
            let fix = match trial {
                Some(_) => "End its trial, and run the doctor again.".to_owned(),
                None => format!("Compare with `{backtest}`, then deploy that version."),
            };
            (format!("subscription {place}"), fix)
        };
        let Self {
            name,
            version,
            faults,
            ..
        } = self;
        let text = format!("{subject} runs {name}@{version}, which has known faults: {faults}");
        Some(Finding::new(Severity::Info, "plugin_outdated", text, fix))
    }
}
