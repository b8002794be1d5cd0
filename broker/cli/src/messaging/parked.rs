//! `millrace parked`: lists, redrives and discards parked events. A subscription parks an event if
//! its plugin fails on it, or while it is paused.

use anyhow::{Result, bail};
use clap::{Args, Subcommand};
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::client::response::{Page, decode};
use crate::client::steps::StepCounter;
use crate::client::{Client, Endpoint, Group};
use crate::input::values::Subscription;
use crate::output::{self, Output};
use crate::resource::Fields;

/// The broker counts parked events up to this number.
const COUNTED_MAX: u64 = 1_000;

#[derive(Deserialize)]
struct SubscriptionUsage {
    name: String,
    counters: Option<Counters>,
}

#[derive(Deserialize)]
struct Counters {
    parked: u64,
}

/// Returns the number of a subscription's parked events, up to [`COUNTED_MAX`].
pub(crate) async fn count(client: &mut Client, on: &Subscription) -> Result<u64> {
    // Brokers without dormant subscriptions refuse the parameter.
    for with_dormant in [None, Some(true)] {
        // Only the list has counters. A name sorts before all others that begin with it.
        let list = Endpoint::of(["v1", "topics", &on.topic, "subscriptions"])
            .query("prefix", Some(&on.name))
            .query("limit", Some(1))
            .query("usage", Some(true))
            .query("dormant", with_dormant);
        let page: Page<SubscriptionUsage> = client.get_as(list).await?;

        if let Some(found) = page.items.into_iter().find(|item| item.name == on.name) {
            return Ok(found.counters.map_or(0, |counters| counters.parked));
        }
    }
    bail!(
        "cannot count the parked events of {}/{}: it is not listed",
        on.topic,
        on.name
    )
}

/// Notes how many events stay parked after a resume or a rollback, and how to deliver them. The
/// command has already succeeded, so errors are ignored.
pub(crate) async fn note_remaining(client: &mut Client, on: &Subscription) {
    if on.is_admission() {
        return;
    }
    let count = count(client, on).await.unwrap_or_default();
    if count > 0 {
        let operand = format!("{}/{}", on.topic, on.name);
        crate::failure::note(&format!(
            "{}{} still parked; `{}` delivers parked events",
            if count < COUNTED_MAX { "" } else { "at least " },
            output::count(count, "event"),
            client.hints.command("retry", &[&operand])
        ));
    }
}

/// The options that select parked events by their cause.
#[derive(Debug, Default, Args, Serialize)]
#[group(id = "parked_selection")]
pub(crate) struct Selection {
    /// Only events parked with this error code
    #[arg(long, value_name = "CODE")]
    code: Option<String>,
    /// Only events that this plugin version (NAME@VERSION) failed on
    #[arg(long, value_name = "PLUGIN")]
    plugin: Option<String>,
}

impl Selection {
    pub(crate) fn is_given(&self) -> bool {
        self.code.is_some() || self.plugin.is_some()
    }

    /// Builds the request body that selects these events, among `sequences` if there are any.
    fn body(&self, sequences: &[u64]) -> Fields {
        Fields::non_null(self).with("sequences", (!sequences.is_empty()).then_some(sequences))
    }
}

#[derive(Debug, Subcommand)]
pub(crate) enum ParkedVerb {
    /// List parked events, oldest first
    List(ListArgs),
    /// Show a parked event and its plugin's log
    Show {
        /// Subscription, such as orders/route
        #[arg(value_name = "TOPIC/SUBSCRIPTION")]
        on: Subscription,
        /// Sequence number of the event, from `parked list`
        sequence: u64,
    },
    /// Run parked events through the subscription again, in order
    Redrive(RedriveArgs),
    /// Permanently delete selected parked events, or all
    Discard(DiscardArgs),
}

#[derive(Debug, Args)]
pub(crate) struct ListArgs {
    /// Subscription, such as orders/route
    #[arg(value_name = "TOPIC/SUBSCRIPTION")]
    on: Subscription,
    /// Maximum number of events
    #[arg(long, value_name = "N")]
    limit: Option<u32>,
    /// Start after this sequence number, as printed at the end of the previous page
    #[arg(long, value_name = "SEQUENCE")]
    after: Option<String>,
    #[command(flatten)]
    selection: Selection,
}

#[derive(Debug, Args)]
pub(crate) struct RedriveArgs {
    /// Subscription, such as orders/route
    #[arg(value_name = "TOPIC/SUBSCRIPTION")]
    pub(crate) on: Subscription,
    /// Sequence numbers of the events, from `parked list` [default: all]
    pub(crate) sequences: Vec<u64>,
    /// Maximum number of events, up to 1000 [default: all]
    #[arg(long, value_name = "N")]
    pub(crate) max: Option<u64>,
    /// Only events after this sequence number, to skip those that keep failing
    #[arg(long, value_name = "SEQUENCE")]
    pub(crate) after: Option<u64>,
    #[command(flatten)]
    pub(crate) selection: Selection,
}

#[derive(Debug, Args)]
pub(crate) struct DiscardArgs {
    /// Subscription, such as orders/route
    #[arg(value_name = "TOPIC/SUBSCRIPTION")]
    on: Subscription,
    /// Sequence numbers of the events, from `parked list`
    #[arg(required_unless_present_any = ["all", "code", "plugin"], conflicts_with = "all")]
    sequences: Vec<u64>,
    /// Discard all parked events of the subscription
    #[arg(long, conflicts_with_all = ["code", "plugin"])]
    all: bool,
    #[command(flatten)]
    selection: Selection,
}

