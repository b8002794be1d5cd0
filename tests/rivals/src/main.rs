//! Drives Millrace, Redis and NATS through the same loads, and prints a Markdown table.

mod edit;
mod http;
mod load;
mod message;
mod order;
mod peer;
mod peers;
mod router;
mod server;

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use clap::Parser;
use rustix::process::{Resource, getrlimit, setrlimit};

use crate::load::{LOADS, Sample};
use crate::peer::{Editor, Load, Peer};
use crate::server::Servers;

#[derive(Parser)]
#[command(about)]
struct Options {
    /// `redis-server`, `nats-server` or Millrace binaries. Ratios refer to the first
    #[arg(required = true)]
    binaries: Vec<PathBuf>,
    /// Cluster sizes. The loads `tenants`, `edit-jq` and `edit-rust` run only on one node
    #[arg(long, value_delimiter = ',', default_value = "1,3", value_parser = 1..10)]
    nodes: Vec<i64>,
    /// Run only these loads
    #[arg(long, value_delimiter = ',', value_parser = LOADS.each_ref().map(|it| it.name))]
    loads: Vec<String>,
    /// The component that `tests/rivals/plugin` builds. The load `edit-rust` runs only with it
    #[arg(long, value_name = "FILE", required_if_eq("loads", "edit-rust"))]
    plugin: Option<PathBuf>,
    /// How often the brokers take turns
    #[arg(long, default_value_t = 5)]
    rounds: usize,
    /// The length of a run, after a quarter as much warm-up
    #[arg(long, default_value_t = 2.0)]
    seconds: f64,
    /// A directory on the disk to test. The brokers use a temporary directory in it
    #[arg(long, default_value = ".")]
    data: PathBuf,
    /// Add this to each sync, as a slower disk would. It needs `cc`, and does not work for NATS
    #[arg(long, value_name = "MICROSECONDS")]
    sync_delay: Option<u32>,
}

/// By cluster size and load, then by binary, then by round.
type Samples = BTreeMap<(i64, usize), BTreeMap<usize, Vec<Sample>>>;

#[tokio::main]
async fn main() -> Result<()> {
    if let Some(router) = router::Router::from_arguments() {
        return match router.broker {
            router::Broker::Redis => peers::redis::route(&router).await,
            router::Broker::Nats => peers::nats::route(&router).await,
        };
    }

    // Each tenant has a connection.
    let mut open_files = getrlimit(Resource::Nofile);
    open_files.current = open_files.maximum;
    setrlimit(Resource::Nofile, open_files)?;

    let options = Options::parse();
    tokio::select! {
        samples = measure(&options) => print(&options, &samples?),
        _ = tokio::signal::ctrl_c() => bail!("interrupted"),
    }
    Ok(())
}

async fn measure(options: &Options) -> Result<Samples> {
    let time = Duration::try_from_secs_f64(options.seconds)?;
    let plugin = options.plugin.as_deref().map(read_plugin).transpose()?;
    let mut samples = Samples::new();

    for &nodes in (0..options.rounds).flat_map(|_| &options.nodes) {
        for rows in row_groups(options, nodes) {
            for (column, binary) in options.binaries.iter().enumerate() {
                let mut servers = Servers::new(&options.data, nodes as usize)?;
                let peer = start(options, binary, plugin.clone(), &mut servers).await?;

                for &row in &rows {
                    let run = format!("{} x{nodes}, {}", binary.display(), LOADS[row].name);
                    let sample = load::run(&*peer, &mut servers, &LOADS[row], time)
                        .await
                        .context(run.clone())?;
                    eprintln!(
                        "{run}: {:.0}, {:.1} µs of CPU",
                        sample.value, sample.cpu_micros
                    );

                    let columns = samples.entry((nodes, row)).or_default();
                    columns.entry(column).or_default().push(sample);
                }
            }
        }
    }
    Ok(samples)
}

fn read_plugin(file: &Path) -> Result<Bytes> {
    let component = fs::read(file).with_context(|| format!("read {}", file.display()))?;
    Ok(component.into())
}

/// Returns the selected indexes of [`LOADS`], in groups that share their servers. A routed load has
/// servers of its own, since its router and queues stay until they stop.
fn row_groups(options: &Options, nodes: i64) -> Vec<Vec<usize>> {
    let (routed_rows, plain_rows): (Vec<_>, Vec<_>) = (0..LOADS.len())
        .filter(|&row| is_selected(options, &LOADS[row]))
        .partition(|&row| LOADS[row].is_routed);

    let mut groups = Vec::new();
    if !plain_rows.is_empty() {
        groups.push(plain_rows);
    }
    if nodes == 1 {
        groups.extend(routed_rows.into_iter().map(|row| vec![row]));
    }
    groups
}

fn is_selected(options: &Options, load: &Load) -> bool {
    if options.loads.is_empty() {
        return load.editor != Some(Editor::Rust) || options.plugin.is_some();
    }
    options.loads.iter().any(|name| name == load.name)
}

async fn start(
    options: &Options,
    binary: &Path,
    plugin: Option<Bytes>,
    servers: &mut Servers,
) -> Result<Box<dyn Peer>> {
    if let Some(micros) = options.sync_delay {
        // Go makes its system calls itself, so NATS would keep the fast disk.
        ensure!(
            !binary.ends_with("nats-server"),
            "NATS ignores --sync-delay"
        );
        servers.delay_syncs(micros)?;
    }

    Ok(match binary.file_name().and_then(|name| name.to_str()) {
        Some("redis-server") => Box::new(peers::redis::start(binary, servers).await?),
        Some("nats-server") => Box::new(peers::nats::start(binary, servers).await?),
        _ => Box::new(peers::millrace::start(binary, plugin, servers).await?),
    })
}

/// The minimum, the median and the maximum.
fn spread(values: impl Iterator<Item = f64>) -> [f64; 3] {
    let mut values: Vec<_> = values.collect();
    values.sort_by(f64::total_cmp);
    let last = values.len() - 1;
    [
        values[0],
        values[last / 2].midpoint(values[last.div_ceil(2)]),
        values[last],
    ]
}

fn print(options: &Options, samples: &Samples) {
    print!("| nodes | load |");
    for (column, binary) in options.binaries.iter().enumerate() {
        print!(
            " {} | CPU, µs |{}",
            binary.display(),
            if column > 0 { " ratio |" } else { "" }
        );
    }
    println!("\n|{}", "---|".repeat(1 + 3 * options.binaries.len()));
    for (&(nodes, row), columns) in samples {
        print!("| {nodes} | {} |", LOADS[row].name);
        let unit = if LOADS[row].is_paced { " µs" } else { "/s" };
        for (&column, rounds) in columns {
            let median = |of: fn(&Sample) -> f64| spread(rounds.iter().map(of))[1];
            print!(
                " {:.0}{unit} | {:.1} |",
                median(|it| it.value),
                median(|it| it.cpu_micros)
            );
            if column > 0 {
                let [least, median, most] = spread(
                    rounds
                        .iter()
                        .zip(&columns[&0])
                        .map(|(it, first)| it.value / first.value),
                );
                print!(" {median:.2} ({least:.2}–{most:.2}) |");
            }
        }
        println!();
    }
}
