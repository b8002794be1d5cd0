//! `millrace console`: serves the web console for a bundle from `doctor bundle`.

use std::net::SocketAddr;
use std::path::PathBuf;

use anyhow::{Context as _, Result, anyhow};
use clap::Args;
use millrace_admin::DiagnosticBundle;
use millrace_cli::output;
use tokio::net::TcpListener;

#[derive(Debug, Args)]
pub(crate) struct ConsoleArgs {
    /// File written by `millrace doctor bundle`
    #[arg(long, value_name = "FILE")]
    bundle: PathBuf,
    /// Address to serve the console on [default: a free port on localhost]
    #[arg(
        long,
        value_name = "ADDRESS",
        default_value = "127.0.0.1:0",
        hide_default_value = true
    )]
    listen: SocketAddr,
}

/// Serves a bundle until the user stops the command.
///
/// # Errors
/// The file is not a bundle, or the address cannot be bound.
pub(crate) fn run(args: &ConsoleArgs) -> Result<()> {
    let file = args.bundle.display();
    let text = millrace_trust::text::read(&args.bundle)?;
    let bundle = serde_json::from_str(&text)
        .ok()
        .and_then(DiagnosticBundle::read);
    let no_bundle = || anyhow!("{file} is not a bundle from `millrace doctor bundle`");
    let picture = bundle.ok_or_else(no_bundle)?;
    millrace_cli::start(async {
        let listener = TcpListener::bind(args.listen).await;
        let listener = listener.with_context(|| format!("cannot listen on {}", args.listen))?;
        let address = listener.local_addr()?;
        let sentence = format!("listening on http://{address}/console/; press Ctrl-C to stop\n");
        output::write(sentence.as_bytes())?;
        Ok(picture.serve(listener).await?)
    })
}
