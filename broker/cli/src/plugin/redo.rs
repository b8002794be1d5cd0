//! `plugin redo`: what a plugin made of events is put right by another version.

use std::time::Duration;

use anyhow::{Result, anyhow};
use clap::Args;
use serde_json::{Value, json};

use crate::choice::{JsonArg, PluginVersion, Start, Subscription};
use crate::client::Client;
use crate::failure::note;
use crate::output::{Output, progress};
use crate::resource::Fields;

/// How often a redo is looked at.
const LOOK_EVERY: Duration = Duration::from_millis(250);

/// After this many polls the command prints how to cancel the redo. Most redos end sooner.
const LOOKS: u32 = 20;

#[derive(Debug, Args)]
#[command(after_help = "\
Runs retained events through the plugin again. Messages that the version would not have sent are
retracted if they are still waiting, and missing messages are sent. Correct messages are left
alone, so repeating a redo changes nothing.

Examples:
  millrace plugin redo order-router@1.2.0 --on orders/route --from 8001 --dry-run
  millrace plugin redo order-router@1.2.0 --on orders/route --from 8001 --to 8420")]
pub(super) struct RedoArgs {
    /// Plugin version to run [default: the subscription's]
    plugin: Option<PluginVersion>,
    /// Subscription, such as orders/route
    #[arg(long, value_name = "TOPIC/SUBSCRIPTION")]
    on: Subscription,
    /// Plugin configuration, as JSON or a JSON file [default: the subscription's]
    #[arg(
        long,
        alias = "plugin-config",
        value_name = "JSON",
        requires = "plugin"
    )]
    config: Option<JsonArg>,
    /// Sequence number or time of the first event; required unless --cancel is given
    #[arg(long, value_name = "SEQUENCE|TIME", required_unless_present = "cancel")]
    from: Option<Start>,
    /// Sequence number of the last event [default: the topic's latest]
    #[arg(long, value_name = "SEQUENCE")]
    to: Option<u64>,
    /// Show what would change without changing it
    #[arg(long)]
    dry_run: bool,
    /// Cancel the running redo
    #[arg(long, conflicts_with_all = ["plugin", "from", "to", "dry_run"])]
    cancel: bool,
}

impl RedoArgs {
    /// Begins a redo, and shows how it gets on; or stops one.
    pub(super) async fn run(self, client: &mut Client, out: Output) -> Result<()> {
        let endpoint = self.on.endpoint("redo");
        if self.cancel {
            let stopped = client.delete(endpoint).await?;
            return show(out, &stopped.json()?);
        }
        let mut redo = client.post(endpoint.clone(), &self.body()).await?;
        let count = |redo: &Value, name: &str| redo[name].as_u64().unwrap_or_default();
        let bar = progress(count(&redo, "total"), "events", "done");
        let mut looks = 0;
        while redo["state"] == "running" {
            tokio::time::sleep(LOOK_EVERY).await;
            looks += 1;
            if looks == LOOKS {
                note("the redo continues if you interrupt this command; --cancel stops it");
            }
            redo = client.get(endpoint.clone()).await?;
            bar.set_position(count(&redo, "processed"));
        }
        bar.finish_and_clear();
        show(out, &redo)
    }

    fn body(&self) -> Value {
        let plugin = self.plugin.as_ref();
        let with = plugin.map(|PluginVersion { name, version }| {
            json!({"name": name, "version": version, "config": self.config})
        });
        let fields = Fields::default()
            .with("from", self.from.as_ref())
            .with("to", self.to)
            .with("with", with)
            .with("dry_run", self.dry_run.then_some(true));
        Value::Object(fields.0)
    }
}

/// Prints what a redo has changed, or would.
fn show(out: Output, redo: &Value) -> Result<()> {
    let queues = redo["queues"].as_array().into_iter().flatten();
    let queues = queues.map(|queue| {
        json!({
            "queue": queue["queue"].as_str().unwrap_or("(deleted)"),
            "retracted": queue["recalled"],
            "consumed": queue["consumed"],
            "sent": queue["sent"],
        })
    });
    let columns = ["queue", "retracted", "consumed", "sent"];
    out.headed_rows(&summary(redo), &queues.collect::<Vec<_>>(), &columns, redo)?;
    match redo["state"].as_str() {
        Some("failed") => {
            let why = redo["obstacle"]["detail"].as_str().unwrap_or_default();
            Err(anyhow!("the redo failed: {why}"))
        }
        _ => Ok(()),
    }
}

fn summary(redo: &Value) -> String {
    let count = |name: &str| redo[name].as_u64().unwrap_or_default();
    let verb = match redo["dry_run"] == true {
        true => "would change",
        false => "changed",
    };
    let plugin = redo["plugin"].as_str().unwrap_or_default();
    let (changed, processed) = (count("changed"), count("processed"));
    let mut said = format!("{plugin} {verb} {changed} of {processed} events");
    if redo["state"] == "cancelled" {
        said += "; cancelled";
    }
    if count("unparked") > 0 {
        said += &format!("; {} removed from the parked list", count("unparked"));
    }
    if count("failed") > 0 {
        let why = redo["failure"]["detail"].as_str().unwrap_or_default();
        said += &format!("; {} failed and left unchanged: {why}", count("failed"));
    }
    if count("passed_over") > 0 {
        let left = count("passed_over");
        said += &format!("; {left} skipped because they go to a topic");
    }
    if count("gone") > 0 {
        said += &format!("; {} no longer retained", count("gone"));
    }
    said
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_redo_is_told_in_a_line() {
        let redo = json!({"plugin": "r@2", "state": "cancelled", "processed": 9, "changed": 4,
            "failed": 1, "failure": {"detail": "no total"}, "unparked": 2});
        let told = "r@2 changed 4 of 9 events; cancelled; 2 removed from the parked list; 1 failed \
                    and left unchanged: no total";
        assert_eq!(summary(&redo), told);
        let dry = json!({"plugin": "r@2", "state": "done", "processed": 9, "dry_run": true});
        assert_eq!(summary(&dry), "r@2 would change 0 of 9 events");
    }
}
