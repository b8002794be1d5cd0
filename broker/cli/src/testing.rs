//! Parses command lines in unit tests.

use clap::{Args, Command};

pub(crate) fn try_parse<T: Args>(words: &[&str]) -> Result<T, clap::Error> {
    let command = T::augment_args(Command::new("test").no_binary_name(true));
    T::from_arg_matches(&command.try_get_matches_from(words)?)
}

pub(crate) fn parse<T: Args>(words: &[&str]) -> T {
    try_parse(words).expect("a valid command line")
}
