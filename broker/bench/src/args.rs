//! What `bench` can be told.

use std::path::PathBuf;

use clap::{Args, ValueEnum};
use serde::Serialize;

use millrace_cli::JsonArg;
use millrace_cli::output::OutputForm;

use crate::request::Events;

/// Threads that make the load: two keep a two-core machine busy, and a fixed number keeps figures
/// comparable across machines.
const THREADS: u16 = 2;
/// Connections of a scenario that does not say otherwise.
const CONNECTIONS: usize = 64;
/// Waiting receivers of `idle`.
const IDLE_CONNECTIONS: usize = 2000;
/// Entries of `backlog`.
const BACKLOG_ENTRIES: u64 = 1_000_000;
/// Entries that `receive` finds in its queue, and `backtest` in its topic.
const USUAL_ENTRIES: u64 = 200_000;
/// Events of one receive, when publishing is not in larger batches.
const RECEIVE_MAX: usize = 64;

/// A load to measure.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Scenario {
    /// Publish to a topic with one subscribed queue
    Publish,
    /// Receive and acknowledge what waits in a queue
    Receive,
    /// Publish, receive and acknowledge at once; latency is from publish to confirmed ack
    EndToEnd,
    /// Publish to a topic with many queues, receive and acknowledge every delivery
    FanOut,
    /// Fill and drain a queue, with a restart of the broker in between unless --server is given
    Backlog,
    /// Keep long polls open on an empty queue, then wake them one by one
    Idle,
    /// Compare a plugin with itself on the events that a topic keeps
    Backtest,
    /// A bare HTTP echo alone: the limit of the machine
    Floor,
}

/// Most messages of one request of SQS or SNS; CMQ takes a few more.
const MESSAGES_MAX: usize = 10;

/// An API of another service.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Door {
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
    /// The load
    #[arg(value_enum)]
    pub(crate) scenario: Scenario,
    /// Broker to load [default: one of its own, started for the run and stopped after]
    ///
    /// The load shows the token of MILLRACE_TOKEN, if there is one. With https, it trusts the
    /// certificates of the file MILLRACE_CA, or those that the system trusts.
    #[arg(long, value_name = "URL")]
    pub(crate) server: Option<String>,
    /// Form of the report
    #[arg(long, value_name = "FORM", value_enum, default_value = "table")]
    pub(crate) output: OutputForm,
    /// Connections, half of them publishing where there are receivers [default: 64; idle: 2000]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=10_000))]
    connections: Option<u32>,
    /// Threads that make the load
    #[arg(long, value_name = "N", default_value_t = THREADS, value_parser = clap::value_parser!(u16).range(1..=256))]
    threads: u16,
    /// Events of one publish; more than one go out in the batch mode of CloudEvents
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=1000))]
    batch: u32,
    /// Size of each event's data, in bytes
    #[arg(long, value_name = "N", default_value_t = 1024, value_parser = clap::value_parser!(u32).range(64..=1_048_576))]
    bytes: u32,
    /// Make the queues FIFO queues, and give the events this many keys
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=1_000_000))]
    pub(crate) keys: Option<u64>,
    /// Attributes that each event has beside those of CloudEvents, for a plugin to read: a1, a2, …
    #[arg(long, value_name = "N", default_value_t = 0, value_parser = clap::value_parser!(u32).range(0..=50))]
    attributes: u32,
    /// Time to measure, in seconds, after a fifth of it (at most one second) to warm up
    #[arg(long, value_name = "S", default_value_t = 5, value_parser = clap::value_parser!(u64).range(1..=3600))]
    pub(crate) seconds: u64,
    /// Publish this many events a second [default: as many as possible]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) rate: Option<u64>,
    /// Queues of fan-out
    #[arg(long, value_name = "N", default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    queues: u32,
    /// Entries of backlog [default: 1000000], and of receive and backtest [default: 200000]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    entries: Option<u64>,
    /// Most events of one receive [default: 64, or the batch if that is larger]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1000))]
    max: Option<u32>,
    /// Most unacknowledged deliveries in end-to-end and fan-out
    #[arg(long, value_name = "N", default_value_t = 100_000)]
    pub(crate) in_flight: u64,
    /// Bytes of events that the topic keeps; 0 shows what that costs [default: that of a new topic]
    #[arg(long, value_name = "N")]
    pub(crate) retention_bytes: Option<u64>,
    /// Plugin that events go through; `publish` measures with and without it
    #[arg(long, value_name = "FILE", required_if_eq("scenario", "backtest"))]
    pub(crate) plugin: Option<PathBuf>,
    /// Configuration of the plugin: JSON, or a file of it [default: a rule for the content-router]
    ///
    /// The destination is named `queue`.
    #[arg(long, value_name = "JSON|FILE", requires = "plugin")]
    pub(crate) plugin_config: Option<JsonArg>,
    /// API of another service to ask as its SDKs do, with the broker's own API beside it
    ///
    /// For `publish`; SQS and CMQ also for `receive`, and for `idle`, where the broker's own API is
    /// not measured beside them. Requests have 10 messages at most.
    #[arg(long, value_name = "API", value_enum)]
    pub(crate) door: Option<Door>,
    /// Sign the publishes as SDKs of AWS do, with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY
    ///
    /// For `publish` with --server, within the 15 minutes that a signature is good.
    #[arg(long, requires = "server", conflicts_with = "keys")]
    pub(crate) sign: bool,
    /// Measure the floor in the same run, half before and half after
    #[arg(long)]
    pub(crate) floor: bool,
    /// Directory for the data of a broker of its own, deleted after [default: the temporary one]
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

    pub(crate) fn bytes(&self) -> usize {
        self.bytes as usize
    }

    /// The events of one publish with so many of them.
    pub(crate) fn events(&self, batch: usize) -> Events {
        Events {
            batch,
            bytes: self.bytes(),
            keys: self.keys,
            attributes: self.attributes,
        }
    }

    /// Queues behind the topic.
    pub(crate) fn queues(&self) -> usize {
        if self.scenario == Scenario::FanOut {
            self.queues as usize
        } else {
            1
        }
    }

    pub(crate) fn entries(&self) -> u64 {
        let default = if self.scenario == Scenario::Backlog {
            BACKLOG_ENTRIES
        } else {
            USUAL_ENTRIES
        };
        self.entries.unwrap_or(default)
    }

    /// Most events of one receive.
    pub(crate) fn max(&self) -> usize {
        let most = match self.door {
            Some(_) => MESSAGES_MAX,
            None => usize::MAX,
        };
        let max = self.max.map(|max| max as usize);
        max.unwrap_or(RECEIVE_MAX.max(self.batch())).min(most)
    }

    /// The same arguments with half the duration.
    pub(crate) fn half(&self) -> Self {
        Self {
            seconds: (self.seconds / 2).max(1),
            ..self.clone()
        }
    }
}