/// The commands of the first release, below `plugin`.
#[derive(Debug, Subcommand)]
pub(crate) enum DeprecatedVerb {
    /// Deprecated: use `millrace parked list TOPIC/SUBSCRIPTION`
    #[command(hide = true)]
    Parked {
        /// Name of the topic
        topic: String,
        /// Name of the subscription
        subscription: String,
        /// Maximum number of events
        #[arg(long, value_name = "N")]
        limit: Option<u32>,
        /// Only events after this sequence
        #[arg(long, value_name = "SEQUENCE")]
        after: Option<String>,
    },
    /// Deprecated: use `millrace retry TOPIC/SUBSCRIPTION`
    #[command(hide = true)]
    Redrive {
        /// Name of the topic
        topic: String,
        /// Name of the subscription
        subscription: String,
        /// Maximum number of events
        #[arg(long, value_name = "N", default_value_t = 1_000)]
        max: u64,
    },
}

impl DeprecatedVerb {
    pub(crate) async fn run(self, client: &mut Client, out: Output) -> Result<()> {
        match self {
            Self::Parked {
                topic,
                subscription,
                limit,
                after,
            } => {
                let list = ListArgs {
                    on: Subscription::new(topic, subscription),
                    limit,
                    after,
                    selection: Selection::default(),
                };
                list.run(client, out).await
            }
            Self::Redrive {
                topic,
                subscription,
                max,
            } => {
                let redrive = RedriveArgs {
                    on: Subscription::new(topic, subscription),
                    sequences: Vec::new(),
                    max: Some(max),
                    after: None,
                    selection: Selection::default(),
                };
                redrive.run(client, out).await
            }
        }
    }
}

const COLUMNS: [&str; 6] = [
    "sequence",
    "parked_at",
    "code",
    "reason",
    "plugin",
    "event/id",
];

pub(crate) async fn run(args: Group<ParkedVerb>) -> Result<()> {
    let (mut client, out) = args.client.open()?;
    let client = &mut client;
    match args.verb {
        ParkedVerb::List(list) => list.run(client, out).await,
        ParkedVerb::Show { on, sequence } => {
            let endpoint = on.endpoint("parked").then(&sequence.to_string());
            out.event_object(&client.get_events(endpoint).await?)
        }
        ParkedVerb::Redrive(redrive) => redrive.run(client, out).await,
        ParkedVerb::Discard(discard) => discard.run(client, out).await,
    }
}

impl ListArgs {
    async fn run(&self, client: &mut Client, out: Output) -> Result<()> {
        let endpoint = self.on.endpoint("parked");
        let endpoint = endpoint
            .query("limit", self.limit)
            .query("after", self.after.as_ref())
            .query("code", self.selection.code.as_ref())
            .query("plugin", self.selection.plugin.as_ref());
        let response = client.get_events(endpoint).await?;
        let is_filtered = self.after.is_some() || self.selection.is_given();
        let empty = if is_filtered {
            "no parked event matches"
        } else {
            "no event is parked"
        };
        out.event_rows(&response, "items", &COLUMNS, empty)
    }
}

#[derive(Deserialize)]
struct Redriven {
    redriven: u64,
    parked: u64,
    next: Option<u64>,
}

#[derive(Deserialize)]
struct Purged {
    purged: u64,
    next: Option<u64>,
}

impl RedriveArgs {
    pub(crate) async fn run(&self, client: &mut Client, out: Output) -> Result<()> {
        let body = self.selection.body(&self.sequences);
        let mut body = body.with("max", self.max).with("after", self.after);
        let endpoint = || self.on.endpoint("parked").then("redrive");

        let steps = StepCounter::new("redriving", None);
        let mut still_parked = 0;
        let redriving = async {
            loop {
                let step: Redriven = decode(&client.post(endpoint(), &body).await?)?;
                steps.advance(step.redriven);
                still_parked += step.parked;
                if step.next.is_none() || self.max.is_some() {
                    return Ok(step.next);
                }
                body = body.with("after", step.next);
            }
        };
        let advice = |count| match self.max {
            Some(max) => format!("up to {max} events may have been redriven; see `parked list`"),
            None => resume_advice(count, "redriven"),
        };
        let next = steps.run(redriving, advice).await?;

        let events = output::count(steps.count(), "event");
        let mut summary = format!("{events} redriven, tried but still parked: {still_parked}");
        if still_parked > 0 {
            summary += "\nan event stays parked if it fails again, if a destination is full, or \
                        while the subscription is paused; `millrace parked list` has the reasons";
        }
        if let Some(next) = next {
            summary += &format!("\nmore: --after {next}");
        }
        let json = json!({"redriven": steps.count(), "parked": still_parked, "next": next});
        out.done(&summary, &json)
    }
}

impl DiscardArgs {
    async fn run(&self, client: &mut Client, out: Output) -> Result<()> {
        let mut body = self.selection.body(&self.sequences);
        let endpoint = || self.on.endpoint("parked").then("purge");
        let steps = StepCounter::new("discarding", None);
        let discarding = async {
            loop {
                let step: Purged = decode(&client.post(endpoint(), &body).await?)?;
                steps.advance(step.purged);
                if step.next.is_none() {
                    return Ok(());
                }
                body = body.with("after", step.next);
            }
        };
        let advice = |count| resume_advice(count, "discarded");
        steps.run(discarding, advice).await?;
        let sentence = format!("{} parked events discarded", steps.count());
        out.done(&sentence, &json!({"purged": steps.count()}))
    }
}

fn resume_advice(count: u64, done: &str) -> String {
    let events = output::count(count, "event");
    format!("{events} {done}, and perhaps more by the last request; repeat the command to finish")
}
