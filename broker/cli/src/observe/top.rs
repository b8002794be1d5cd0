//! `millrace top`: the busiest queues, again and again.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::io::{self, IsTerminal as _};
use std::time::{Duration, Instant};

use anyhow::Result;
use clap::{Args, ValueEnum};
use serde::Deserialize;
use serde_json::{Number, Value, json};

use crate::client::response::{self, Counters, Live, decode};
use crate::client::{Client, ClientArgs, Endpoint};
use crate::failure;
use crate::output::{self, Output};

/// Most objects in one request to `/v1/live`.
const TOLD_MAX: usize = 200;

/// How many of the longest queues are watched. Any of them may come first a moment later.
const LONGEST_MAX: usize = 198;

/// How many queues are watched when sorting by a rate: the list of queues has no rates.
const FASTEST_MAX: usize = 2_000;

/// All queues are listed again after this multiple of the time that the last listing took, so that
/// `top` does not keep the broker busy.
const LIST_EVERY: u32 = 10;

/// Most tries to list queues while some of them are being deleted.
const TRIES_MAX: usize = 5;

/// Most characters of a name that are shown.
const NAME_MAX: usize = 40;

/// Clears a terminal, and begins at its top.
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

    /// The counter in the list of queues by which the watched queues are chosen.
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

/// Runs `top`.
pub(crate) async fn run(args: TopArgs) -> Result<()> {
    let (mut client, out) = args.client.open()?;
    let clears = !args.once && !out.is_json() && io::stdout().is_terminal();
    let mut watched = None;
    let mut before = args.look(&mut client, &mut watched).await?;
    let mut looked = Instant::now();
    loop {
        tokio::time::sleep(Duration::from_secs(args.every)).await;
        let now = args.look(&mut client, &mut watched).await?;
        let seconds = looked.elapsed().as_secs_f64();
        looked = Instant::now();
        if clears {
            output::write(CLEAR)?;
        }
        args.print(out, &now, &before, seconds)?;
        if args.once {
            return Ok(());
        }
        before = now;
    }
}

/// The queues that are looked at closely.
struct Watched {
    names: Vec<String>,
    /// When they were found among all.
    found: Instant,
    /// How long that took.
    took: Duration,
}

impl Watched {
    fn is_old(&self) -> bool {
        self.found.elapsed() >= self.took * LIST_EVERY
    }

    /// The live figures of the watched queues, and the totals of all queues and topics.
    async fn look(&self, client: &mut Client) -> Result<Sample> {
        let sums = ["queues".to_owned(), "topics".to_owned()].into_iter();
        let queues = self.names.iter().map(|name| format!("queue:{name}"));
        let objects: Vec<_> = sums.chain(queues).collect();
        let (mut at, mut looks) = (String::new(), BTreeMap::new());
        for objects in objects.chunks(TOLD_MAX) {
            let live = Endpoint::of(["v1", "live"]).query("watch", Some(objects.join(",")));
            let sample: Sample = decode(&client.get(live).await?)?;
            at = sample.at;
            looks.extend(sample.objects);
        }
        Ok(Live { at, objects: looks })
    }
}

impl TopArgs {
    /// The live figures of the queues that may come first, and the totals.
    async fn look(&self, client: &mut Client, watched: &mut Option<Watched>) -> Result<Sample> {
        let mut tries = 1;
        loop {
            let known = match watched.take().filter(|it| !it.is_old()) {
                Some(known) => known,
                None => self.find(client).await?,
            };
            match known.look(client).await {
                // It was deleted since it was listed.
                Err(error) if failure::is(&error, "queue_not_found") && tries < TRIES_MAX => {
                    tries += 1;
                }
                looked => {
                    *watched = Some(known);
                    return looked;
                }
            }
        }
    }

    /// Finds the queues that may come first among all.
    async fn find(&self, client: &mut Client) -> Result<Watched> {
        let began = Instant::now();
        let queues = response::queues(client, self.prefix.as_deref()).await?;
        let mut found = Vec::from_iter(queues.into_iter().map(|queue| {
            let size = queue.counters.and_then(|it| self.sort.counter(it));
            (Reverse(size), queue.name)
        }));
        found.sort_unstable();
        let most = self.sort.watched_max().max(self.limit);
        Ok(Watched {
            names: found.into_iter().take(most).map(|(_, name)| name).collect(),
            found: Instant::now(),
            took: began.elapsed(),
        })
    }

