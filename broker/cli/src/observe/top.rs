//! `millrace top`: periodically prints the busiest queues.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::io::{self, IsTerminal as _};
use std::time::{Duration, Instant};

use anyhow::Result;
use clap::{Args, ValueEnum};
use serde::Deserialize;
use serde_json::{Number, Value, json};

use crate::client::response::{self, Counters, Live};
use crate::client::{Client, ClientArgs, Endpoint};
use crate::failure;
use crate::output::{self, Output};

/// The most objects in one request to `/v1/live`.
const OBJECTS_PER_REQUEST: usize = 200;

/// The number of longest queues that are watched. With the two totals, they fit into one request.
const LONGEST_MAX: usize = 198;

/// How many queues are watched when sorting by a rate: the list of queues has no rates.
const FASTEST_MAX: usize = 2_000;

/// All queues are listed again after this multiple of the time that the last listing took, so that
/// `top` does not keep the broker busy.
const RELIST_FACTOR: u32 = 10;

/// The most attempts to list and sample queues while some of them are being deleted.
const TRIES_MAX: usize = 5;

/// The most characters of a name that are shown.
const NAME_MAX: usize = 40;

/// Clears the terminal, and moves the cursor to its top.
const CLEAR: &[u8] = b"\x1b[H\x1b[2J";

#[derive(Debug, Args)]
pub struct TopArgs {
    #[command(flatten)]
    client: ClientArgs,
    /// Column to sort by, descending
    #[arg(long, value_enum, default_value = "ready")]
    sort: Sort,
    /// Only queues with this prefix
    #[arg(long, value_name = "TEXT")]
    prefix: Option<String>,
    /// Maximum number of queues
    #[arg(long, value_name = "N", default_value_t = 20)]
    limit: usize,
    /// Refresh interval in seconds, 1 to 3600
    #[arg(long, value_name = "S", default_value_t = 2, value_parser = clap::value_parser!(u64).range(1..=3_600))]
    every: u64,
    /// Print once after one interval, then exit
    #[arg(long)]
    once: bool,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum Sort {
    /// Events waiting for a consumer
    Ready,
    /// Age of the oldest waiting event
    Oldest,
    /// Incoming events per second
    In,
    /// Outgoing events per second
    Out,
}

impl Sort {
    fn column(self) -> &'static str {
        match self {
            Self::Ready => "ready",
            Self::Oldest => "oldest_seconds",
            Self::In => "in_per_second",
            Self::Out => "out_per_second",
        }
    }

    /// Returns the counter in the list of queues by which the watched queues are chosen.
    fn counter(self, counters: Counters) -> Option<u64> {
        match self {
            Self::Ready | Self::In | Self::Out => Some(counters.ready),
            Self::Oldest => counters.oldest_ready_age_seconds,
        }
    }

    fn watched_max(self) -> usize {
        match self {
            Self::Ready | Self::Oldest => LONGEST_MAX,
            Self::In | Self::Out => FASTEST_MAX,
        }
    }
}

/// The statistics of a queue, of all queues, or of all topics.
#[derive(Deserialize)]
struct Stats {
    ready: Option<Number>,
    leased: Option<Number>,
    delayed: Option<Number>,
    oldest_seconds: Option<Number>,
    #[serde(rename = "in")]
    incoming: Option<f64>,
    published: Option<f64>,
}

type Sample = Live<Stats>;

pub(crate) async fn run(args: TopArgs) -> Result<()> {
    let (mut client, out) = args.client.open()?;
    let clears_screen = !args.once && !out.is_json() && io::stdout().is_terminal();
    let mut watched = None;
    let mut before = args.sample(&mut client, &mut watched).await?;
    let mut sampled_at = Instant::now();
    loop {
        tokio::time::sleep(Duration::from_secs(args.every)).await;
        let now = args.sample(&mut client, &mut watched).await?;
        let seconds = sampled_at.elapsed().as_secs_f64();
        sampled_at = Instant::now();
        if clears_screen {
            output::write(CLEAR)?;
        }
        args.print(out, &now, &before, seconds)?;
        if args.once {
            return Ok(());
        }
        before = now;
    }
}

