//! `millrace plugin …`: the author's side (new, build, test) and the broker's side (push, list,
//! show, check, …).

mod author;
mod backtest;
mod deployment;
mod logs;
mod new;
mod progress;
mod project;
mod redo;
mod remote;
mod sdk;
mod sheet;
mod state;
mod template;
mod testing;
mod trial;

use std::path::PathBuf;

use anyhow::Result;
use clap::{Args, Subcommand};

use crate::ClientArgs;
use crate::choice::{PluginVersion, Subscription};
use crate::client::Endpoint;
use crate::edit::ListArgs;
use crate::parked::DeprecatedVerb;
use crate::publish::{self, PublishArgs};

#[derive(Debug, Args)]
pub struct PluginArgs {
    #[command(flatten)]
    client: ClientArgs,
    #[command(subcommand)]
    verb: PluginVerb,
}

#[derive(Debug, Subcommand)]
enum PluginVerb {
    /// Write a new plugin, with tests
    New(new::NewArgs),
    /// Compile a plugin to a component
    Build(project::BuildArgs),
    /// Run the tests of a plugin, without a broker
    Test(testing::TestArgs),
    /// Store a version of a plugin in the broker
    Push {
        /// Name and version, as in order-router@1.0.0
        plugin: PluginVersion,
        /// The component [default: `plugin build` compiles the plugin of this directory]
        file: Option<PathBuf>,
        /// Private key that signs the version (PEM), for a broker that takes only signed plugins
        #[arg(long, value_name = "KEY")]
        sign: Option<PathBuf>,
    },
    /// List plugins
    List(ListArgs),
    /// Show a plugin, or one version of it
    Show {
        /// NAME or NAME@VERSION
        plugin: String,
        /// Write the component of the version to this file
        #[arg(long, value_name = "FILE")]
        wasm: Option<PathBuf>,
        /// Subscription whose present version is compared with this one
        #[arg(long, value_name = "TOPIC/SUBSCRIPTION", conflicts_with = "wasm")]
        on: Option<Subscription>,
    },
    /// Check a component without storing it
    Check {
        /// The component
        file: PathBuf,
    },
    /// Run a version of a plugin on events, without delivering any
    Try(trial::TryArgs),
    /// Compare a version with that of a subscription, on events that the topic keeps
    Backtest(backtest::BacktestArgs),
    /// List the backtests of a subscription that run, and the last ones that have ended
    Backtests(backtest::BacktestsArgs),
    /// Give a subscription another version
    Deploy(deployment::DeployArgs),
    /// Let a canary or shadow handle all events
    Promote(deployment::PromoteArgs),
    /// Bring back the version that a subscription had before
    Rollback(deployment::RollbackArgs),
    /// Put right what a version made of events, by running another one
    Redo(redo::RedoArgs),
    /// Show how a deployment does, until it ends
    Progress(progress::ProgressArgs),
    /// List the plugins that a subscription had
    History(deployment::HistoryArgs),
    /// What the plugin of a subscription remembers: values by key
    #[command(subcommand)]
    State(state::StateVerb),
    /// Delete a version of a plugin
    Delete {
        /// Name and version
        plugin: PluginVersion,
    },
    /// Show what a version of a plugin wrote to its log
    Logs(logs::LogsArgs),
    /// Publish an event, and show what each subscription and its plugin did with it
    Explain(PublishArgs),
    #[command(flatten)]
    Deprecated(DeprecatedVerb),
}

/// Runs a `plugin` command.
pub(crate) async fn run(args: PluginArgs) -> Result<()> {
    match args.verb {
        PluginVerb::New(args) => new::run(&args),
        PluginVerb::Build(build) => project::build(&build),
        PluginVerb::Test(test) => test.run(args.client.output()).await,
        PluginVerb::Explain(publish) => publish::explain(publish).await,
        remote => run_remote(&args.client, remote).await,
    }
}

async fn run_remote(client: &ClientArgs, verb: PluginVerb) -> Result<()> {
    let (mut client, out) = client.open()?;
    let client = &mut client;
    match verb {
        PluginVerb::Push { plugin, file, sign } => {
            remote::push(client, out, &plugin, (file, sign)).await
        }
        PluginVerb::List(list) => {
            list.run(
                client,
                out,
                Endpoint::of(["v1", "plugins"]),
                &remote::LIST_COLUMNS,
                "there are no plugins; `millrace plugin push NAME@VERSION FILE` stores one",
            )
            .await
        }
        PluginVerb::Show { plugin, wasm, on } => {
            let show = remote::Shown { plugin, wasm, on };
            show.run(client, out).await
        }
        PluginVerb::Check { file } => remote::check(client, out, &file).await,
        PluginVerb::Delete { plugin } => remote::delete(client, out, &plugin).await,
        PluginVerb::Try(args) => args.run(client, out).await,
        PluginVerb::Backtest(args) => args.run(client, out).await,
        PluginVerb::Backtests(args) => args.run(client, out).await,
        PluginVerb::Deploy(args) => args.run(client, out).await,
        PluginVerb::Promote(args) => args.run(client, out).await,
        PluginVerb::Rollback(args) => args.run(client, out).await,
        PluginVerb::Redo(args) => args.run(client, out).await,
        PluginVerb::Progress(args) => args.run(client, out).await,
        PluginVerb::History(args) => args.run(client, out).await,
        PluginVerb::Logs(args) => args.run(client, out).await,
        PluginVerb::State(verb) => verb.run(client, out).await,
        PluginVerb::Deprecated(verb) => verb.run(client, out).await,
        other => unreachable!("{other:?} does not get here"),
    }
}
