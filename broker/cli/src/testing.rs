//! Parses command lines in unit tests, without the host's environment variables.

use clap::{Args, Command};

fn without_variables(command: Command) -> Command {
    let command = command.mut_args(|it| it.env(None));
    command.mut_subcommands(without_variables)
}

pub(crate) fn try_parse<T: Args>(words: &[&str]) -> Result<T, clap::Error> {
    let command = T::augment_args(Command::new("test").no_binary_name(true));
    let command = without_variables(command);
    T::from_arg_matches(&command.try_get_matches_from(words)?)
}

pub(crate) fn parse<T: Args>(words: &[&str]) -> T {
    try_parse(words).expect("a valid command line")
}
