//! `millrace serve`: reads the configuration, and runs the broker with it.

mod apply;
mod certificates;
mod components;
mod damage;
mod filesystem;
mod greeting;
mod history;
mod join;
mod lifecycle;
mod listeners;
mod logging;
mod peers;
mod plugins;
mod process;
mod shared;
mod shared_settings;
mod shipped;
mod spans;
mod systemd;
mod tls;
mod tokens;
mod wiring;

use std::sync::Arc;

use millrace_cli::failure::Usage;
use millrace_model::{Feature, FormatVersion};
use millrace_watch::{SpanCounts, Traces};

use crate::config::{Config, ServeArgs};
use crate::permissions;

/// The command with which the broker starts itself to compile a plugin.
pub(crate) const COMPILE_PLUGIN: &str = "compile-plugin";

/// Runs the broker until it is told to stop.
///
/// # Errors
/// When the configuration is wrong, the broker cannot start, or it had to stop by itself.
pub(crate) fn run(args: &ServeArgs) -> anyhow::Result<()> {
    let mut config = Config::load(args)?;
    let startup = apply::read(&config)?;

    // Refuse a data directory in an unsupported format before anything is written to it.
    let newest = config
        .format_version_max
        .map_or(FormatVersion::MAX, FormatVersion);
    millrace_cluster::check_format(&config.data, newest)
        .map_err(|fault| damage::at_start(&config, &fault))?;
    if config.hold && !newest.has(Feature::Recovery) {
        let since = Feature::Recovery.since();
        return Err(Usage::new(format!(
            "--hold needs format {since}: remove format_version_max"
        ))
        .into());
    }

    permissions::restrict_new_files();
    let runtime = crate::runtime::start(config.threads)?;
    runtime.block_on(join::enrol(&mut config, args.node, newest))?;

    // The log starts after the join, because traces need the node number.
    let spans = Arc::new(SpanCounts::default());
    let traces = Traces::from_environment(
        config.node,
        runtime.handle().clone(),
        config.proxy()?,
        &spans,
    );
    logging::start(
        config.log_format,
        traces.as_ref().ok().and_then(Option::as_ref),
    )?;
    let traces = traces.unwrap_or_else(|reason| {
        tracing::warn!(reason, "tracing is off");
        None
    });
    permissions::warn_if_public(&config.data);

    let end = runtime.block_on(wiring::run(config, startup, spans));
    if let Some(traces) = traces {
        traces.stop();
    }
    end
}
