//! `millrace config show`: the settings that `serve` would run with.

use std::ffi::{OsStr, OsString};
use std::path::Path;

use anyhow::Result;
use clap::Args;
use millrace_cli::failure::Usage;
use millrace_cli::output::Output;
use millrace_trust::text;
use serde_json::{Value, json};

use super::args::variable;
use super::{Config, SecretUrl, ServeArgs};
use crate::output::OutputArg;

#[derive(Debug, Args)]
pub(crate) struct ShowArgs {
    /// Show the origin of each value: default, FILE:LINE, environment variable or flag
    #[arg(long)]
    origin: bool,
    #[command(flatten)]
    output: OutputArg,
    #[command(flatten)]
    serve: ServeArgs,
}

/// Prints the settings that `serve` would run with, given the same flags.
///
/// # Errors
/// As `serve`, when one of them is wrong.
pub(crate) fn show(args: &ShowArgs) -> Result<()> {
    let config = Config::load(&args.serve)?;
    let mut settings = json!(config);
    settings["smtp_url"] = json!(config.smtp_url.map(|url| url.masked()));
    settings["outgoing_proxy"] = json!(config.outgoing_proxy.map(|url| url.masked()));
    let words: Vec<_> = std::env::args_os().collect();
    let file = args.serve.config.as_deref();
    let row = |(key, value): (&String, &Value)| {
        let mut row = json!({ "setting": key, "value": value });
        if args.origin {
            row["origin"] = origin(key, &words, file).into();
        }
        row
    };
    let rows: Vec<_> = settings
        .as_object()
        .into_iter()
        .flatten()
        .map(row)
        .collect();
    let columns = ["setting", "value", "origin"];
    let columns = &columns[..if args.origin { 3 } else { 2 }];
    let answer = json!({ "settings": rows });
    Output::from(args.output).rows(&answer, "settings", columns, "")
}

/// Where the value of a setting comes from: a flag wins over a variable, and that over the file.
fn origin(key: &str, words: &[OsString], file: Option<&Path>) -> String {
    let variable = variable(key);
    if is_flag(key, words.iter().cloned()) {
        return flag(key);
    }
    if std::env::var_os(OsStr::new(&variable)).is_some() {
        return variable;
    }
    let line = file.and_then(|file| Some((file, line(&text::read(file).ok()?, key)?)));
    line.map_or_else(
        || "default".to_owned(),
        |(file, line)| format!("{}:{line}", file.display()),
    )
}

fn flag(key: &str) -> String {
    format!("--{}", key.replace('_', "-"))
}

/// Refuses a URL whose password others on this machine can read.
pub(super) fn refuse_password_flag(key: &str, url: Option<&SecretUrl>) -> Result<(), Usage> {
    if url.is_some_and(|url| url.0.contains('@')) && is_flag(key, std::env::args_os()) {
        let variable = variable(key);
        return Err(Usage::new(format!(
            "{key}: a password in a flag is visible to all users of this machine: set {variable}, \
             or {key} in the configuration file"
        )));
    }
    Ok(())
}

/// Whether a setting is given on a command line.
fn is_flag(key: &str, words: impl IntoIterator<Item = OsString>) -> bool {
    let flag = flag(key);
    let mut words = words.into_iter();
    words.any(|word| word.to_string_lossy().split('=').next() == Some(&*flag))
}

/// The line of a TOML file that sets `key`. No setting is in a table of its own.
fn line(text: &str, key: &str) -> Option<usize> {
    let sets = |line: &str| {
        let line = line.trim_start().trim_start_matches('"');
        let rest = line.strip_prefix(key);
        rest.is_some_and(|rest| rest.trim_start_matches(['"', ' ', '\t']).starts_with('='))
    };
    text.lines().position(sets).map(|index| index + 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_setting_is_found_in_its_line() {
        let text = "# node = 1\nnode_x = 2\n  node = 3\n\"data\"=\"x\"\n";
        assert_eq!(line(text, "node"), Some(3));
        assert_eq!(line(text, "data"), Some(4));
        assert_eq!(line(text, "listen"), None);
    }

    #[test]
    fn a_flag_is_named_before_everything_else() {
        let words = |line: &str| -> Vec<OsString> { line.split(' ').map(Into::into).collect() };
        let given = words("millrace config show --peer-listen=:1 --node 2");
        assert_eq!(origin("peer_listen", &given, None), "--peer-listen");
        assert_eq!(origin("node", &given, None), "--node");
        assert!(!is_flag("listen", given));
    }
}
