//! `millrace topic search` and `millrace queue search`: scan events page by page.

use anyhow::{Result, anyhow};
use clap::Args;
use indicatif::ProgressBar;
use serde::Deserialize;
use serde_json::json;

use super::subscription::Scope;
use crate::client::response::decode;
use crate::client::{Client, Endpoint};
use crate::failure;
use crate::input::values::JsonArg;
use crate::output::{self, Output, Verbatim};
use crate::resource::Fields;

/// The events that a scan looks for.
#[derive(Debug, Args)]
pub(crate) struct Conditions {
    /// Only events that match this filter policy, such as '{"subject": ["customer-350"]}'
    #[arg(long = "match", value_name = "JSON|FILE", group = "filter")]
    policy: Option<JsonArg>,
    /// Part of the event that the filter policy applies to [default: attributes]
    #[arg(long, value_enum, requires = "policy", conflicts_with_all = ["tags", "keys"])]
    scope: Option<Scope>,
    /// Only events with one of these tags
    #[arg(long, value_name = "TAG", value_delimiter = ',', group = "filter")]
    tags: Option<Vec<String>>,
    /// Only events whose routingkey matches one of these patterns
    #[arg(long, value_name = "PATTERN", value_delimiter = ',', group = "filter")]
    keys: Option<Vec<String>>,
    /// Only events that arrived at or after this time, such as 2026-01-31T12:00:00Z
    #[arg(long, value_name = "TIME", value_parser = crate::input::values::time())]
    pub(super) from_time: Option<String>,
    /// Only events that arrived before this time
    #[arg(long, value_name = "TIME", value_parser = crate::input::values::time())]
    pub(super) to_time: Option<String>,
}

impl Conditions {
    /// Returns the texts of a filter policy that compares one field, and so identifies by them.
    pub(super) fn identifying_texts(&self) -> Vec<String> {
        let mut policy = serde_json::to_value(&self.policy).unwrap_or_default();
        while let Some(members) = policy.as_object().filter(|members| members.len() == 1) {
            policy = members.values().next().cloned().unwrap_or_default();
        }

        let values = policy.as_array().into_iter().flatten();
        values
            .filter_map(|value| value.as_str().map(str::to_owned))
            .collect()
    }

    pub(crate) fn fields(&self) -> Fields {
        let filter = Fields::default()
            .with("match", self.policy.as_ref())
            .with("scope", self.scope)
            .with("tags", self.tags.as_ref())
            .with("keys", self.keys.as_ref());
        Fields::default()
            .with("filter", (!filter.0.is_empty()).then_some(filter))
            .with("from_time", self.from_time.as_ref())
            .with("to_time", self.to_time.as_ref())
    }
}

/// The progress that a page reports, or the sum over all pages so far.
#[derive(Default, Deserialize)]
struct Progress {
    scanned: u64,
    /// The events on which the filter exceeded its work limit.
    undecided: u64,
    remaining: u64,
    next: Option<String>,
}

/// The requests of one scan, with a progress bar.
pub(crate) struct Scan {
    endpoint: Endpoint,
    total: Progress,
    has_ended: bool,
    bar: ProgressBar,
}

impl Scan {
    /// Starts a scan at the position `next`, or at the beginning.
    pub(crate) fn new(
        endpoint: Endpoint,
        next: Option<String>,
        progress_label: &'static str,
    ) -> Self {
        Self {
            endpoint,
            total: Progress {
                next,
                ..Progress::default()
            },
            has_ended: false,
            bar: output::progress(0, "events", progress_label),
        }
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.has_ended
    }

    /// Fetches the next page, or returns `None` after the last.
    pub(crate) async fn next(
        &mut self,
        client: &mut Client,
        body: Fields,
    ) -> Result<Option<Verbatim>> {
        if self.has_ended {
            return Ok(None);
        }
        let body = body.with("after", self.total.next.as_ref());
        let response = client.post_json(self.endpoint.clone(), &body).await?;
        let response = response.verbatim()?;
        let step: Progress = decode(&response.view())?;
        self.total = Progress {
            scanned: self.total.scanned + step.scanned,
            undecided: self.total.undecided + step.undecided,
            ..step
        };
        self.has_ended = self.total.next.is_none();
        self.bar
            .set_length(self.total.scanned.saturating_add(self.total.remaining));
        self.bar.set_position(self.total.scanned);
        Ok(Some(response))
    }
}

impl Drop for Scan {
    /// Clears the progress bar, and warns if the filter could not decide on some events.
    fn drop(&mut self) {
        self.bar.finish_and_clear();
        if self.total.undecided > 0 {
            failure::note(&format!(
                "the filter exceeded its work limit on {}",
                output::count(self.total.undecided, "event")
            ));
        }
    }
}

#[derive(Debug, Args)]
pub(crate) struct SearchArgs {
    /// Name of the topic or queue
    name: String,
    #[command(flatten)]
    conditions: Conditions,
    /// Stop after this many matches, up to 1000; Ctrl-C stops earlier and prints those found
    #[arg(long, value_name = "N", default_value_t = 100)]
    #[arg(value_parser = clap::value_parser!(u16).range(1..=1_000))]
    limit: u16,
    /// Resume at this position, as printed by the previous search
    #[arg(long, value_name = "POSITION")]
    after: Option<String>,
}

impl SearchArgs {
    /// Runs the search, and prints the matches even if it fails midway.
    ///
    /// `kind` is the path segment `topics` or `queues`. `select_columns` chooses the table's
    /// columns for the matches.
    pub(crate) async fn run(
        self,
        client: &mut Client,
        out: Output,
        kind: &str,
        select_columns: fn(&Verbatim) -> &'static [&'static str],
    ) -> Result<()> {
        let endpoint = Endpoint::of(["v1", kind, &self.name, "search"]);
        let mut scan = Scan::new(endpoint, self.after, "searching");
        let mut items = Vec::new();
        let searching = async {
            let limit = usize::from(self.limit);
            while items.len() < limit {
                let body = self
                    .conditions
                    .fields()
                    .with("limit", Some(limit - items.len()));
                let Some(page) = scan.next(client, body).await? else {
                    break;
                };
                items.extend(page.into_items("items"));
            }
            anyhow::Ok(())
        };
        let result = tokio::select! {
            result = searching => result,
            _ = tokio::signal::ctrl_c() => Err(anyhow!("the search was interrupted")),
        };

        let scanned = scan.total.scanned;
        let next = scan.total.next.take();
        // Clear the progress bar and print the scan's warning before the results.
        drop(scan);
        if result.is_ok() || scanned > 0 {
            let page = combined_page(items, scanned, next.as_deref());
            let events = output::count(scanned, "event");
            let empty = format!("no match among {events} of {}", self.name);
            out.event_rows(&page, "items", select_columns(&page), &empty)?;
        }
        result
    }
}

/// Builds one page, in the format of the API, from the matches of all pages. `Verbatim::Other`
/// holds a JSON scalar.
fn combined_page(items: Vec<Verbatim>, scanned: u64, next: Option<&str>) -> Verbatim {
    let members = [
        ("items", Verbatim::Array(items)),
        ("scanned", Verbatim::Other(json!(scanned))),
        ("next", Verbatim::Other(json!(next))),
    ];
    Verbatim::Object(members.map(|(name, value)| (name.to_owned(), value)).into())
}
