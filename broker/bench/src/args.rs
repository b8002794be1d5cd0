//! The command-line arguments of `millrace bench`, and their defaults.

use std::path::PathBuf;

use clap::{Args, ValueEnum};
use serde::Serialize;

use millrace_cli::JsonArg;
use millrace_cli::output::OutputForm;

use crate::request::{Events, ReceiveOptions};

/// Two threads keep a two-core machine busy, and a fixed number keeps results comparable across
/// machines.
const THREADS: u16 = 2;
const CONNECTIONS: usize = 64;
const IDLE_CONNECTIONS: usize = 2000;
/// The default of `--entries` for `backlog` and `expiry`.
const BACKLOG_ENTRIES: u64 = 1_000_000;
/// The default of `--entries` for the other scenarios.
const DEFAULT_ENTRIES: u64 = 200_000;
/// The default of `--max`, unless `--batch` is larger.
const RECEIVE_MAX: usize = 64;

/// A load to measure.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Scenario {
    /// Publish to a topic with one subscribed queue
    Publish,
    /// Receive and acknowledge events from a prefilled queue
    Receive,
    /// Publish, receive and acknowledge concurrently; latency is from publish to confirmed ack
    EndToEnd,
    /// Publish to a topic with many queues, receive and acknowledge every delivery
    FanOut,
    /// Fill and drain a queue, restarting the broker in between unless --server is given
    Backlog,
    /// Keep long polls open on an empty queue, then wake them one by one
    Idle,
    /// Backtest a plugin against itself on retained events
    Backtest,
    /// Search retained events, alone and beside publishers at --rate
    Search,
    /// Deduplicate with event-counter, before and after --entries of its keys have expired
    Expiry,
    /// Publish to --tenants in turn, each with its own filter, jq rule and queue
    Tenants,
    /// Push a prefilled queue to a local endpoint, with --connections as its max_in_flight
    Push,
    /// Measure a bare HTTP echo server, as a baseline for the machine
    Floor,
}

/// The batch limit of SQS and SNS. CMQ's limit is higher.
const MESSAGES_MAX: usize = 10;

/// A compatible API, selected with `--door`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum CompatApi {
    /// Amazon SQS: SendMessage and SendMessageBatch, ReceiveMessage with DeleteMessageBatch
    Sqs,
    /// Amazon SNS: Publish and PublishBatch
    Sns,
    /// Tencent CMQ: SendMessage and BatchSendMessage, BatchReceiveMessage with BatchDeleteMessage
    Cmq,
}