/// The queues whose live statistics are sampled.
struct Watched {
    names: Vec<String>,
    listed_at: Instant,
    listing_time: Duration,
}

impl Watched {
    fn is_old(&self) -> bool {
        self.listed_at.elapsed() >= self.listing_time * RELIST_FACTOR
    }

    /// Fetches the statistics of the watched queues, and the totals of all queues and topics.
    async fn sample(&self, client: &mut Client) -> Result<Sample> {
        let sums = ["queues".to_owned(), "topics".to_owned()].into_iter();
        let queues = self.names.iter().map(|name| format!("queue:{name}"));
        let objects: Vec<_> = sums.chain(queues).collect();

        let mut at = String::new();
        let mut stats = BTreeMap::new();
        for objects in objects.chunks(OBJECTS_PER_REQUEST) {
            let live = Endpoint::of(["v1", "live"]).query("watch", Some(objects.join(",")));
            let sample: Sample = client.get_as(live).await?;
            at = sample.at;
            stats.extend(sample.objects);
        }
        Ok(Live { at, objects: stats })
    }
}

impl TopArgs {
    /// Fetches a sample, and first selects the watched queues again if the selection is old.
    async fn sample(&self, client: &mut Client, watched: &mut Option<Watched>) -> Result<Sample> {
        let mut tries = 1;
        loop {
            let selection = match watched.take().filter(|selection| !selection.is_old()) {
                Some(selection) => selection,
                None => self.select_queues(client).await?,
            };
            match selection.sample(client).await {
                // A watched queue was deleted after the listing.
                Err(error) if failure::has_code(&error, "queue_not_found") && tries < TRIES_MAX => {
                    tries += 1;
                }
                result => {
                    *watched = Some(selection);
                    return result;
                }
            }
        }
    }

    /// Lists all queues, and selects those that may rank highest.
    async fn select_queues(&self, client: &mut Client) -> Result<Watched> {
        let began = Instant::now();
        let queues = response::queues(client, self.prefix.as_deref()).await?;
        let mut ranked = Vec::from_iter(queues.into_iter().map(|queue| {
            let size = queue
                .counters
                .and_then(|counters| self.sort.counter(counters));
            (Reverse(size), queue.name)
        }));
        ranked.sort_unstable();
        ranked.truncate(self.sort.watched_max().max(self.limit));
        Ok(Watched {
            names: ranked.into_iter().map(|(_, name)| name).collect(),
            listed_at: Instant::now(),
            listing_time: began.elapsed(),
        })
    }

    fn print(&self, out: Output, now: &Sample, before: &Sample, seconds: f64) -> Result<()> {
        let mut rows = rows(now, before, seconds);
        let totals = rows.remove("queues").unwrap_or_default();
        rows.retain(|name, _| name.starts_with("queue:"));
        let mut queues = Vec::from_iter(rows.into_values());
        let key = |row: &Value| row[self.sort.column()].as_f64().unwrap_or(0.0);
        queues.sort_by(|one, other| key(other).total_cmp(&key(one)));
        queues.truncate(self.limit);

        let published = increase(now, before, "topics", |stats| stats.published) / seconds;
        let sentence = format!(
            "{published:.1} published, {} in, {} out per second; {} ready, {} leased, {} delayed",
            totals["in_per_second"],
            totals["out_per_second"],
            totals["ready"],
            totals["leased"],
            totals["delayed"],
        );
        let json = json!({"at": now.at, "all": totals, "queues": queues});
        let rows: Vec<_> = queues.into_iter().map(shorten_name).collect();
        out.headed_rows(&sentence, &rows, &COLUMNS, &json)
    }
}

const COLUMNS: [&str; 7] = [
    "queue",
    "ready",
    "leased",
    "delayed",
    "oldest_seconds",
    "in_per_second",
    "out_per_second",
];

