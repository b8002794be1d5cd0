//! The `millrace plugin` command. This folder stores, inspects and tries plugin versions, and edits
//! their state.
//!
//! The other subcommands are in `authoring` and `rollout`, which it may use.
//!
//! `remote` manages the versions in a broker, and `logs` and `state` inspect running ones. `trial`
//! runs a version on events, `testing` runs a project's tests in a `temporary` broker, and `cost`
//! prints what the calls cost.

mod cost;
mod inline_lookups;
mod logs;
mod remote;
mod state;
mod temporary;
mod testing;
mod trial;

use std::path::PathBuf;

use anyhow::Result;
use clap::Subcommand;

use crate::authoring::{new, project};
use crate::client::{ClientArgs, Group};
use crate::input::values::{PluginTarget, PluginVersion};
use crate::messaging::parked::DeprecatedVerb;
use crate::messaging::publish::{self, PublishArgs};
use crate::resource::ListArgs;
use crate::rollout::{backtest, deployment, history, redo};

#[derive(Debug, Subcommand)]
pub(crate) enum PluginVerb {
    /// Create a plugin project with tests
    New(new::NewArgs),
    /// Compile a plugin to a component
    Build(project::BuildArgs),
    /// Run a plugin's tests; no running broker is needed
    Test(testing::TestArgs),
    /// Upload a plugin version to the broker
    Push {
        /// Name and version, such as order-router@1.0.0
        #[arg(value_parser = PluginVersion::exact)]
        plugin: PluginVersion,
        /// Component file [default: build the plugin in the current directory]
        file: Option<PathBuf>,
        /// Private key to sign the version with (PEM), for brokers that require signed plugins
        #[arg(long, value_name = "KEY")]
        sign: Option<PathBuf>,
    },
    /// List stored and shipped plugins
    List(ListArgs),
    /// Show a plugin, or one version of it
    Show(remote::ShowArgs),
    /// Validate a component without storing it
    Check {
        /// Component file
        file: PathBuf,
    },
    /// Run a plugin version on events without delivering them
    Try(trial::TryArgs),
    /// Compare a version with the deployed version on retained events
    Backtest(backtest::BacktestArgs),
    /// List running and recent backtests
    #[command(after_help = backtest::LIST_EXAMPLE)]
    Backtests(PluginTarget),
    /// Deploy plugins, a filter or destinations to a subscription, or a topic's admission plugin
    Deploy(deployment::DeployArgs),
    /// Promote a canary or shadow to handle all events
    Promote(deployment::EndArgs),
    /// Roll a subscription or admission plugin back to its previous version
    Rollback(deployment::RollbackArgs),
    /// Reprocess the retained events of one subscription; `millrace redo` corrects a whole change
    Redo(redo::RedoArgs),
    /// Follow a deployment until it ends
    Progress(deployment::ProgressArgs),
    /// List the deployments of a subscription or admission plugin
    History(PluginTarget),
    /// List the numbered versions of a subscription or admission plugin
    Versions(PluginTarget),
    /// Inspect and edit the key-value state of a subscription's plugin
    #[command(subcommand)]
    State(state::StateVerb),
    /// Delete a plugin version
    Delete {
        /// Name and version
        #[arg(value_parser = PluginVersion::exact)]
        plugin: PluginVersion,
    },
    /// Show the log of a plugin, or of one version of it
    Logs(logs::LogsArgs),
    /// Publish an event and show how each subscription and plugin handled it
    Explain(PublishArgs),
    #[command(flatten)]
    Deprecated(DeprecatedVerb),
}

pub(crate) async fn run(args: Group<PluginVerb>) -> Result<()> {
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
            remote::push(client, out, &plugin, file, sign).await
        }
        PluginVerb::List(list) => remote::list(client, out, &list).await,
        PluginVerb::Show(args) => args.run(client, out).await,
        PluginVerb::Check { file } => remote::check(client, out, &file).await,
        PluginVerb::Delete { plugin } => remote::delete(client, out, &plugin).await,
        PluginVerb::Try(args) => args.run(client, out).await,
        PluginVerb::Backtest(args) => args.run(client, out).await,
        PluginVerb::Backtests(args) => backtest::list(client, out, &args.on).await,
        PluginVerb::Deploy(args) => args.run(client, out).await,
        PluginVerb::Promote(args) => args.promote(client, out).await,
        PluginVerb::Rollback(args) => args.run(client, out).await,
        PluginVerb::Redo(args) => args.run(client, out).await,
        PluginVerb::Progress(args) => args.run(client, out).await,
        PluginVerb::History(args) => history::deployments(client, out, &args.on).await,
        PluginVerb::Versions(args) => history::versions(client, out, &args.on).await,
        PluginVerb::Logs(args) => args.run(client, out).await,
        PluginVerb::State(verb) => verb.run(client, out).await,
        PluginVerb::Deprecated(verb) => verb.run(client, out).await,
        other => unreachable!("{other:?} is handled by `run`"),
    }
}
