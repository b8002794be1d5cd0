//! Names the subscriptions that run a shipped plugin version with known faults.

use anyhow::Result;
use serde_json::Value;

use super::finding::{Finding, Severity};
use crate::client::{Client, Endpoint};
use crate::response::Pages;
use crate::trial::{self, Trial};
use crate::{shipped, stages};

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
    let mut findings = Vec::new();
    for faulty in &FAULTY {
        // An older broker, or a user who may not see plugins, still gets the other findings.
        let users = faulty.users(client).await.unwrap_or_default();
        findings.extend(users.iter().take(NAMED_MAX).map(|it| faulty.finding(it)));
        if users.len() > NAMED_MAX {
            let Faulty { name, version, .. } = faulty;
            let text = format!("{} subscriptions in all run {name}@{version}", users.len());
            let fix = "`millrace subscription list` shows their plugins.";
            findings.push(Finding::new(Severity::Info, "plugin_outdated", text, fix));
        }
    }
    findings
}

impl Faulty {
    fn is(&self, plugin: &Value, version: &str) -> bool {
        plugin["name"] == self.name && plugin["version"] == version
    }

    /// The subscriptions whose version in force has this plugin, without their trials.
    async fn users(&self, client: &mut Client) -> Result<Vec<Value>> {
        let plugins = Endpoint::of(["v1", "plugins"]).query("prefix", Some(self.name));
        let plugins = client.get(plugins).await?;
        // The list leaves out a version that the account has replaced with its own.
        let shipped = |version| {
            shipped::listed(&plugins)
                .iter()
                .find(|it| self.is(it, version))
        };
        let is_used = shipped(self.version).is_some_and(|it| it["is_stored"] == true);
        let mut users = Vec::new();
        if !is_used || shipped(self.corrected_in).is_none() {
            return Ok(users);
        }
        let mut pages = Pages::new(Endpoint::of(["v1", "subscriptions"]));
        while let Some(page) = pages.next(client).await? {
            for mut subscription in page {
                let is_switched = Trial::of(&subscription) == Some(Trial::GuardedSwitch);
                trial::end(&mut subscription, is_switched);
                if stages::of(&subscription)
                    .iter()
                    .any(|it| self.is(it, self.version))
                {
                    users.push(subscription);
                }
            }
        }
        Ok(users)
    }

    fn finding(&self, subscription: &Value) -> Finding {
        let field =
            |holder: &Value, name: &str| holder[name].as_str().unwrap_or_default().to_owned();
        let place = format!(
            "{}/{}",
            field(subscription, "topic"),
            field(subscription, "name")
        );
        let stages =
            stages::of(subscription)
                .iter()
                .map(|stage| match self.is(stage, self.version) {
                    true => format!("{}@{}", self.name, self.corrected_in),
                    false => format!("{}@{}", field(stage, "name"), field(stage, "version")),
                });
        let stages = stages.collect::<Vec<_>>().join(" ");
        let Self {
            name,
            version,
            faults,
            ..
        } = self;
        let text =
            format!("subscription {place} runs {name}@{version}, which has known faults: {faults}");
        let fix = format!(
            "Compare with `millrace plugin backtest {stages} --on {place}`, then deploy that version."
        );
        Finding::new(Severity::Info, "plugin_outdated", text, fix)
    }
}