/// Builds a row for each sampled queue and for the total, by the object's name.
fn rows(now: &Sample, before: &Sample, seconds: f64) -> BTreeMap<String, Value> {
    let entries = |stats: &Stats| {
        let counts = [&stats.ready, &stats.leased, &stats.delayed].into_iter();
        counts.flatten().filter_map(Number::as_f64).sum::<f64>()
    };
    let row = |name: &String| {
        let stats = stats_of(now, name)?;
        // Events out = events in, less the growth of the queue.
        let incoming = increase(now, before, name, |stats| stats.incoming);
        let growth = entries(stats) - stats_of(before, name).map_or(0.0, entries);
        let row = json!({
            "queue": name.strip_prefix("queue:"),
            "ready": stats.ready,
            "leased": stats.leased,
            "delayed": stats.delayed,
            "oldest_seconds": stats.oldest_seconds,
            "in_per_second": tenths(incoming / seconds),
            "out_per_second": tenths((incoming - growth).max(0.0) / seconds),
        });
        Some((name.clone(), row))
    };
    now.objects.keys().filter_map(row).collect()
}

fn stats_of<'a>(sample: &'a Sample, object: &str) -> Option<&'a Stats> {
    sample.objects.get(object)?.as_ref()
}

/// Shortens a long queue name, so that the numbers fit beside it.
fn shorten_name(mut row: Value) -> Value {
    let name = row["queue"].as_str().unwrap_or_default();
    if let Some((end, _)) = name.char_indices().nth(NAME_MAX) {
        row["queue"] = format!("{}…", &name[..end]).into();
    }
    row
}

/// Returns the growth of a counter between two samples, or 0 if one of them lacks it.
fn increase(now: &Sample, before: &Sample, object: &str, series: fn(&Stats) -> Option<f64>) -> f64 {
    let total = |sample| stats_of(sample, object).and_then(series);
    match (total(now), total(before)) {
        (Some(now), Some(before)) => (now - before).max(0.0),
        _ => 0.0,
    }
}

/// Rounds to one decimal place.
fn tenths(number: f64) -> f64 {
    (number * 10.0).round() / 10.0
}

#[cfg(test)]
mod tests {

    use super::*;
    use crate::client::response::decode;
    use crate::client::scripted::{Scripted, reply};
    use crate::testing::parse;

    /// The first queues are quiet, and the list has more than one page.
    #[tokio::test]
    async fn the_longest_queue_is_shown_wherever_its_name_stands() {
        let queue = |name: &str, ready: u64| {
            let counters = json!({"ready": ready, "leased": 0, "delayed": 0, "bytes": 0});
            json!({"name": name, "counters": counters})
        };
        let pages = [
            json!({"items": [queue("a", 0), queue("b", 2)], "next": "b"}),
            json!({"items": [queue("y", 1), queue("z", 9)]}),
            json!({"at": "now", "objects": {"queue:z": {"ready": 9}}}),
        ];
        let responses = pages.map(|page| reply(200, &page.to_string()));
        let server = Scripted::start(responses.into()).await;
        let mut client = Client::new(&server.url).expect("an address");
        let args: TopArgs = parse(&[]);
        let result = args
            .sample(&mut client, &mut None)
            .await
            .expect("the script has a response");
        let stats = stats_of(&result, "queue:z").expect("a queue");
        assert_eq!(stats.ready, Some(9.into()));
        let requests = server.requests();
        assert!(requests[1].head.contains("after=b"), "{}", requests[1].head);
        let watched = "queues%2Ctopics%2Cqueue%3Az%2Cqueue%3Ab%2Cqueue%3Ay%2Cqueue%3Aa";
        assert!(requests[2].head.contains(watched), "{}", requests[2].head);
    }

    #[test]
    fn rates_follow_from_two_samples() {
        let sample = |total: u64, ready: u64| {
            let stats = json!({"in": total, "ready": ready, "leased": 1, "delayed": 0});
            decode(&json!({"at": "now", "objects": {"queue:a": stats}})).expect("a sample")
        };
        let rows = rows(&sample(150, 30), &sample(100, 10), 10.0);
        let row = &rows["queue:a"];
        assert_eq!((&row["queue"], &row["ready"]), (&json!("a"), &json!(30)));
        assert_eq!(row["in_per_second"], 5.0);
        assert_eq!(row["out_per_second"], 3.0);
    }
}