/// The arguments of `millrace bench`.
#[derive(Debug, Clone, Args)]
pub struct BenchArgs {
    /// Workload to run
    #[arg(value_enum)]
    pub(crate) scenario: Scenario,
    /// URL of the broker to benchmark [default: start a temporary broker]
    ///
    /// Requests use the token in MILLRACE_TOKEN, if set. With https, the broker is verified against
    /// MILLRACE_CA or the system roots.
    #[arg(long, value_name = "URL")]
    pub(crate) server: Option<String>,
    /// Output format
    #[arg(long, value_name = "FORM", value_enum, default_value = "table")]
    pub(crate) output: OutputForm,
    /// Number of connections; half of them publish in scenarios that also receive [default: 64, or
    /// 2000 for idle]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=10_000))]
    connections: Option<u32>,
    /// Number of load generator threads
    #[arg(long, value_name = "N", default_value_t = THREADS, value_parser = clap::value_parser!(u16).range(1..=256))]
    threads: u16,
    /// Events per publish request; more than one uses CloudEvents batch mode
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=1000))]
    batch: u32,
    /// Size of each event's data, in bytes
    #[arg(long, value_name = "N", default_value_t = 1024, value_parser = clap::value_parser!(u32).range(64..=1_048_576))]
    bytes: u32,
    /// Make the data an order with many small fields, instead of one long string
    #[arg(long)]
    pub(crate) structured: bool,
    /// Use FIFO queues, and spread the events over this many keys
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=1_000_000))]
    pub(crate) keys: Option<u64>,
    /// With --keys, use fair queues instead
    #[arg(long, requires = "keys")]
    pub(crate) fair: bool,
    /// With --keys, the maximum events of one key per receive; the client libraries ask for 1
    #[arg(long, value_name = "N", requires = "keys", conflicts_with_all = ["fair", "door"])]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=1_000))]
    max_per_key: Option<u32>,
    /// Accept gzip in the responses to receives
    #[arg(long)]
    gzip: bool,
    /// Send a new Idempotency-Key with each publish
    #[arg(long, conflicts_with = "door")]
    idempotency_key: bool,
    /// Number of extension attributes per event (a1, a2, …), for a plugin to read
    #[arg(long, value_name = "N", default_value_t = 0, value_parser = clap::value_parser!(u32).range(0..=50))]
    attributes: u32,
    /// Duration in seconds, after a warm-up of a fifth of that (at most one second)
    #[arg(long, value_name = "S", default_value_t = 5, value_parser = clap::value_parser!(u64).range(1..=3600))]
    pub(crate) seconds: u64,
    /// Events to publish per second [default: as many as possible]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) rate: Option<u64>,
    /// Number of queues in fan-out
    #[arg(long, value_name = "N", default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    queues: u32,
    /// Number of subscriptions in tenants
    #[arg(long, value_name = "N", default_value_t = 1000)]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=10_000))]
    pub(crate) tenants: u32,
    /// In tenants, begin each jq rule with a `select` instead of using a filter
    #[arg(long)]
    pub(crate) no_filters: bool,
    /// Number of events to prefill [default: 1000000 for backlog and expiry, 200000 for receive,
    /// backtest, search and push]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    entries: Option<u64>,
    /// Maximum events per receive [default: 64, or --batch if larger]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1000))]
    max: Option<u32>,
    /// Maximum unacknowledged deliveries in end-to-end and fan-out
    #[arg(long, value_name = "N", default_value_t = 100_000)]
    pub(crate) in_flight: u64,
    /// Retention limit of the topic in bytes; 0 measures without retention [default: the topic
    /// default]
    #[arg(long, value_name = "N")]
    pub(crate) retention_bytes: Option<u64>,
    /// Plugin component to run on the events; `publish` measures with and without it
    ///
    /// Repeat it for a pipeline; `publish` then also measures each stage alone.
    #[arg(long, value_name = "FILE", required_if_eq("scenario", "backtest"))]
    pub(crate) plugin: Vec<PathBuf>,
    /// Plugin configuration, as JSON or a JSON file [default: a rule for content-router]
    ///
    /// The destination is named `queue`. For a pipeline, give one for each plugin, in order.
    #[arg(long, value_name = "JSON|FILE", requires = "plugin")]
    pub(crate) plugin_config: Vec<JsonArg>,
    /// Benchmark a compatible API as its SDKs use it, and compare it with the native API
    ///
    /// All three support `publish`. SQS and CMQ also support `receive` and `idle`; `idle` has no
    /// comparison. Requests carry at most 10 messages.
    #[arg(id = "door", long = "door", value_name = "API", value_enum)]
    pub(crate) compat_api: Option<CompatApi>,
    /// Sign publish requests like an AWS SDK, with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY
    ///
    /// Only for `publish` with --server. The run must end within the 15 minutes that a signature is
    /// valid.
    #[arg(long, requires = "server", conflicts_with = "keys")]
    pub(crate) sign: bool,
    /// Also measure the `floor` baseline, half before and half after the scenario
    #[arg(long)]
    pub(crate) floor: bool,
    /// Parent directory for the temporary broker's data, which is deleted afterwards [default: the
    /// system's temporary directory]
    #[arg(long, value_name = "DIR")]
    pub(crate) data: Option<PathBuf>,
}

impl BenchArgs {
    pub(crate) fn threads(&self) -> usize {
        usize::from(self.threads)
    }

    pub(crate) fn connections(&self) -> usize {
        let default = if self.scenario == Scenario::Idle {
            IDLE_CONNECTIONS
        } else {
            CONNECTIONS
        };
        self.connections
            .map_or(default, |connections| connections as usize)
    }

    pub(crate) fn batch(&self) -> usize {
        self.batch as usize
    }

    /// Converts `--rate`, which counts events, to requests per second.
    #[expect(clippy::cast_precision_loss, reason = "rates stay far below 2^52")]
    pub(crate) fn requests_per_second(&self) -> Option<f64> {
        self.rate.map(|rate| rate as f64 / f64::from(self.batch))
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes as usize
    }

    /// Describes a publish request with `batch` events.
    pub(crate) fn events(&self, batch: usize) -> Events {
        Events {
            batch,
            bytes: self.bytes(),
            is_structured: self.structured,
            keys: self.keys,
            has_idempotency_key: self.idempotency_key,
            attributes: self.attributes,
        }
    }

    /// Returns the number of queues to subscribe to the topic.
    pub(crate) fn queues(&self) -> usize {
        match self.scenario {
            Scenario::FanOut => self.queues as usize,
            Scenario::Tenants => self.tenants as usize,
            _ => 1,
        }
    }

    pub(crate) fn entries(&self) -> u64 {
        let default = if matches!(self.scenario, Scenario::Backlog | Scenario::Expiry) {
            BACKLOG_ENTRIES
        } else {
            DEFAULT_ENTRIES
        };
        self.entries.unwrap_or(default)
    }

    /// Returns the maximum number of events per receive.
    pub(crate) fn max(&self) -> usize {
        let api_limit = match self.compat_api {
            Some(_) => MESSAGES_MAX,
            None => usize::MAX,
        };
        let max = self.max.map(|max| max as usize);
        max.unwrap_or(RECEIVE_MAX.max(self.batch())).min(api_limit)
    }

    pub(crate) fn receive_options(&self, wait_seconds: u64) -> ReceiveOptions {
        ReceiveOptions {
            max: self.max(),
            max_per_key: self.max_per_key,
            wait_seconds,
            accepts_gzip: self.gzip,
        }
    }

    /// Returns the same arguments with half the duration.
    pub(crate) fn half(&self) -> Self {
        Self {
            seconds: (self.seconds / 2).max(1),
            ..self.clone()
        }
    }
}
