//! `millrace top`: the busiest queues, again and again.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::io::{self, IsTerminal as _};
use std::time::{Duration, Instant};

use anyhow::Result;
use clap::{Args, ValueEnum};
use serde_json::{Map, Value, json};

use crate::client::{Client, Endpoint};
use crate::output::{self, Output};
use crate::{ClientArgs, failure};

/// The page size and the most pages when queues are listed. Further queues are ignored.
const PAGE: u32 = 1_000;
const PAGES_MAX: usize = 100;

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
    fn counter(self) -> &'static str {
        match self {
            Self::Ready | Self::In | Self::Out => "ready",
            Self::Oldest => "oldest_ready_age_seconds",
        }
    }

    fn watched_max(self) -> usize {
        match self {
            Self::Ready | Self::Oldest => LONGEST_MAX,
            Self::In | Self::Out => FASTEST_MAX,
        }
    }
}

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
    async fn look(&self, client: &mut Client) -> Result<Value> {
        let sums = ["queues".to_owned(), "topics".to_owned()].into_iter();
        let queues = self.names.iter().map(|name| format!("queue:{name}"));
        let objects: Vec<_> = sums.chain(queues).collect();
        let (mut at, mut looks) = (Value::Null, Map::new());
        for objects in objects.chunks(TOLD_MAX) {
            let live = Endpoint::of(["v1", "live"]).query("watch", Some(objects.join(",")));
            let mut told = client.get(live).await?;
            at = told["at"].take();
            if let Value::Object(told) = told["objects"].take() {
                looks.extend(told);
            }
        }
        Ok(json!({ "at": at, "objects": looks }))
    }
}

impl TopArgs {
    /// The live figures of the queues that may come first, and the totals.
    async fn look(&self, client: &mut Client, watched: &mut Option<Watched>) -> Result<Value> {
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
        let mut found = Vec::new();
        let mut after = None;
        for _ in 0..PAGES_MAX {
            let list = Endpoint::of(["v1", "queues"])
                .query("usage", Some(true))
                .query("limit", Some(PAGE))
                .query("prefix", self.prefix.as_ref());
            let page = client.get(list.query("after", after.as_ref())).await?;
            let queues = page["items"].as_array().into_iter().flatten();
            found.extend(queues.filter_map(|queue| {
                let size = queue["counters"][self.sort.counter()].as_u64();
                Some((Reverse(size), queue["name"].as_str()?.to_owned()))
            }));
            match page["next"].as_str() {
                Some(next) => after = Some(next.to_owned()),
                None => break,
            }
        }
        found.sort_unstable();
        let most = self.sort.watched_max().max(self.limit);
        Ok(Watched {
            names: found.into_iter().take(most).map(|(_, name)| name).collect(),
            found: Instant::now(),
            took: began.elapsed(),
        })
    }

    fn print(&self, out: Output, now: &Value, before: &Value, seconds: f64) -> Result<()> {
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
        let published = change(now, before, "topics", "published") / seconds;
        let sentence = format!(
            "{published:.1} published, {} in, {} out per second; {} ready, {} leased, {} delayed",
            all["in_per_second"],
            all["out_per_second"],
            all["ready"],
            all["leased"],
            all["delayed"],
        );
        let json = json!({"at": now["at"], "all": all, "queues": shown});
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
fn rows(now: &Value, before: &Value, seconds: f64) -> BTreeMap<String, Value> {
    let objects = now["objects"].as_object().into_iter().flatten();
    let row = |(name, figures): (&String, &Value)| {
        let count = |figures: &Value, series: &str| figures[series].as_f64().unwrap_or(0.0);
        let entries = |figures| {
            ["ready", "leased", "delayed"]
                .map(|it| count(figures, it))
                .iter()
                .sum::<f64>()
        };
        // Events out = events in, less the growth of the queue.
        let came = change(now, before, name, "in");
        let grew = entries(figures) - entries(&before["objects"][name]);
        let row = json!({
            "queue": name.strip_prefix("queue:"),
            "ready": figures["ready"],
            "leased": figures["leased"],
            "delayed": figures["delayed"],
            "oldest_seconds": figures["oldest_seconds"],
            "in_per_second": tenths(came / seconds),
            "out_per_second": tenths((came - grew).max(0.0) / seconds),
        });
        (name.clone(), row)
    };
    objects.map(row).collect()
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
fn change(now: &Value, before: &Value, object: &str, series: &str) -> f64 {
    let total = |look: &Value| look["objects"][object][series].as_f64();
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
    use clap::Parser;

    use super::*;
    use crate::client::scripted::{Scripted, reply};

    #[derive(Debug, Parser)]
    struct Line {
        #[command(flatten)]
        args: TopArgs,
    }

    /// The first queues are quiet, and the list has more than one page.
    #[tokio::test]
    async fn the_longest_queue_is_shown_wherever_its_name_stands() {
        let queue = |name: &str, ready: u64| json!({"name": name, "counters": {"ready": ready}});
        let pages = [
            json!({"items": [queue("a", 0), queue("b", 2)], "next": "b"}),
            json!({"items": [queue("y", 1), queue("z", 9)]}),
            json!({"at": "now", "objects": {"queue:z": {"ready": 9}}}),
        ];
        let answers = pages.map(|page| reply(200, &page.to_string()));
        let server = Scripted::start(answers.into()).await;
        let mut client = Client::new(&server.url).expect("an address");
        let args = Line::parse_from(["top"]).args;
        let looked = args.look(&mut client, &mut None).await.expect("answers");
        assert_eq!(looked["objects"]["queue:z"]["ready"], 9);
        let asked = server.requests();
        assert!(asked[1].head.contains("after=b"), "{}", asked[1].head);
        let watched = "queues%2Ctopics%2Cqueue%3Az%2Cqueue%3Ab%2Cqueue%3Ay%2Cqueue%3Aa";
        assert!(asked[2].head.contains(watched), "{}", asked[2].head);
    }

    #[test]
    fn speeds_follow_from_two_looks() {
        let look = |total: u64, ready: u64| json!({"objects": {"queue:a": {"in": total, "ready": ready, "leased": 1, "delayed": 0}}});
        let rows = rows(&look(150, 30), &look(100, 10), 10.0);
        let row = &rows["queue:a"];
        assert_eq!((&row["queue"], &row["ready"]), (&json!("a"), &json!(30)));
        assert_eq!(row["in_per_second"], 5.0);
        assert_eq!(row["out_per_second"], 3.0);
    }
}
