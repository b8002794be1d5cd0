//! The command line as a whole: the commands of all rooms, one definition.

mod early;
mod help;
mod mistakes;
#[cfg(test)]
mod reference;

use std::ffi::OsString;
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::Result;
use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};
use clap_complete::Shell;
use millrace_bench::{BenchArgs, FLOOR_SERVER};
use millrace_cli::failure;
use millrace_cli::output::{self, OutputForm};

use crate::backup::{BackupArgs, RestoreArgs};
use crate::cert::CertCommand;
use crate::config::{self, ServeArgs, ShowArgs};
use crate::console::{self, ConsoleArgs};
use crate::serve::{self, COMPILE_PLUGIN};
use crate::{backup, check, code, files, runtime};

/// An event broker that you program with WebAssembly
#[derive(Debug, Parser)]
#[command(name = "millrace", version, propagate_version = true)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run the broker
    Serve(ServeArgs),
    #[command(flatten)]
    Client(millrace_cli::Command),
    /// Measure what a broker does a second
    Bench(BenchArgs),
    /// A bare HTTP echo, which `bench` measures as the floor
    #[command(hide = true, name = FLOOR_SERVER)]
    BenchFloorServer,
    /// Compiles one plugin for `serve`, within limits of its own
    #[command(hide = true, name = COMPILE_PLUGIN)]
    CompilePlugin,
    /// Audit a data directory while no broker uses it
    Check {
        /// The data directory, or a file that `millrace audit --save` has written
        dir: PathBuf,
        /// Form of the output
        #[arg(
            long,
            value_name = "FORM",
            value_enum,
            env = "MILLRACE_OUTPUT",
            default_value = "table"
        )]
        output: OutputForm,
    },
    /// Print all settings as one file, or make them as a file says
    #[command(subcommand)]
    Config(ConfigCommand),
    /// Save all that a running cluster holds
    ///
    /// The cluster goes on meanwhile. The backup has everything that was acknowledged before.
    Backup(BackupArgs),
    /// Make a new cluster of one node from a backup
    Restore(RestoreArgs),
    /// Make and show the certificates with which nodes encrypt
    #[command(subcommand)]
    Cert(CertCommand),
    /// Explain an error code: what it means, and what to do
    Error {
        /// The code, as in `queue_full`
        code: String,
    },
    /// Show in a browser what `doctor bundle` has written
    ///
    /// The console works as beside the broker, but that nothing can be changed.
    Console(ConsoleArgs),
    /// Print a completion script for a shell
    Completions {
        /// The shell
        shell: Shell,
    },
}

#[derive(Debug, Subcommand)]
enum ConfigCommand {
    #[command(flatten)]
    Client(millrace_cli::ConfigVerb),
    /// Show the settings with which `serve` would run, given the same flags
    Show(ShowArgs),
}

/// Reads the command line, runs the command, reports its failure on standard error, and gives the
/// exit code: 0 fine, 1 failed, 2 usage.
pub(crate) fn run() -> ExitCode {
    let words: Vec<OsString> = std::env::args_os().collect();
    match read(&words) {
        Ok(cli) => dispatch(cli.command).unwrap_or_else(|error| failure::report(&error, code::fix)),
        Err(error) => {
            // What cannot be printed cannot be reported either.
            let _ = error.print();
            ExitCode::from(if error.use_stderr() { 2 } else { 0 })
        }
    }
}

/// The command line as it was typed.
///
/// # Errors
/// The help that was asked for, or what is wrong, with the right word where we know it.
fn read(words: &[OsString]) -> Result<Cli, clap::Error> {
    let mut command = definition();
    let words = &early::behind_the_command(&command, words);
    let matches = command.try_get_matches_from_mut(words);
    matches
        .and_then(|matches| Cli::from_arg_matches(&matches))
        .map_err(|error| mistakes::advise(error, &command, words))
}

/// The definition of the command line.
fn definition() -> clap::Command {
    help::grouped(Cli::command()).max_term_width(HELP_COLUMNS_MAX)
}

/// Longest line of a help text, in characters: longer ones are hard to read, also in a wide window.
const HELP_COLUMNS_MAX: usize = 100;

fn dispatch(command: Command) -> Result<ExitCode> {
    match command {
        Command::Serve(args) => serve::run(&args)?,
        Command::Client(command) => command.run()?,
        Command::Bench(args) => {
            files::raise_limit();
            millrace_bench::run(args)?;
        }
        Command::BenchFloorServer => {
            runtime::start(None)?.block_on(millrace_bench::serve_floor())?;
        }
        Command::CompilePlugin => return Ok(millrace_plugin_host::compile_plugin().into()),
        Command::Check { dir, output } => check::run(&dir, output)?,
        Command::Config(ConfigCommand::Client(command)) => command.run()?,
        Command::Config(ConfigCommand::Show(args)) => config::show(&args)?,
        Command::Backup(args) => backup::run(args)?,
        Command::Restore(args) => backup::restore(&args)?,
        Command::Cert(command) => command.run()?,
        Command::Error { code } => code::explain(&code)?,
        Command::Console(args) => console::run(&args)?,
        Command::Completions { shell } => print_completions(shell)?,
    }
    Ok(ExitCode::SUCCESS)
}

fn print_completions(shell: Shell) -> Result<()> {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut definition(), "millrace", &mut script);
    output::write(&script)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_definition_of_the_command_line_is_sound() {
        definition().debug_assert();
    }
}
