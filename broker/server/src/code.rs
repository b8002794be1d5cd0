//! `millrace error CODE`: what an error code means, and what to do about it.

use anyhow::Result;
use hyper::StatusCode;
use millrace_cli::failure::Usage;
use millrace_cli::output;
use millrace_gateway::{CODES, Code, REASONS};

/// Codes of errors that commands detect locally, without a broker.
#[rustfmt::skip]
pub(crate) const FOUND: &[Code] = &[
    found("backup_damaged", "The backup is corrupt.")
        .fix("Use an older backup; `millrace backup verify DIR` checks one. Then check the disk that stores them."),
    found("backup_incomplete", "The backup was interrupted, or one of its files is missing.")
        .fix("Copy all files of the backup, or take a new one."),
    found("data_unusable", "An offline backup cannot use the given data directories.")
        .fix("Stop their brokers, and give only data directories of one cluster, at least one of them intact."),
    found("disk_failed", "The command could not read or write its files.")
        .fix("Check the permissions of the file named in the error, and the free disk space."),
    found("not_empty", "The target directory is not empty.")
        .fix("Choose a new or empty directory. Existing files are never overwritten."),
];

const fn found(name: &'static str, about: &'static str) -> Code {
    Code::new(0, name, about)
}

/// Prints the meaning of a code.
///
/// # Errors
/// [`Usage`] when the broker has no such code.
pub(crate) fn explain(name: &str) -> Result<()> {
    let code = find(name).ok_or_else(|| {
        Usage::new(format!(
            "unknown error code {name:?}; plugins can define their own codes.\n  \
             The broker lists all codes at /docs/errors."
        ))
    })?;
    let lines = [code.about, code.fix].map(|text| output::wrapped(text, "  "));
    let text = format!("{name}: {}\n{}\n", place(code), lines.join("\n"));
    output::write(text.as_bytes())
}

/// Returns the remedy for a code.
pub(crate) fn fix(name: &str) -> Option<&'static str> {
    find(name).map(|code| code.fix)
}

fn find(name: &str) -> Option<&'static Code> {
    let mut codes = CODES.iter().chain(REASONS).chain(FOUND);
    codes.find(|code| code.name == name)
}

/// Describes where the code appears: with an HTTP status, or in a list.
pub(crate) fn place(code: &Code) -> String {
    let is_found = FOUND.iter().any(|found| found.name == code.name);
    match StatusCode::from_u16(code.status) {
        Ok(status) => format!("status {status}"),
        Err(_) if is_found => "reported by the CLI".to_owned(),
        Err(_) => "reason for parking an event".to_owned(),
    }
}