    fn print(&self, out: Output, now: &Sample, before: &Sample, seconds: f64) -> Result<()> {
        let rows = rows(now, before, seconds);
        let mut queues: Vec<_> = rows
            .iter()
            .filter(|(name, _)| name.starts_with("queue:"))
            .collect();
        let column = self.sort.column();
        let key = |row: &Value| row[column].as_f64().unwrap_or(0.0);
        queues.sort_by(|(_, one), (_, other)| key(other).total_cmp(&key(one)));
        let shown: Vec<_> = queues
            .into_iter()
            .take(self.limit)
            .map(|(_, row)| row.clone())
            .collect();
        let all = rows.get("queues").cloned().unwrap_or_default();
        let published = change(now, before, "topics", |it| it.published) / seconds;
        let sentence = format!(
            "{published:.1} published, {} in, {} out per second; {} ready, {} leased, {} delayed",
            all["in_per_second"],
            all["out_per_second"],
            all["ready"],
            all["leased"],
            all["delayed"],
        );
        let json = json!({"at": now.at, "all": all, "queues": shown});
        let rows: Vec<_> = shown.into_iter().map(clipped).collect();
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

/// A row for each object with queues, by its name.
fn rows(now: &Sample, before: &Sample, seconds: f64) -> BTreeMap<String, Value> {
    let entries = |stats: &Stats| {
        let counts = [&stats.ready, &stats.leased, &stats.delayed].into_iter();
        counts.flatten().filter_map(Number::as_f64).sum::<f64>()
    };
    let row = |name: &String| {
        let stats = stats_of(now, name)?;
        // Events out = events in, less the growth of the queue.
        let came = change(now, before, name, |it| it.incoming);
        let grew = entries(stats) - stats_of(before, name).map_or(0.0, entries);
        let row = json!({
            "queue": name.strip_prefix("queue:"),
            "ready": stats.ready,
            "leased": stats.leased,
            "delayed": stats.delayed,
            "oldest_seconds": stats.oldest_seconds,
            "in_per_second": tenths(came / seconds),
            "out_per_second": tenths((came - grew).max(0.0) / seconds),
        });
        Some((name.clone(), row))
    };
    now.objects.keys().filter_map(row).collect()
}

fn stats_of<'a>(sample: &'a Sample, object: &str) -> Option<&'a Stats> {
    sample.objects.get(object)?.as_ref()
}

/// A row whose name leaves room for the figures.
fn clipped(mut row: Value) -> Value {
    let name = row["queue"].as_str().unwrap_or_default();
    if let Some((end, _)) = name.char_indices().nth(NAME_MAX) {
        row["queue"] = format!("{}…", &name[..end]).into();
    }
    row
}

/// By how much a total of an object has grown; 0 if it was not known before.
fn change(now: &Sample, before: &Sample, object: &str, series: fn(&Stats) -> Option<f64>) -> f64 {
    let total = |sample| stats_of(sample, object).and_then(series);
    total(now)
        .zip(total(before))
        .map_or(0.0, |(now, before)| (now - before).max(0.0))
}

/// A number with one digit behind the point.
fn tenths(number: f64) -> f64 {
    (number * 10.0).round() / 10.0
}

#[cfg(test)]
mod tests {

    use super::*;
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
        let answers = pages.map(|page| reply(200, &page.to_string()));
        let server = Scripted::start(answers.into()).await;
        let mut client = Client::new(&server.url).expect("an address");
        let args: TopArgs = parse(&[]);
        let looked = args.look(&mut client, &mut None).await.expect("answers");
        let stats = stats_of(&looked, "queue:z").expect("a queue");
        assert_eq!(stats.ready, Some(9.into()));
        let asked = server.requests();
        assert!(asked[1].head.contains("after=b"), "{}", asked[1].head);
        let watched = "queues%2Ctopics%2Cqueue%3Az%2Cqueue%3Ab%2Cqueue%3Ay%2Cqueue%3Aa";
        assert!(asked[2].head.contains(watched), "{}", asked[2].head);
    }

    #[test]
    fn speeds_follow_from_two_looks() {
        let look = |total: u64, ready: u64| {
            let stats = json!({"in": total, "ready": ready, "leased": 1, "delayed": 0});
            decode(&json!({"at": "now", "objects": {"queue:a": stats}})).expect("a sample")
        };
        let rows = rows(&look(150, 30), &look(100, 10), 10.0);
        let row = &rows["queue:a"];
        assert_eq!((&row["queue"], &row["ready"]), (&json!("a"), &json!(30)));
        assert_eq!(row["in_per_second"], 5.0);
        assert_eq!(row["out_per_second"], 3.0);
    }
}
