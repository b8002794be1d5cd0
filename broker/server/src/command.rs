//! Combines the commands of all crates into one command line.

mod early;
mod help;
mod ignored;
#[cfg(test)]
mod manual;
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
use millrace_cli::{failure, output};

use crate::backup::{BackupArgs, RestoreArgs};
use crate::cert::CertCommand;
use crate::config::{self, ServeArgs, ShowArgs};
use crate::console::{self, ConsoleArgs};
use crate::output::OutputArg;
use crate::serve::{self, COMPILE_PLUGIN};
use crate::{backup, check, code, files, runtime};

/// An event broker in which you change routing as safely as a database migration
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
    /// Benchmark a broker's throughput and latency
    Bench(BenchArgs),
    /// Run the HTTP echo server that `bench` uses as its baseline
    #[command(hide = true, name = FLOOR_SERVER)]
    BenchFloorServer,
    /// Compile one plugin for `serve` in a resource-limited process
    #[command(hide = true, name = COMPILE_PLUGIN)]
    CompilePlugin,
    /// Check the integrity of a stopped broker's data directory
    Check {
        /// Data directory, or a file written by `millrace audit --save`
        dir: PathBuf,
        #[command(flatten)]
        output: OutputArg,
    },
    /// Export or apply the configuration, or show server settings
    #[command(subcommand)]
    Config(ConfigCommand),
    /// Back up a running cluster
    ///
    /// The cluster keeps serving requests. The backup contains everything that was acknowledged
    /// before it started.
    Backup(BackupArgs),
    /// Restore a backup as a new single-node cluster
    Restore(RestoreArgs),
    /// Create and inspect TLS certificates
    #[command(subcommand)]
    Cert(CertCommand),
    /// Explain an error code and its remedy
    Error {
        /// Error code, such as `queue_full`
        code: String,
    },
    /// Open a file from `doctor bundle` in the web console
    ///
    /// The console works as it does with a live broker, but is read-only.
    Console(ConsoleArgs),
    /// Print a completion script for a shell
    Completions {
        /// Shell to generate completions for
        shell: Shell,
    },
}

#[derive(Debug, Subcommand)]
enum ConfigCommand {
    #[command(flatten)]
    Client(millrace_cli::ConfigVerb),
    /// Print the JSON Schema of project files, for completion in editors
    ///
    /// Save it as millrace.schema.json, and begin the project file with the comment
    /// `# yaml-language-server: $schema=millrace.schema.json`.
    Schema,
    /// Show the effective settings of `serve` for the given flags
    Show(ShowArgs),
}

/// Parses the command line, runs the command, and reports a failure on standard error. The exit
/// code is 0 for success, 1 for a failure, and 2 for a usage error.
pub(crate) fn run() -> ExitCode {
    let words: Vec<OsString> = std::env::args_os().collect();
    match read(definition(), &words) {
        Ok(cli) => dispatch(cli.command).unwrap_or_else(|error| failure::report(&error, code::fix)),
        Err(error) => {
            // A failure to print cannot be reported.
            let _ = error.print();
            ExitCode::from(if error.use_stderr() { 2 } else { 0 })
        }
    }
}

/// Parses the command line.
///
/// # Errors
/// The requested help, or a usage error with a suggestion where one is known.
fn read(mut command: clap::Command, words: &[OsString]) -> Result<Cli, clap::Error> {
    let words = &early::move_after_command(&command, words);
    let matches = command.try_get_matches_from_mut(words).or_else(|error| {
        let split = mistakes::split_subscription(&error, words).ok_or(error)?;
        command.try_get_matches_from_mut(split)
    });
    let notes = matches
        .iter()
        .flat_map(|matches| ignored::notes(&command, matches));
    notes.for_each(|note| failure::note(&note));
    matches
        .and_then(|matches| Cli::from_arg_matches(&matches))
        .map_err(|error| mistakes::advise(error, &command, words))
}

/// The definition of the command line.
fn definition() -> clap::Command {
    help::without_superseded(whole_definition())
}

/// As [`definition`], with the older commands that only the reference lists.
fn whole_definition() -> clap::Command {
    help::grouped(Cli::command()).max_term_width(HELP_COLUMNS_MAX)
}

/// For tests that parse a command line: the host's variables have no effect on it.
#[cfg(test)]
fn without_variables(command: clap::Command) -> clap::Command {
    let command = command.mut_args(|it| it.env(None));
    command.mut_subcommands(without_variables)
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
        Command::Check { dir, output } => check::run(&dir, output.into())?,
        Command::Config(ConfigCommand::Client(command)) => command.run()?,
        Command::Config(ConfigCommand::Schema) => {
            millrace_cli::print_project_schema(&millrace_admin::openapi_text())?;
        }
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
